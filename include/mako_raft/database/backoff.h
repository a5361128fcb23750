// The pause between the attempts at a transaction.
#ifndef MAKO_RAFT_DATABASE_BACKOFF_H
#define MAKO_RAFT_DATABASE_BACKOFF_H

#include <algorithm>
#include <chrono>
#include <random>
#include <thread>

#include "deadline.h"

namespace mako_raft::detail {

// The pauses are random and double. Their scale is the duration of an attempt, which is
// microseconds within a shard and several round trips across shards.
class Backoff {
 public:
  // Call it after each conflict. Throws DeadlineExceeded.
  void pause(Deadline deadline) {
    const Deadline now = Clock::now();
    if (attempt_began_ == Deadline()) {
      // Most conflicts end at once, but the other transaction may be waiting for this core.
      std::this_thread::yield();
    } else {
      const Clock::duration attempt = now - attempt_began_;
      const Clock::duration limit = std::clamp(kAttemptsMax * attempt, kLimitMin, kLimitMax);
      window_ = std::min(std::max(2 * window_, attempt), limit);
      static thread_local std::minstd_rand random(std::random_device{}());
      const Clock::duration time(
          std::uniform_int_distribution<Clock::rep>(0, window_.count())(random));
      std::this_thread::sleep_until(std::min(now + time, deadline));
    }
    attempt_began_ = Clock::now();
    if (attempt_began_ >= deadline) {
      throw DeadlineExceeded("the transaction was aborted by conflicts until its deadline");
    }
  }

 private:
  using Clock = std::chrono::steady_clock;

  static constexpr int kAttemptsMax = 8;
  // A short transaction may be waiting for a lock that another shard holds.
  static constexpr Clock::duration kLimitMin = std::chrono::milliseconds(10);
  static constexpr Clock::duration kLimitMax = std::chrono::milliseconds(500);

  Deadline attempt_began_;
  Clock::duration window_{0};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_BACKOFF_H
