// One thread per partition that executes transactions first and submits them later.
#ifndef SNAPSHOTS_WORKERS_H
#define SNAPSHOTS_WORKERS_H

#include <mako_raft/raft_impl.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "database.h"
#include "knobs.h"

using Clock = std::chrono::steady_clock;

// A running worker always holds an executed batch that the library has not seen. If a call stops
// the workers, it returns once they have submitted or dropped those batches.
class Workers {
 public:
  Workers(uint32_t partitions, Database* database, const Knobs* knobs)
      : database_(database), knobs_(knobs) {
    for (uint32_t i = 0; i < partitions; ++i) threads_.emplace_back(&Workers::work, this, i);
  }

  void set_leading(bool leads) { change(&leads_, leads); }
  void set_paused(bool is_paused) { change(&is_paused_, is_paused); }

  // Does not wait, because a worker may be blocked by a full queue.
  void set_rate(int64_t rate) {
    const Lock lock(mutex_);
    rate_ = rate;
    changed_.notify_all();
  }

  void join() {
    change(&is_ending_, true);
    for (std::thread& thread : threads_) thread.join();
  }

  bool leads() const {
    const Lock lock(mutex_);
    return leads_;
  }

  int running() const {
    const Lock lock(mutex_);
    return running_;
  }

 private:
  using Lock = std::unique_lock<std::mutex>;

  bool may_run() const { return leads_ && rate_ > 0 && !is_paused_ && !is_ending_; }

  void change(bool* flag, bool value) {
    Lock lock(mutex_);
    *flag = value;
    changed_.notify_all();
    changed_.wait(lock, [this] { return may_run() || running_ == 0; });
  }

  void work(uint32_t partition) {
    Lock lock(mutex_);
    for (;;) {
      changed_.wait(lock, [this] { return may_run() || is_ending_; });
      if (is_ending_) return;
      ++running_;
      run(partition, lock);
      --running_;
      changed_.notify_all();
    }
  }

  void run(uint32_t partition, Lock& lock) {
    std::string log;
    for (auto due = Clock::now(); may_run();) {
      Batch batch{};
      for (uint64_t& value : batch.transactions) value = Clock::now().time_since_epoch().count();
      database_->execute(partition, &batch);

      // A worker that was delayed catches up, but only by a short burst.
      due = std::max(due, Clock::now() - std::chrono::milliseconds(200));
      due += std::chrono::microseconds(1000000 / rate_);
      changed_.wait_until(lock, due, [this] { return !may_run(); });
      if (!leads_ && !(*knobs_)["late_submit"]) return;

      lock.unlock();
      log.resize(std::max<size_t>((*knobs_)["log_bytes"], sizeof batch), '.');
      std::memcpy(&log[0], &batch, sizeof batch);
      raft_impl::add_log_to_nc(log.data(), static_cast<int>(log.size()), partition, 0);
      lock.lock();
    }
  }

  Database* database_;
  const Knobs* knobs_;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  bool leads_ = false, is_paused_ = false, is_ending_ = false;
  int64_t rate_ = 0;
  int running_ = 0;
  std::vector<std::thread> threads_;
};

#endif  // SNAPSHOTS_WORKERS_H
