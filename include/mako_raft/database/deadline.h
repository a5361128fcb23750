// The time until which a call may wait.
#ifndef MAKO_RAFT_DATABASE_DEADLINE_H
#define MAKO_RAFT_DATABASE_DEADLINE_H

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <stdexcept>

namespace mako_raft {

using Deadline = std::chrono::steady_clock::time_point;
constexpr Deadline kNoDeadline = Deadline::max();

// A transaction has not committed by its deadline, and has written nothing.
class DeadlineExceeded : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

namespace detail {

// Returns is_done(). Some standard libraries overflow if they are given kNoDeadline.
template <class IsDone>
bool wait_until(std::condition_variable& changed, std::unique_lock<std::mutex>& lock,
                Deadline deadline, const IsDone& is_done) {
  if (deadline != kNoDeadline) return changed.wait_until(lock, deadline, is_done);
  changed.wait(lock, is_done);
  return true;
}

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_DEADLINE_H
