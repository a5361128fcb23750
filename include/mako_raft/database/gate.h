// Whether transactions may begin.
#ifndef MAKO_RAFT_DATABASE_GATE_H
#define MAKO_RAFT_DATABASE_GATE_H

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>

#include "timestamps.h"

namespace mako_raft::detail {

class Gate {
 public:
  // The library has started the host. Transactions also need timestamps.
  bool is_open() const { return is_open_.load(std::memory_order_acquire); }
  bool has_timestamps() const { return latest_timestamp() < limit_; }
  bool has_ended() const { return has_ended_; }
  bool admits() const { return is_open() && has_timestamps(); }

  void set_open(bool is_open) {
    change([&] { is_open_ = is_open && !has_ended_; });
  }

  void set_limit(uint64_t timestamp) {
    change([&] { limit_ = timestamp; });
  }

  // Closes it for good.
  void end() {
    change([&] {
      has_ended_ = true;
      is_open_ = false;
    });
  }

  // Returns false once it has ended.
  bool wait_until_admitted() {
    if (admits()) return true;
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait(lock, [this] { return has_ended_ || admits(); });
    return !has_ended_;
  }

  // Also returns false after `timeout`.
  bool wait_until_admitted(std::chrono::milliseconds timeout) {
    if (admits()) return true;
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait_for(lock, timeout, [this] { return has_ended_ || admits(); });
    return admits();
  }

  // Waits until it is open, and then for `interval`. Returns false once it has ended.
  bool wait_for_tick(std::chrono::milliseconds interval) {
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait(lock, [this] { return has_ended_ || is_open(); });
    return !changed_.wait_for(lock, interval, [this] { return has_ended(); });
  }

 private:
  template <class Change>
  void change(const Change& apply) {
    const std::lock_guard<std::mutex> guard(mutex_);
    apply();
    changed_.notify_all();
  }

  std::atomic<bool> is_open_{false};
  std::atomic<uint64_t> limit_{kNarrowLimit};
  std::mutex mutex_;
  std::condition_variable changed_;
  std::atomic<bool> has_ended_{false};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_GATE_H
