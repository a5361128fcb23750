// What the main thread of dbtest does until the time is up, with the lines that Mako's scripts
// read.
#ifndef MAKO_RAFT_DBTEST_TIMED_RUN_H
#define MAKO_RAFT_DBTEST_TIMED_RUN_H

#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <mako.hh>

#include "workload.h"

namespace mako_raft::dbtest {

constexpr std::chrono::milliseconds kPollInterval(100);

inline void print_replay(const Workload& workload) {
  if (workload.replayed_batches() == 0) return;
  std::fprintf(stderr, "dbtest: replay_batch:%" PRIu64 "\n", workload.replayed_batches());
}

// Returns false after a signal or a failure of the replica.
inline bool wait_until_time_is_up(Workload& workload) {
  constexpr int kPollsPerLine = std::chrono::seconds(1) / kPollInterval;
  for (int poll = 0; !workload.clock().synchronize(); poll = (poll + 1) % kPollsPerLine) {
    if (poll == 0 && !workload.state().is_leader) print_replay(workload);
    if (detail::ExitRequest::wait_for(kPollInterval)) return false;
  }
  return true;
}

// The leader stays until it has printed its report, and the followers until it has left, so that
// its last transactions are committed. The wait is limited because the leader may hang.
inline void wait_for_leader_to_finish(const Workload& workload) {
  const Deadline limit = std::chrono::steady_clock::now() + std::chrono::seconds(10);
  do {
    const DatabaseState state = workload.state();
    if (state.is_leader ? !workload.owes_report() : !state.leader) return;
  } while (!detail::ExitRequest::wait_for(kPollInterval) &&
           std::chrono::steady_clock::now() < limit);
}

inline void run_until_time_is_up(Workload& workload) {
  if (wait_until_time_is_up(workload)) {
    BenchmarkConfig::getInstance().setRunning(false);
    wait_for_leader_to_finish(workload);
  }
  workload.finish();
  print_replay(workload);
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_TIMED_RUN_H
