// A follower for the wide-area benchmark that runs on the shard API and offers read barriers. It
// checks every log, like wan_replica, whose arguments it takes.
//
//   wan_reader random 0 -f FILE -P PROCESS
//
// Each line of standard input is answered with the replica's state as NAME=NUMBER words. For the
// line "read", the answer follows a read barrier.
#include <mako_raft.h>

#include <atomic>
#include <chrono>
#include <cstdlib>
#include <deque>
#include <iostream>
#include <string>

#include "log_series.h"

namespace {

constexpr uint32_t kPartitions = 24;
constexpr int64_t kBarrierTimeoutMs = 10000;

struct Database {
  std::deque<Checker> checkers;
  std::atomic<uint64_t> delivered{0}, wrong{0};
};

void apply(void* context, const mako_raft_committed_log* log, mako_raft_output* /*response*/) {
  Database& database = *static_cast<Database*>(context);
  Checker& checker = database.checkers.at(log->partition);
  if (!checker.is_next(log->bytes, log->length)) ++database.wrong;
  checker.seek(checker.position() + 1);
  ++database.delivered;
}

int64_t now_us() {
  return std::chrono::steady_clock::now().time_since_epoch() / std::chrono::microseconds(1);
}

}  // namespace

// Release 0.7.0, which the benchmark compares with, lacks this function. It runs in memory by
// default, and refuses `durability: memory`.
extern "C" __attribute__((weak)) mako_raft_status mako_raft_require_storage_choice();

int main(int argc, char** argv) {
  if (argc != 7 || std::string(argv[1]) != "random") {
    std::cerr << "usage: wan_reader random 0 -f FILE -P PROCESS\n";
    return 2;
  }
  Database database;
  for (uint32_t partition = 0; partition < kPartitions; ++partition) {
    database.checkers.emplace_back(Shape::kRandom, partition);
  }
  mako_raft_host host = {};
  host.size = sizeof host;
  host.context = &database;
  host.apply = apply;
  if (mako_raft_require_storage_choice != nullptr) setenv("MAKO_RAFT_DURABILITY", "memory", 1);
  mako_raft_shard* shard = nullptr;
  if (mako_raft_shard_start(argv[6], &argv[4], 1, &host, &shard) != MAKO_RAFT_OK) {
    std::cerr << "wan_reader: " << mako_raft_last_error() << '\n';
    return 1;
  }
  bool has_read = false;
  for (std::string line; std::getline(std::cin, line);) {
    const int64_t start_us = now_us();
    // The first barrier that succeeds also shows that this replica has joined the shard.
    if (line == "read" || !has_read) {
      const int64_t timeout_ms = has_read ? kBarrierTimeoutMs : 1000;
      const bool is_done = mako_raft_shard_read_barrier(shard, timeout_ms) == MAKO_RAFT_OK;
      if (!is_done && has_read) {
        std::cerr << "wan_reader: " << mako_raft_last_error() << '\n';
        std::_Exit(1);
      }
      has_read = is_done;
    }
    const uint64_t delivered = database.delivered;
    std::cout << "time_us=" << now_us() << " read_us=" << now_us() - start_us
              << " database=" << has_read << " delivered=" << delivered
              << " wrong=" << database.wrong << '\n'
              << std::flush;
  }
  std::_Exit(0);
}
