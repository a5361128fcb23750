// What has become of the transactions that this process has executed.
#ifndef MAKO_RAFT_DATABASE_OUTCOMES_H
#define MAKO_RAFT_DATABASE_OUTCOMES_H

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <vector>

#include "../failover.h"
#include "deadline.h"

namespace mako_raft {

enum class Outcome {
  // Ask again later. Every other outcome is final.
  kPending,
  // It survives any failover, and so does everything that it has read.
  kDurable,
  // No replica has it, so it can be executed again.
  kDropped,
  // This replica has lost track of it. The new leader's database shows whether it has survived.
  kUnknown,
};

// Identifies a transaction that has committed in this process.
struct Receipt {
  // Counts the times that this process has become the leader.
  uint64_t leadership = 0;
  uint64_t timestamp = 0;
};

namespace detail {

class Outcomes {
 public:
  // 0 while the outcomes of the last leadership are all final.
  uint64_t leadership() const { return current_; }

  // Returns the highest such timestamp so far. The library's watermark is 0 after the shutdown.
  uint64_t note_durable(uint64_t timestamp) {
    uint64_t known = durable_;
    while (known < timestamp && !durable_.compare_exchange_weak(known, timestamp)) continue;
    return std::max(known, timestamp);
  }

  // Call it in the start callback, before the watermark moves on.
  void begin_leadership() {
    end_leadership(0, Outcome::kUnknown);
    const std::lock_guard<std::mutex> guard(mutex_);
    ends_.push_back({0, Outcome::kPending});
    current_ = ends_.size();
  }

  // The transactions up to `cut` or the watermark are durable, and the others have the outcome
  // `rest`. Only the first call for a leadership counts.
  void end_leadership(uint64_t cut, Outcome rest) {
    if (current_ == 0) return;
    std::unique_lock<std::mutex> lock(mutex_);
    if (current_.exchange(0) != 0) ends_.back() = {std::max(cut, note_durable(watermark())), rest};
    lock.unlock();
    wake_waiters();
  }

  // Returns kPending at the deadline.
  Outcome wait_for(Receipt receipt, Deadline deadline) {
    Outcome outcome = of(receipt);
    if (outcome != Outcome::kPending || deadline <= std::chrono::steady_clock::now())
      return outcome;
    std::unique_lock<std::mutex> lock(waiters_mutex_);
    wait_until(may_have_changed_, lock, deadline,
               [&] { return (outcome = of(receipt)) != Outcome::kPending; });
    return outcome;
  }

  // Call it when the watermark may have moved.
  void wake_waiters() {
    const std::lock_guard<std::mutex> guard(waiters_mutex_);
    may_have_changed_.notify_all();
  }

  Outcome of(Receipt receipt) {
    // In this order, because a later leadership moves the watermark past dropped transactions.
    const uint64_t durable = note_durable(watermark());
    if (receipt.leadership != 0 && receipt.leadership == current_) {
      return receipt.timestamp <= durable ? Outcome::kDurable : Outcome::kPending;
    }
    const std::lock_guard<std::mutex> guard(mutex_);
    if (receipt.leadership == 0 || receipt.leadership > ends_.size()) return Outcome::kUnknown;
    const End& end = ends_[receipt.leadership - 1];
    return receipt.timestamp <= end.durable ? Outcome::kDurable : end.rest;
  }

 private:
  struct End {
    uint64_t durable;
    Outcome rest;
  };

  std::atomic<uint64_t> current_{0};
  std::atomic<uint64_t> durable_{0};
  std::mutex mutex_;
  std::vector<End> ends_;
  std::mutex waiters_mutex_;
  std::condition_variable may_have_changed_;
};

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_OUTCOMES_H
