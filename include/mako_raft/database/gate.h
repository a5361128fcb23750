// Whether transactions may begin.
#ifndef MAKO_RAFT_DATABASE_GATE_H
#define MAKO_RAFT_DATABASE_GATE_H

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <mutex>

#include "deadline.h"
#include "timestamps.h"

namespace mako_raft::detail {

class Gate {
 public:
  explicit Gate(size_t max_pending_bytes) : max_pending_bytes_(max_pending_bytes) {}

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

  // Returns early if it opens meanwhile, and false once it has ended.
  bool sleep(std::chrono::milliseconds time) {
    std::unique_lock<std::mutex> lock(mutex_);
    const bool was_open = is_open();
    changed_.wait_for(lock, time, [&] { return has_ended_ || (is_open() && !was_open); });
    return !has_ended_;
  }

  // These count the bytes of the batches that the watermark has not passed.

  bool has_room() const { return pending_bytes_ < max_pending_bytes_; }
  void add_pending(size_t bytes) { pending_bytes_ += bytes; }

  void remove_pending(size_t bytes) {
    if (bytes != 0 && pending_bytes_.fetch_sub(bytes) >= max_pending_bytes_) change([] {});
  }

  // Also returns if it closes. Returns false at the deadline.
  bool wait_for_room(Deadline deadline) {
    if (has_room()) return true;
    std::unique_lock<std::mutex> lock(mutex_);
    return wait_until(changed_, lock, deadline, [this] { return has_room() || !is_open(); });
  }

 private:
  template <class Change>
  void change(const Change& apply) {
    const std::lock_guard<std::mutex> guard(mutex_);
    apply();
    changed_.notify_all();
  }

  const size_t max_pending_bytes_;
  std::atomic<size_t> pending_bytes_{0};
  std::atomic<bool> is_open_{false};
  std::atomic<uint64_t> limit_{kNarrowLimit};
  std::mutex mutex_;
  std::condition_variable changed_;
  std::atomic<bool> has_ended_{false};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_GATE_H
