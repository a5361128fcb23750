// Chooses the random transactions, and the final read.
#ifndef MAKO_RAFT_HISTORY_WORKLOAD_H
#define MAKO_RAFT_HISTORY_WORKLOAD_H

#include <mako_raft/worker.h>

#include <algorithm>
#include <cstdint>
#include <random>
#include <utility>
#include <vector>

#include "group.h"
#include "recorder.h"

namespace lists_test {

// All processes move through the groups together, so that they conflict and keep inserting keys.
class KeySpace {
 public:
  static constexpr uint32_t kHotGroups = 3;

  KeySpace(std::vector<ShardTables> shards, uint64_t origin_ns)
      : shards_(std::move(shards)), origin_ns_(origin_ns) {}

  const std::vector<ShardTables>& shards() const { return shards_; }

  // No later group has been used.
  uint32_t newest_group() const {
    return kHotGroups + static_cast<uint32_t>((now_ns() - origin_ns_) / kRotationNs);
  }

 private:
  static constexpr uint64_t kRotationNs = 100'000'000;

  const std::vector<ShardTables> shards_;
  const uint64_t origin_ns_;
};

// One attempt at a random transaction. A retry has the same seed, and so makes the same choices.
class RandomTransaction {
 public:
  RandomTransaction(mako_raft::Txn& txn, Recorder& recorder, const KeySpace& keys, uint32_t seed)
      : txn_(txn), recorder_(recorder), keys_(keys), random_(seed) {}

  // `journal` is a group that no other worker uses for its journal.
  void run(uint32_t journal) {
    is_read_only_ = one_in(5);
    std::vector<std::pair<uint32_t, uint32_t>> visited;
    for (uint32_t left = 1 + below(3); left > 0; --left) {
      const std::pair<uint32_t, uint32_t> place = {below(keys_.shards().size()), choose_group()};
      if (std::find(visited.begin(), visited.end(), place) != visited.end()) continue;
      visited.push_back(place);
      visit(keys_.shards()[place.first], place.second);
    }
    // If the process is killed, only an append can show that the transaction has committed.
    if (deletes_in_ != nullptr) Group(txn_, recorder_, *deletes_in_, journal).append(kJournalSlot);
  }

  // It has used more than one shard.
  bool spans_shards() const { return spans_shards_; }

 private:
  uint32_t below(size_t bound) { return static_cast<uint32_t>(random_() % bound); }
  bool one_in(uint32_t times) { return below(times) == 0; }

  // Two groups are always in use, so that rows go through many phases even on a slow machine. The
  // database may have purged the deleted rows of an old group.
  uint32_t choose_group() {
    if (one_in(3)) return below(2);
    const uint32_t newest = keys_.newest_group();
    return newest - below(one_in(8) ? std::min(newest, 100U) : KeySpace::kHotGroups);
  }

  void visit(const ShardTables& tables, uint32_t number) {
    if (first_shard_ == nullptr) first_shard_ = &tables;
    spans_shards_ |= first_shard_ != &tables;
    Group group(txn_, recorder_, tables, number);
    group.read_phase();
    for (uint32_t left = 1 + below(3); left > 0; --left) {
      const uint32_t slot = below(kSlots);
      const uint32_t choice = below(is_read_only_ ? 3 : 10);
      if (choice == 0) {
        group.read(slot);
      } else if (choice < 3) {
        const uint32_t from = one_in(4) ? 0 : slot;
        const uint32_t before = from + 1 + below(kSlots - from);
        group.scan(from, before, one_in(3) ? 1 + below(3) : kSlots);
      } else if (choice < 7) {
        group.append(slot);
      } else if (group.remove_near(slot)) {
        deletes_in_ = &tables;
      }
    }
    if (!is_read_only_ && one_in(16)) group.append(kPhaseSlot);
  }

  mako_raft::Txn& txn_;
  Recorder& recorder_;
  const KeySpace& keys_;
  std::minstd_rand random_;
  bool is_read_only_ = false;
  bool spans_shards_ = false;
  const ShardTables* first_shard_ = nullptr;
  const ShardTables* deletes_in_ = nullptr;
};

inline void read_whole_group(Group group, bool is_last) {
  group.read_phase();
  group.read(kJournalSlot);
  // One more, so that a foreign key is returned too.
  group.scan(0, kSlots, kSlots + 1, is_last);
}

}  // namespace lists_test

#endif  // MAKO_RAFT_HISTORY_WORKLOAD_H
