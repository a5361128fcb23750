// What the stand-in offers to tests: missing edits, interleavings, and counts of its memory.
#ifndef MAKO_RAFT_STAND_IN_PROBES_H
#define MAKO_RAFT_STAND_IN_PROBES_H

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <random>
#include <string_view>
#include <thread>

namespace stand_in {

[[noreturn]] inline void fail(const char* reason) {
  std::fprintf(stderr, "the stand-in for Mako aborts: %s\n", reason);
  std::abort();
}

// An edit or a part of one. A test may change it while no other thread runs.
inline const char* lacking = std::getenv("STAND_IN_LACKS");

inline bool lacks(std::string_view edit) { return lacking != nullptr && edit == lacking; }

// Tests with one thread turn it off, because each yield is slow on a busy machine.
inline std::atomic<bool> yields{true};

// Lets a few cores reach many interleavings. A loop passes the number of its rounds.
inline void maybe_yield(size_t rounds = 1) {
  static thread_local std::minstd_rand random(std::random_device{}());
  if (yields && random() % (64 * rounds) == 0) std::this_thread::yield();
}

// The rows, versions and copies of keys that have not been freed. allocations.cc counts them.
inline std::atomic<int64_t> live_blocks{0};
// The tree nodes that have ever been allocated. Like Masstree, the stand-in only reuses them.
inline std::atomic<int64_t> allocated_nodes{0};

constexpr int kPoison = 0xdd;

}  // namespace stand_in

#endif
