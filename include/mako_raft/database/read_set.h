// What a transaction has read in this shard, and whether that still holds when it commits.
//
// Mako protects absent keys and ranges by the versions of Masstree's leaves. That misses leaves
// which have been emptied or removed, and allows only 32,768 rows and leaves. This looks at the
// keys again instead: every row must be at least as old as the clock was before the read. A deleted
// row cannot be purged in between, because the watermark does not pass a running transaction.
#ifndef MAKO_RAFT_DATABASE_READ_SET_H
#define MAKO_RAFT_DATABASE_READ_SET_H

#include <algorithm>
#include <cstdint>
#include <mako.hh>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "commit_step.h"
#include "tree.h"
#include "versions.h"

namespace mako_raft::detail {

// The keys from `from` on, in the order of `direction`, up to but not including `end`.
struct ScanRange {
  Direction direction;
  std::string from;
  std::optional<std::string> end;
  bool includes_end = false;

  // Calls `visit` as Tree::scan does.
  template <class Visit>
  void scan(const Tree& tree, const Visit& visit) const {
    tree.scan(from, direction, [&](std::string_view key, StoredRow* row) {
      return !is_past_end(key) && visit(key, row);
    });
  }

  bool is_past_end(std::string_view key) const {
    if (!end) return false;
    const int order = key.compare(*end);
    if (order == 0) return !includes_end;
    return (order > 0) == (direction == Direction::kAscending);
  }
};

class ReadSet {
 public:
  // Call it before each transaction.
  void clear() {
    has_step_ = false;
    last_.row = nullptr;
    rows_.clear();
    absences_.clear();
    ranges_.clear();
  }

  void add_row(const Tree& tree, std::string_view key, StoredRow* row, uint64_t word) {
    add_step();
    rows_.emplace_back(row, word);
    last_.tree = &tree;
    last_.key = key;
    last_.row = row;
  }

  // Saves the search for a row that is updated directly after it was read.
  StoredRow* find(const Tree& tree, std::string_view key) const {
    const bool is_last = last_.row != nullptr && last_.tree == &tree && last_.key == key;
    return is_last ? last_.row : tree.find(key);
  }

  // For these two, `clock` is latest_timestamp() from before the read.

  void add_absence(const Tree& tree, std::string_view key, uint64_t clock) {
    add_step();
    absences_.push_back({tree, std::string(key), clock});
  }

  void add_range(const Tree& tree, ScanRange range, uint64_t clock) {
    add_step();
    ranges_.push_back({tree, std::move(range), clock});
  }

 private:
  template <class Keys>
  struct Read {
    Tree tree;
    Keys keys;
    uint64_t clock;
  };

  // A transaction takes its timestamp after it has locked its rows. One that is at most `clock`
  // had therefore done so before the read. An insert that is not locked yet commits later.
  static bool is_unchanged(StoredRow* row, uint64_t clock) {
    if (row == nullptr) return true;
    const Observation seen = Observation::of(*row, /*is_committing=*/true);
    if (seen.state != Observation::State::kValid) return seen.state == Observation::State::kInvalid;
    return seen.timestamp <= clock;
  }

  bool is_valid() const {
    for (const auto& [row, word] : rows_) {
      if (!TransactionTid::check_version(Observation::word_of(*row), word)) return false;
    }
    for (const Read<std::string>& read : absences_) {
      if (!is_unchanged(read.tree.find(read.keys), read.clock)) return false;
    }
    return std::all_of(ranges_.begin(), ranges_.end(), [](const Read<ScanRange>& read) {
      bool holds = true;
      read.keys.scan(read.tree, [&](std::string_view, StoredRow* row) {
        return holds = is_unchanged(row, read.clock);
      });
      return holds;
    });
  }

  void add_step() {
    if (!std::exchange(has_step_, true)) step_.add_to_transaction();
  }

  struct {
    const Tree* tree = nullptr;
    std::string key;
    StoredRow* row = nullptr;
  } last_;
  bool has_step_ = false;
  std::vector<std::pair<StoredRow*, uint64_t>> rows_;
  std::vector<Read<std::string>> absences_;
  std::vector<Read<ScanRange>> ranges_;
  const CommitStep step_{[this] { return is_valid(); }};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_READ_SET_H
