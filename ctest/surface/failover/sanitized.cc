// A correct host under ThreadSanitizer. Only the gate and the order of submissions and callbacks
// protect its data. With the argument "race" a worker also writes outside the gate, which must be
// reported.
#include <mako_raft/failover.h>

#include <atomic>
#include <cstring>
#include <memory>
#include <thread>

#include "lone_replica.h"

namespace {

// These must not synchronise any threads, or they would hide the library's part.
std::atomic<int> started{0};
std::atomic<bool> has_applied{false};

struct Host : mako_raft::FailoverHost {
  mako_raft::WorkerGate gate;
  uint64_t step = 0;
  uint64_t transactions[2] = {};
  uint64_t total = 0;
  uint64_t submitted_with[2] = {};
  uint64_t applied_with = 0;
  uint64_t unprotected = 0;

  uint64_t timestamp(uint32_t, const char*, size_t) override { return 0; }
  void apply(const mako_raft::CommittedLog& log) override {
    if (log.partition != 0) return;
    applied_with = step * submitted_with[0];
    has_applied.store(true, std::memory_order_relaxed);
  }
  void start_executing(uint64_t, bool) override {
    step = 1;
    gate.open();
  }
  void stop_executing() override {
    gate.close();
    total = transactions[0] + transactions[1];
  }
};

void work(Host* host, uint32_t partition, bool races) {
  if (!host->gate.enter()) return;
  while (host->gate.checkpoint([] {})) {
    if (races) ++host->unprotected;
    host->transactions[partition] += host->step;
    if (host->transactions[partition] == 1) {
      host->submitted_with[partition] = host->step;
      mako_raft_submit("", 0, partition, nullptr, nullptr);
    }
    if (host->transactions[partition] == 100) started.fetch_add(1, std::memory_order_relaxed);
    std::this_thread::yield();
  }
}

}  // namespace

// The suppression that the manual recommends.
// NOLINTNEXTLINE(bugprone-reserved-identifier): the sanitizer requires this name.
extern "C" const char* __tsan_default_suppressions() { return "called_from_lib:libmako_raft.so"; }

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  const bool races = argc == 2 && std::strcmp(argv[1], "race") == 0;
  set_up_lone_replica();
  const auto host = std::make_shared<Host>();
  mako_raft::register_failover(host);
  std::thread workers[] = {std::thread(work, host.get(), 0, races),
                           std::thread(work, host.get(), 1, races)};
  CHECK(mako_raft_setup2(0, 0) == MAKO_RAFT_OK);
  while (started.load(std::memory_order_relaxed) < 2) std::this_thread::yield();
  while (!has_applied.load(std::memory_order_relaxed)) std::this_thread::yield();
  CHECK(mako_raft_shutdown() == MAKO_RAFT_OK);
  host->gate.shut_down();
  for (std::thread& worker : workers) worker.join();
  CHECK(host->total >= 200 && host->applied_with == 1);
  return 0;
}
