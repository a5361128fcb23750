// TPC-C as a user of mako_raft::Database: its loaders, its workers and its report.
#ifndef MAKO_RAFT_DBTEST_WORKLOAD_H
#define MAKO_RAFT_DBTEST_WORKLOAD_H

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <mako.hh>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "../database.h"
#include "edits.h"
#include "new_order_table.h"

namespace mako_raft::dbtest {

class Workload : public Database {
 public:
  // No client waits for an outcome, so the batches can fill up as in stock Mako.
  Workload() : Database({std::chrono::milliseconds(50)}, /*needs_new_edits=*/false) {
    BenchmarkConfig& settings = BenchmarkConfig::getInstance();
    settings.setRunMode(RUNMODE_OPS);
    settings.setOpsPerWorker(UINT64_MAX);
    // This opens the tables, but starts no worker yet.
    runner_ = start_workers_tpcc(1, this, static_cast<int>(settings.getNthreads()));
    runner_->f_mode = 1;  // populate() runs the loaders instead
    // The calls between shards need neither Mako's servers nor its helpers.
    mako::stop_erpc_server();
    mako::stop_helper();
    std::unique_lock<std::mutex> lock(detail::thread_init_mutex);
    mako_helper_ended_.wait(lock, [this] { return mako_helpers_ == 0; });
  }

  // Mako prints its report once the workers have exited. That takes a second, so it comes after the
  // shutdown, and the next leader need not wait for it.
  void finish() {
    const std::optional<std::string> failure = shut_down();
    cancel_loader();
    const std::lock_guard<std::mutex> guard(benchmark_mutex_);
    if (benchmark_.joinable()) benchmark_.join();
    if (failure) throw std::runtime_error(*failure);
  }

 private:
  struct LoaderCancelled {};
  struct RunnerAccess : bench_runner {
    using bench_runner::make_loaders;
  };

  // Loads the initial rows before it lets the workers execute.
  class TpccHost : public detail::Host {
   public:
    explicit TpccHost(Workload& workload)
        : Host(workload, workload.has_new_edits()), workload_(workload) {}

    uint64_t timestamp(uint32_t partition, const char* data, size_t size) override {
      const uint64_t newest = Host::timestamp(partition, data, size);
      if (newest == 0 || takeovers_ > 1 || checked_batches_++ >= kCheckedBatches) return newest;
      if (const char* const text = find_missing_edit({data, size}, newest, workload_.tables_)) {
        // An orderly shutdown would commit this batch, and spoil the data for a corrected build.
        std::fprintf(stderr, "dbtest: %s\n", text);
        std::_Exit(1);
      }
      return newest;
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
      for (const auto& table : workload_.new_order_tables_) table->distrust_cursors();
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

  std::unique_ptr<detail::Host> create_host() override { return std::make_unique<TpccHost>(*this); }

  template <class Then>
  void start_loader(Then when_populated) {
    const std::lock_guard<std::mutex> guard(loader_mutex_);
    cancels_loader_ = false;
    loader_ = std::thread([this, when_populated] {
      if (populate()) when_populated();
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
    benchmark_ = std::thread([this] { runner_->run(); });
  }

  void thread_init(bool is_loader, int source) override {
    if (!is_loader) return Database::thread_init(false, source);
    if (source == kMakoHelper) {
      // It borrows the id of one of our helpers, which start after it has ended.
      is_mako_helper_ = true;
      return detail::Tables::attach_thread(detail::helper_thread(mako_helpers_++));
    }
    if (detail::is_loader_thread) return;  // one thread runs all loaders
    const std::lock_guard<std::mutex> guard(detail::thread_init_mutex);
    mbta_wrapper::thread_init(true, source);  // NOLINT(bugprone-parent-virtual-call)
    TThread::set_pid(kLoaderPartition);
    detail::is_loader_thread = true;
  }

  void thread_end() override {
    if (is_mako_helper_) {
      abort_txn_local(nullptr);
      const std::lock_guard<std::mutex> guard(detail::thread_init_mutex);
      --mako_helpers_;
      return mako_helper_ended_.notify_all();
    }
    if (!detail::is_loader_thread) return Database::thread_end();
    detail::submit_batch(pending_batch, kLoaderPartition);
  }

  bool commit_txn(void* transaction) override {
    const bool committed = Database::commit_txn(transaction);
    if (detail::is_loader_thread && cancels_loader_) throw LoaderCancelled();
    return committed;
  }

  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    abstract_ordered_index* const table = Database::open_index(name, shard);
    if (shard >= 0 && static_cast<uint32_t>(shard) != this->shard()) return table;
    const int id = table->get_table_id();
    if (name.rfind("district", 0) == 0) tables_.district.insert(id);
    if (name.rfind("history", 0) == 0) tables_.history.insert(id);
    if (name.rfind("new_order", 0) != 0) return table;
    tables_.new_order.insert(id);
    new_order_tables_.emplace_back(new NewOrderTable(name, id, this));
    global_table_instances[id] = new_order_tables_.back().get();
    return global_table_instances[id];
  }

  static constexpr int kLoaderPartition = 0;
  // The `source` of the threads that Mako starts for the calls of other shards.
  static constexpr int kMakoHelper = 1;

  static inline thread_local bool is_mako_helper_ = false;
  std::atomic<uint32_t> mako_helpers_{0};
  std::condition_variable mako_helper_ended_;

  bench_runner* runner_ = nullptr;
  TpccTables tables_;
  std::vector<std::unique_ptr<NewOrderTable>> new_order_tables_;

  std::mutex loader_mutex_;
  std::thread loader_;
  std::atomic<bool> cancels_loader_{false};
  std::mutex benchmark_mutex_;
  std::thread benchmark_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_WORKLOAD_H
