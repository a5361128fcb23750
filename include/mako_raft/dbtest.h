// Runs Mako's dbtest on a mako_raft::Database. `mako-raft prepare-mako` includes this in dbtest.cc,
// and calls mako_raft::run_dbtest there. See docs/mako.md. mako_raft::dbtest is internal.
#ifndef MAKO_RAFT_DBTEST_H
#define MAKO_RAFT_DBTEST_H

#include <chrono>
#include <cstdio>
#include <exception>
#include <memory>
#include <optional>

#include "dbtest/fatal_errors.h"
#include "dbtest/run_clock.h"
#include "dbtest/timed_run.h"
#include "dbtest/workload.h"

namespace mako_raft {

namespace dbtest {

inline std::shared_ptr<Workload> start_workload(std::optional<std::chrono::seconds> runtime) {
  const auto workload = std::make_shared<Workload>(runtime);
  exit_on_uncaught_exceptions();
  // A start that fails halfway has threads that must not outlive main.
  exit_on_exception([&] { workload->start(); });
  return workload;
}

// Mako's own code cannot restart from a Raft log, be part of a cluster, or run without an end.
inline bool leave_to_mako(std::optional<std::chrono::seconds> runtime) {
  if (mako_raft_has_data_dir() || Cluster() || !runtime) return false;
  ::shutdown_paxos();
  BenchmarkConfig::getInstance().setRuntime(runtime->count());
  std::fputs(
      "dbtest: these shards are replicated without failover, because raft.cluster is not set; see "
      "docs/mako.md\n",
      stderr);
  return true;
}

inline int report_failure(const std::exception& error) {
  std::fprintf(stderr, "dbtest: %s\n", error.what());
  return 1;
}

}  // namespace dbtest

// Runs this replica until SIGINT or SIGTERM, and executes TPC-C whenever it leads. Call it once
// BenchmarkConfig is filled in, instead of the rest of main. Returns the exit status. An error
// inside Mako's code or on another thread ends the process with status 1 instead.
inline int run_dbtest() {
  try {
    const auto workload = dbtest::start_workload(std::nullopt);
    Database::wait_for_exit();
    workload->finish();
    return 0;
  } catch (const std::exception& error) {
    return dbtest::report_failure(error);
  }
}

struct Timed {};
constexpr Timed kTimed;

// The same, as Mako's scripts expect it: all replicas end after Mako's runtime or after
// MAKO_DBTEST_SECONDS, and followers print how many batches they have replayed.
//
// Those scripts give several shards no cluster file. Without a data directory, it then returns no
// status, and main must continue with Mako's own code.
inline std::optional<int> run_dbtest(Timed) {
  std::optional<std::chrono::seconds> runtime;
  try {
    runtime = dbtest::configured_runtime(BenchmarkConfig::getInstance().getRuntime());
    dbtest::run_until_time_is_up(*dbtest::start_workload(runtime));
    return 0;
  } catch (const detail::NotACluster& error) {
    if (dbtest::leave_to_mako(runtime)) return std::nullopt;
    return dbtest::report_failure(error);
  } catch (const std::exception& error) {
    return dbtest::report_failure(error);
  }
}

}  // namespace mako_raft

#endif  // MAKO_RAFT_DBTEST_H
