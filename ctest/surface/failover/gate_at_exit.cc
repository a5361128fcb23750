// A gate is freed during exit() while its workers poll it, in a process that has made no setup.
#include <mako_raft/failover.h>

#include <atomic>
#include <cstdlib>
#include <cstring>
#include <thread>

namespace {

std::atomic<uint64_t> transactions{0};

void await_transactions() {
  for (const uint64_t target = transactions + 10; transactions < target;) std::this_thread::yield();
}

// Destroyed after the gate. It clears any memory that the gate has given back, which a worker would
// take for a closed gate.
struct LastObject {
  ~LastObject() {
    static void* volatile blocks[256];
    size_t size = 0;
    for (void* volatile& block : blocks) {
      size = size % 128 + 8;
      block = std::malloc(size);
      if (block != nullptr) std::memset(block, 0, size);
    }
    await_transactions();
  }
} last_object;

mako_raft::WorkerGate gate;

void work() {
  if (!gate.enter()) std::abort();
  while (gate.checkpoint([] { std::abort(); })) {
    ++transactions;
    std::this_thread::yield();
  }
  std::abort();
}

}  // namespace

int main() {
  gate.open();
  std::thread(work).detach();
  await_transactions();
}
