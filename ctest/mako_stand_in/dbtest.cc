// A replica of dbtest on the stand-in for Mako (see mako.hh): dbtest FILE PROCESS [SHARDS THREADS]
//
// In a cluster, Mako's file is mako.txt. With TIMED, it makes the call that `prepare-mako` inserts,
// and otherwise that of the releases up to 0.6.0. With REPLICATION_ONLY, it makes neither.
#include "own_startup.h"
#include "workload.h"

// The edit in dbtest.cc relies on this, in every release.
static_assert(std::is_same_v<decltype(mako_raft::run_dbtest()), int>);

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  CHECK(argc == 3 || argc == 5);
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  static const transport::Configuration mako_config("mako.txt");
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setConfig(&mako_config);
  settings.setPaxosConfigFile({argv[1]});
  settings.setPaxosProcName(argv[2]);
  if (argc == 5) {
    settings.setNshards(std::stoul(argv[3]));
    settings.setNthreads(std::stoul(argv[4]));
  }
  if (std::getenv("REPLICATION_ONLY") == nullptr) {
    if (std::getenv("TIMED") == nullptr) return mako_raft::run_dbtest();
    if (const auto status = mako_raft::run_dbtest(mako_raft::kTimed)) return *status;
  }
  // Mako's own code handles no signal.
  CHECK(signal(SIGTERM, SIG_DFL) == SIG_DFL);
  stand_in::run_with_own_startup(argv[1], argv[2]);
  return 0;
}
