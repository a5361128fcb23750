// TPC-C as a user of mako_raft::Database: its loaders, its workers and its report.
#ifndef MAKO_RAFT_DBTEST_WORKLOAD_H
#define MAKO_RAFT_DBTEST_WORKLOAD_H

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mako.hh>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "../database.h"
#include "edits.h"
#include "fatal_errors.h"
#include "new_order_table.h"
#include "run_clock.h"
#include "table_names.h"
#include "unused_rpcs.h"

namespace mako_raft::dbtest {

class Workload : public Database {
 public:
  // No client waits for an outcome, so the batches can fill up as in stock Mako.
  explicit Workload(std::optional<std::chrono::seconds> runtime)
      : Database({std::chrono::milliseconds(50), /*handles_signals=*/!runtime}), clock_(runtime) {
    // Only now, because a timed run is left to Mako's own code if the shards are no cluster.
    if (runtime) detail::ExitRequest::handle_signals();
    BenchmarkConfig& settings = BenchmarkConfig::getInstance();
    settings.setRunMode(RUNMODE_OPS);
    settings.setOpsPerWorker(UINT64_MAX);
    disable_ready_files(settings, 0);
    settings.setNumErpcServer(0);
    reserve_client_entries(settings);
    // This opens the tables, but starts no worker yet.
    runner_ = start_workers_tpcc(1, this, static_cast<int>(settings.getNthreads()));
    runner_->f_mode = 1;  // populate() runs the loaders instead
    settings.setNshards(shard_count_);
  }

  RunClock& clock() { return clock_; }

  // Those of other replicas, including the initial rows.
  uint64_t replayed_batches() const { return replayed_batches_; }

  // The workers have been started in this process, and their report is not printed yet.
  bool owes_report() const { return owes_report_; }

  // Mako prints its report once the workers have exited. That takes a second, so the shutdown does
  // not wait for it, and neither does the next leader. Throws if the report cannot be trusted.
  void finish() {
    const std::optional<std::string> failure = shut_down();
    cancel_loader();
    const std::lock_guard<std::mutex> guard(benchmark_mutex_);
    if (benchmark_.joinable()) benchmark_.join();
    if (failure) throw std::runtime_error(*failure);
    check_report();
  }

 private:
  struct LoaderCancelled {};
  struct RunnerAccess : bench_runner {
    using bench_runner::make_loaders;
  };

  // Loads the initial rows before it lets the workers execute.
  class TpccHost : public detail::Host {
   public:
    TpccHost(Workload& workload, detail::Schema& schema, const detail::HostSettings& settings)
        : Host(workload, schema, settings), workload_(workload) {}

    uint64_t timestamp(uint32_t partition, const char* data, size_t size) override {
      const uint64_t newest = Host::timestamp(partition, data, size);
      if (detail::TableMarker::is_one({data, size})) return newest;
      if (newest == 0 || takeovers_ > 1 || checked_batches_++ >= kCheckedBatches) return newest;
      if (const char* const edit =
              find_missing_edit({data, size}, newest, workload_.checked_tables_)) {
        // An orderly shutdown would commit this batch, and spoil the data for a corrected build.
        exit_at_once(detail::describe_missing_edits(edit).c_str());
      }
      return newest;
    }

    void apply(const CommittedLog& committed) override {
      Host::apply(committed);
      const std::string_view log(committed.data, committed.size);
      if (!committed.is_own && detail::has_transactions(log)) ++workload_.replayed_batches_;
    }

    void start_executing(uint64_t after, bool is_takeover) override {
      takeovers_ += is_takeover ? 1 : 0;
      Host::start_executing(after, is_takeover);
    }

    void stop_executing() override {
      workload_.cancel_loader();
      Host::stop_executing();
    }

   private:
    // Only in the first leadership, because a payment takes its date before it waits for the next.
    static constexpr uint64_t kCheckedBatches = 20;

    void start_workers() override {
      for (NewOrderTable* const table : workload_.new_order_tables_) table->distrust_cursors();
      if (is_populated_) return release_workers();
      workload_.start_loader([this] {
        is_populated_ = true;
        keep_rows_so_far();
        release_workers();
      });
    }

    void release_workers() {
      Host::start_workers();
      if (gate().is_open()) workload_.start_benchmark();
    }

    Workload& workload_;
    std::atomic<uint64_t> checked_batches_{0};
    std::atomic<uint64_t> takeovers_{0};
  };

  std::unique_ptr<detail::Host> create_host(detail::Schema& schema,
                                            const detail::HostSettings& settings) override {
    return std::make_unique<TpccHost>(*this, schema, settings);
  }

  template <class Then>
  void start_loader(Then when_populated) {
    const std::lock_guard<std::mutex> guard(loader_mutex_);
    cancels_loader_ = false;
    loader_ = std::thread([this, when_populated] {
      loader_executor_.attach();
      detail::is_loader_thread = true;
      const bool is_complete = populate();
      detail::Executor::detach();
      if (is_complete) when_populated();
    });
  }

  void cancel_loader() {
    const std::lock_guard<std::mutex> guard(loader_mutex_);
    cancels_loader_ = true;
    if (loader_.joinable()) loader_.join();
  }

  // The loaders are deterministic and skip rows that exist, so running them again completes any
  // partial load. They and the marker share one partition, so the marker cannot commit without
  // them.
  bool populate() {
    const std::vector<bench_loader*> created = (runner_->*&RunnerAccess::make_loaders)();
    const std::vector<std::unique_ptr<bench_loader>> loaders(created.begin(), created.end());
    try {
      for (const auto& loader : loaders) loader->run();
    } catch (const LoaderCancelled&) {
      return false;
    }
    const std::string marker(mako::ADVANCER_MARKER_NUM, 'a');
    add_log_to_nc(marker.data(), mako::ADVANCER_MARKER_NUM, kLoaderPartition, 0);
    return true;
  }

  void start_benchmark() {
    const std::lock_guard<std::mutex> guard(benchmark_mutex_);
    if (benchmark_.joinable() || !BenchmarkConfig::getInstance().isRunning()) return;
    // The leader's shutdown at the end of a run elects a successor.
    if (!clock_.start()) return;
    owes_report_ = true;
    benchmark_ = std::thread([this] {
      runner_->run();
      owes_report_ = false;
    });
  }

  void thread_init(bool is_loader, int source) override {
    // One thread runs all loaders, and is attached already.
    if (is_loader) return;
    Database::thread_init(false, source);
    TThread::sclient = unconnected_client();
  }

  void thread_end() override {
    if (detail::is_loader_thread) return detail::submit_batch(pending_batch, kLoaderPartition);
    Database::thread_end();
    keep_last(last_receipt());
  }

  bool commit_txn(void* transaction) override {
    const Receipt previous = last_receipt();
    const bool committed = Database::commit_txn(transaction);
    if (detail::is_loader_thread && cancels_loader_) throw LoaderCancelled();
    if (previous.leadership != last_receipt().leadership) keep_last(previous);
    return committed;
  }

  void keep_last(Receipt receipt) {
    const std::lock_guard<std::mutex> guard(receipts_mutex_);
    if (receipt.leadership != 0) last_receipts_.push_back(receipt);
  }

  // Mako counts a transaction when it commits here, and cannot take it back.
  void check_report() {
    const std::lock_guard<std::mutex> guard(receipts_mutex_);
    for (const Receipt receipt : last_receipts_) {
      const Outcome result = outcome(receipt);
      if (result == Outcome::kDurable) continue;
      const std::string cause = result == Outcome::kDropped
                                    ? "that a failover has dropped"
                                    : "that may be lost, because no majority has confirmed them";
      throw std::runtime_error("the report counts transactions " + cause + "; repeat the run");
    }
  }

  // The constructor of Mako's runner calls it. Unwinding would destroy the runner's unused
  // barriers, which abort without a message.
  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    const bool is_remote = shard >= 0 && static_cast<uint32_t>(shard) != this->shard();
    return exit_on_exception(
        [&] { return is_remote ? open_remote(name, shard) : open_local(names_.add_local(name)); });
  }

  abstract_ordered_index* open_local(const std::string& name) {
    abstract_ordered_index* const table = Database::open_index(name, static_cast<int>(shard()));
    const int id = table->get_table_id();
    if (name.rfind("district", 0) == 0) checked_tables_.district.insert(id);
    if (name.rfind("history", 0) == 0) checked_tables_.history.insert(id);
    if (name.rfind("new_order", 0) != 0) return table;
    const bool is_installed = !checked_tables_.new_order.insert(id).second;
    if (is_installed) return table;
    return new_order_tables_.emplace_back(&install_table<NewOrderTable>(name, id));
  }

  abstract_ordered_index* open_remote(const std::string& name, int shard) {
    abstract_ordered_index* const table = Database::open_index(names_.translate(name), shard);
    // Directly after its last table, Mako starts RPC threads for the other shards. Without shards,
    // it starts none.
    if (++remote_tables_ == names_.tablespaces() * warehouses_ * (shard_count_ - 1)) {
      BenchmarkConfig::getInstance().setNshards(0);
    }
    return table;
  }

  static constexpr int kLoaderPartition = 0;

  const uint32_t shard_count_ = shards();
  const size_t warehouses_ = BenchmarkConfig::getInstance().getNthreads();
  TpccTableNames names_{warehouses_};
  size_t remote_tables_ = 0;
  bench_runner* runner_ = nullptr;
  TpccTables checked_tables_;
  std::vector<NewOrderTable*> new_order_tables_;

  detail::Executor loader_executor_{detail::kLoaderThreadId, kLoaderPartition, nullptr};
  std::mutex loader_mutex_;
  std::thread loader_;
  std::atomic<bool> cancels_loader_{false};
  std::mutex benchmark_mutex_;
  std::thread benchmark_;
  std::atomic<bool> owes_report_{false};
  std::mutex receipts_mutex_;
  // Of each worker in each leadership. If one is durable, so are those before it.
  std::vector<Receipt> last_receipts_;
  std::atomic<uint64_t> replayed_batches_{0};
  RunClock clock_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_WORKLOAD_H
