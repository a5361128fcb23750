// Runs Mako's dbtest on a mako_raft::Database. Include this in dbtest.cc only, and call
// mako_raft::run_dbtest(). docs/mako.md has the other steps. mako_raft::dbtest is internal.
#ifndef MAKO_RAFT_DBTEST_H
#define MAKO_RAFT_DBTEST_H

#include <cstdio>
#include <exception>
#include <memory>

#include "dbtest/fatal_errors.h"
#include "dbtest/workload.h"

namespace mako_raft {

// Runs this replica until SIGINT or SIGTERM, and executes TPC-C whenever it leads. Call it once
// BenchmarkConfig is filled in, instead of the rest of main. Returns the exit status. An error
// inside Mako's code or on another thread ends the process with status 1 instead.
inline int run_dbtest() {
  dbtest::exit_on_uncaught_exceptions();
  try {
    const auto workload = std::make_shared<dbtest::Workload>();
    // A start that fails halfway has threads that must not outlive main.
    dbtest::exit_on_exception([&] { workload->start(); });
    Database::wait_for_exit();
    workload->finish();
    return 0;
  } catch (const std::exception& error) {
    std::fprintf(stderr, "dbtest: %s\n", error.what());
    return 1;
  }
}

}  // namespace mako_raft

#endif  // MAKO_RAFT_DBTEST_H
