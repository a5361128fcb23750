// Starts and stops the threads that execute transactions: TPC-C's loaders and its workers.
#ifndef MAKO_RAFT_DBTEST_WORKLOAD_H
#define MAKO_RAFT_DBTEST_WORKLOAD_H

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mako.hh>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "../failover.h"
#include "batch.h"
#include "new_order_table.h"
#include "tables.h"

namespace mako_raft::dbtest {

// It is also the database that TPC-C runs on, which gives it control between transactions.
class Workload : private mbta_wrapper {
 public:
  Workload() {
    init();
    BenchmarkConfig& settings = BenchmarkConfig::getInstance();
    settings.setRunMode(RUNMODE_OPS);
    settings.setOpsPerWorker(UINT64_MAX);
    // This opens the tables, but starts no worker yet.
    runner_ = start_workers_tpcc(1, this, static_cast<int>(settings.getNthreads()));
    runner_->f_mode = 1;  // populate() runs the loaders instead
    // These threads poll for requests from other shards, and there are none.
    mako::stop_erpc_server();
  }

  abstract_db& database() { return *this; }
  static bool on_worker_thread() { return role_ == Role::kWorker; }

  // Whether the database has all of TPC-C's initial rows.
  bool is_populated() const { return is_populated_; }
  void set_populated(bool value) { is_populated_ = value; }

  void start() {
    const std::lock_guard<std::mutex> guard(control_mutex_);
    if (!BenchmarkConfig::getInstance().isRunning()) return;
    for (const auto& table : new_order_tables_) table->distrust_cursors();
    if (is_populated_) return release_workers();
    cancel_loader_ = false;
    loader_ = std::thread([this] {
      if (populate()) release_workers();
    });
  }

  // Returns once everything that was executed has been submitted.
  void stop() {
    const std::lock_guard<std::mutex> guard(control_mutex_);
    park_all();
  }

  // Lets the workers exit, without another transaction. Mako then prints its report.
  void finish() {
    const std::lock_guard<std::mutex> guard(control_mutex_);
    park_all();
    BenchmarkConfig::getInstance().setRunning(false);
    gate_.shut_down();
    if (benchmark_.joinable()) benchmark_.join();
  }

 private:
  enum class Role { kNone, kLoader, kWorker };
  struct LoaderCancelled {};
  struct RunnerAccess : bench_runner {
    using bench_runner::make_loaders;
  };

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
    is_populated_ = true;
    return true;
  }

  void release_workers() {
    gate_.open();
    if (benchmark_.joinable()) return;
    benchmark_ = std::thread([this] { runner_->run(); });
    // New workers wait for each other, so the gate must not close until all have passed it.
    std::unique_lock<std::mutex> guard(thread_init_mutex);
    worker_started_.wait(
        guard, [this] { return workers_ == BenchmarkConfig::getInstance().getNthreads(); });
  }

  void park_all() {
    cancel_loader_ = true;
    if (loader_.joinable()) loader_.join();
    gate_.close();
  }

  void thread_init(bool is_loader, int source) override {
    if (role_ == Role::kLoader) return;  // one thread runs all loaders
    const std::lock_guard<std::mutex> guard(thread_init_mutex);
    mbta_wrapper::thread_init(is_loader, source);
    role_ = is_loader ? Role::kLoader : Role::kWorker;
    if (is_loader) return TThread::set_pid(kLoaderPartition);
    gate_.enter();
    ++workers_;
    worker_started_.notify_all();
  }

  void thread_end() override {
    submit_pending_batch();
    if (role_ == Role::kWorker) gate_.leave();
  }

  // Workers park after a commit because Mako checks next whether the run has ended.
  bool commit_txn(void* transaction) override {
    const bool committed = mbta_wrapper::commit_txn(transaction);
    if (role_ == Role::kWorker) {
      if (!gate_.checkpoint(submit_pending_batch)) role_ = Role::kNone;
    } else if (cancel_loader_) {
      throw LoaderCancelled();
    }
    return committed;
  }

  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    abstract_ordered_index* const table = mbta_wrapper::open_index(name, shard);
    if (name.rfind("new_order", 0) != 0) return table;
    const int id = table->get_table_id();
    new_order_tables_.emplace_back(new NewOrderTable(name, id, this));
    global_table_instances[id] = new_order_tables_.back().get();
    return global_table_instances[id];
  }

  static constexpr int kLoaderPartition = 0;
  static inline thread_local Role role_ = Role::kNone;

  bench_runner* runner_ = nullptr;
  std::vector<std::unique_ptr<NewOrderTable>> new_order_tables_;
  std::atomic<bool> is_populated_{false};

  std::mutex control_mutex_;
  WorkerGate gate_;
  std::thread benchmark_;
  std::thread loader_;
  std::atomic<bool> cancel_loader_{false};

  size_t workers_ = 0;  // guarded by thread_init_mutex
  std::condition_variable worker_started_;
};

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_WORKLOAD_H
