// The tests of parts.cc that compare replay with a model.
#ifndef MAKO_RAFT_STAND_IN_REPLAYING_H
#define MAKO_RAFT_STAND_IN_REPLAYING_H

#include <algorithm>
#include <array>
#include <cstdint>
#include <random>
#include <string>
#include <thread>
#include <vector>

#include "checks.h"
#include "offline_shard.h"

namespace replaying {

using namespace stand_in;

constexpr uint64_t kTransactions = 150;
constexpr uint64_t kNewest = 10 * kTransactions;

// One batch for each of three partitions, and the rows that they leave.
struct History {
  explicit History(uint32_t seed) {
    std::mt19937 random(seed);
    for (uint64_t timestamp = 10; timestamp <= kNewest; timestamp += 10) {
      const auto table = static_cast<uint16_t>(1 + random() % 2);
      // Like the lines of an order, which is usually new, and may span more than one layer.
      const uint64_t order = random() % 3 == 0 ? random() % timestamp : timestamp;
      const std::string stem = std::string(order % 3 * 6, 'k') + std::to_string(10'000 + order);
      std::string lines = std::string("abcdefghijklmnopqrstuvwxyz").substr(random() % 26);
      if (random() % 4 == 0) std::shuffle(lines.begin(), lines.end(), random);
      std::vector<Write> writes;
      for (const char line : lines) {
        // Like the stock that each line updates.
        const std::string item = line + std::to_string(random() % 20) + "/";
        if (random() % 2 == 0) {
          writes.push_back({3, item, stem});
          rows[{3, item}] = {stem, timestamp};
        }
        const bool deletes = random() % 8 == 0;
        const std::string value = deletes ? "B" : std::string(2 + random() % 90, line);
        writes.push_back(
            {static_cast<uint16_t>(table | (deletes ? kDeletion : 0)), stem + line, value});
        rows[{table, stem + line}] = {value, timestamp};
      }
      batches.at(random() % batches.size()) += encode(timestamp, writes);
    }
  }

  std::array<std::string, 3> batches;
  Rows rows;
};

inline void every_order_of_the_partitions_gives_the_same_rows(const History& history) {
  std::array<size_t, 3> order = {0, 1, 2};
  do {
    OfflineShard shard;
    for (const size_t partition : order) shard.replay(history.batches.at(partition), kNewest);
    CHECK(shard.rows() == history.rows);
    // The logs after a live scan are replayed over rows that already have their effects.
    shard.replay(history.batches.at(order[0]), kNewest);
    CHECK(shard.rows() == history.rows);
  } while (std::next_permutation(order.begin(), order.end()));
}

inline void parallel_partitions_give_the_same_rows(const History& history) {
  OfflineShard shard;
  std::vector<std::thread> threads;
  threads.reserve(history.batches.size());
  for (const std::string& batch : history.batches) {
    threads.emplace_back([&] { shard.replay(batch, kNewest); });
  }
  for (std::thread& thread : threads) thread.join();
  CHECK(shard.rows() == history.rows);
}

inline void run_all() {
  const int64_t appended = appended_keys;
  for (uint32_t seed = 1; seed <= 4; ++seed) {
    const History history(seed);
    every_order_of_the_partitions_gives_the_same_rows(history);
    parallel_partitions_give_the_same_rows(history);
  }
  CHECK(appended_keys > appended);
}

}  // namespace replaying

#endif
