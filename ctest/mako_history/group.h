// The rows of the workload, and the recorded operations on them.
//
// A value is a list of the transactions that have appended to it, and every write follows a read of
// its row. That gives the order of the versions from a row's creation to its deletion.
//
// An absent row cannot say which deletion it stems from. So the rows form groups, and a transaction
// first reads the *phase* of a group, which is the length of one more list. During a phase, a row
// can be either created or deleted, but not both. It therefore has one absent version in each
// phase. The phase changes seldom, so it does not hide a conflict that the database has missed.
#ifndef MAKO_RAFT_HISTORY_GROUP_H
#define MAKO_RAFT_HISTORY_GROUP_H

#include <mako_raft/worker.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "recorder.h"

namespace lists_test {

// Slots below this are the rows that are created, deleted and scanned.
constexpr uint32_t kSlots = 20;
// These two rows of a group are in another table, and are never deleted.
constexpr uint32_t kPhaseSlot = kSlots;
constexpr uint32_t kJournalSlot = kSlots + 1;
// A scan has returned a key that is not in the group.
constexpr uint32_t kForeignSlot = kSlots + 2;

// A value is the length of the list and its last elements.
class List {
 public:
  explicit List(const std::optional<std::string>& value) : bytes_(value.value_or("")) {}

  bool exists() const { return !bytes_.empty(); }
  const std::string& bytes() const { return bytes_; }
  uint64_t digest() const { return std::hash<std::string>()(bytes_) & 0x3fffU; }
  uint64_t length() const { return field<uint64_t>(0); }
  TransactionId last() const { return field<TransactionId>(bytes_.size() - kFieldBytes); }

  void append(TransactionId id) {
    const uint64_t new_length = length() + 1;
    bytes_.resize(std::max(bytes_.size(), kFieldBytes));
    std::memcpy(bytes_.data(), &new_length, kFieldBytes);
    if (new_length > kKeptElements) bytes_.erase(kFieldBytes, kFieldBytes);
    bytes_.append(reinterpret_cast<const char*>(&id), kFieldBytes);
  }

 private:
  static constexpr size_t kFieldBytes = 8;
  static constexpr size_t kKeptElements = 16;

  // A value that is too short has zeros, and the checker knows no such transaction.
  template <class Field>
  Field field(size_t position) const {
    Field value = {};
    if (bytes_.size() >= kFieldBytes) std::memcpy(&value, bytes_.data() + position, kFieldBytes);
    return value;
  }

  std::string bytes_;
};

struct ShardTables {
  uint32_t shard;
  mako_raft::Table& lists;
  mako_raft::Table& counters;
};

// One group of one shard, within one attempt. Use it only until the next one is constructed.
class Group {
 public:
  Group(mako_raft::Txn& txn, Recorder& recorder, const ShardTables& tables, uint32_t number)
      : txn_(txn), recorder_(recorder), tables_(tables), number_(number) {
    recorder_.add({kGroup, tables.shard, number});
  }

  // Call it before any operation on a slot below kSlots.
  void read_phase() {
    phase_ = read(kPhaseSlot).length();
    recorder_.add({kPhase, phase_});
  }

  List read(uint32_t slot) {
    List list(txn_.get(table(slot), key(slot)));
    if (list.exists()) {
      recorder_.add({kRead});
      record_row(slot, list);
    } else {
      recorder_.add({kAbsent, slot});
    }
    return list;
  }

  // It only reads an absent row that cannot be created in this phase.
  void append(uint32_t slot) {
    List list = read(slot);
    if (!list.exists() && is_deletable(slot)) return;
    list.append(recorder_.id());
    txn_.put(table(slot), key(slot), list.bytes());
    recorder_.add({kAppend, slot, list.digest()});
  }

  // Deletes this row or its neighbour, whichever the phase allows. Returns false if it is absent.
  bool remove_near(uint32_t slot) {
    if (!is_deletable(slot)) slot ^= 1U;
    if (!read(slot).exists()) return false;
    txn_.remove(table(slot), key(slot));
    recorder_.add({kDelete, slot});
    return true;
  }

  // With `is_last_group`, the scan has no upper bound.
  void scan(uint32_t from, uint32_t before, size_t limit, bool is_last_group = false) {
    const std::vector<mako_raft::Txn::Row> rows =
        txn_.scan(tables_.lists, bound(from), is_last_group ? "" : bound(before), limit);
    recorder_.add({kScan, from, before, limit, rows.size()});
    for (const mako_raft::Txn::Row& row : rows) record_row(slot_of(row.key), List(row.value));
  }

 private:
  bool is_deletable(uint32_t slot) const { return slot < kSlots && (slot + phase_) % 2 == 1; }

  mako_raft::Table& table(uint32_t slot) const {
    return slot < kSlots ? tables_.lists : tables_.counters;
  }

  static std::string prefix(uint32_t group) { return std::to_string(1'000'000 + group).substr(1); }

  // Keys ascend with the slots. Masstree adds a layer for every 8 bytes that two keys share, so the
  // groups share leaves for the short keys, and have up to 25 layers for the long ones.
  std::string key(uint32_t slot) const {
    constexpr std::array<size_t, 6> kPadding = {0, 1, 0, 30, 200, 0};
    return prefix(number_) + static_cast<char>('a' + slot / 4) +
           std::string(kPadding.at(slot / 4), '.') + static_cast<char>('a' + slot % 4);
  }

  // The whole ranges of all groups leave no gap.
  std::string bound(uint32_t slot) const {
    if (slot == 0) return prefix(number_);
    return slot == kSlots ? prefix(number_ + 1) : key(slot);
  }

  uint32_t slot_of(const std::string& row_key) const {
    const size_t prefix_bytes = prefix(number_).size();
    if (row_key.size() <= prefix_bytes) return kForeignSlot;
    const auto slot =
        static_cast<uint32_t>((row_key[prefix_bytes] - 'a') * 4 + row_key.back() - 'a');
    return slot < kSlots && key(slot) == row_key ? slot : kForeignSlot;
  }

  void record_row(uint32_t slot, const List& list) {
    recorder_.add({slot, list.last().attempt, list.last().recorder, list.digest()});
  }

  mako_raft::Txn& txn_;
  Recorder& recorder_;
  const ShardTables& tables_;
  const uint32_t number_;
  uint64_t phase_ = 0;
};

}  // namespace lists_test

#endif  // MAKO_RAFT_HISTORY_GROUP_H
