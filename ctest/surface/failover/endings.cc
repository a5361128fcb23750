// A C++11 host on failover.h ends without an orderly shutdown, in the way that the argument names.
#include <mako_raft/failover.h>
#include <semaphore.h>

#include <atomic>
#include <cstring>
#include <string>
#include <thread>

#include "lone_replica.h"

namespace {

std::atomic<bool> is_gate_destroyed{false}, exits_on_worker{false}, is_parked{false};
std::atomic<uint64_t> transactions{0};
sem_t stopped;

void await_transactions() {
  for (const uint64_t target = transactions + 10; transactions < target;) std::this_thread::yield();
}

// Destroyed after the gate. A running worker must go on, and a parked one must stay parked.
struct LastObject {
  ~LastObject() {
    is_gate_destroyed = true;
    if (is_parked) {
      usleep(100000);
    } else if (!exits_on_worker) {
      await_transactions();
    }
  }
} last_object;

mako_raft::WorkerGate gate;

void require(bool holds) {
  if (!holds) std::abort();
}

class Host : public mako_raft::FailoverHost {
  uint64_t timestamp(uint32_t, const char*, size_t) override {
    require(!is_gate_destroyed);
    return 0;
  }
  void apply(const mako_raft::CommittedLog& log) override {
    require(!is_gate_destroyed);
    if (log.size > 0) throw std::runtime_error(log.data);
  }
  void start_executing(uint64_t, bool) override { gate.open(); }
  void stop_executing() override {
    require(!is_gate_destroyed);
    gate.close();
  }
  void replica_failed(const char* reason) override {
    require(std::strstr(reason, "no such table") != nullptr);
    sem_post(&stopped);
  }
};

void work() {
  require(gate.enter());
  while (gate.checkpoint([] { is_parked = true; })) {
    require(!is_parked);
    if (exits_on_worker) std::exit(0);
    mako_raft_submit("", 0, 0, nullptr, nullptr);
    ++transactions;
    std::this_thread::yield();
  }
  std::abort();
}

}  // namespace

int main(int argc, char** argv) try {
  CHECK(argc == 2 && sem_init(&stopped, 0, 0) == 0);
  const std::string ending = argv[1];
  set_up_lone_replica();
  mako_raft::register_failover(std::make_shared<Host>());
  CHECK(mako_raft_setup2(0, 0) == MAKO_RAFT_OK);
  std::thread(work).detach();
  await_transactions();

  if (ending == "exit_while_parked") {
    CHECK(mako_raft_pre_shutdown_step() == MAKO_RAFT_OK && is_parked);
  } else if (ending == "exit_on_a_worker") {
    exits_on_worker = true;
    for (;;) pause();
  } else if (ending == "apply_throws") {
    CHECK(mako_raft_submit("no such table", 13, 1, nullptr, nullptr) == MAKO_RAFT_OK);
    CHECK(sem_wait(&stopped) == 0 && is_parked && !mako_raft::promise(0, 1));
    CHECK(std::strstr(mako_raft_last_error(), "no such table") != nullptr);
  } else {
    CHECK(ending == "exit_while_executing");
  }
  return 0;
} catch (const std::exception& error) {
  std::fprintf(stderr, "%s\n", error.what());
  return 1;
}
