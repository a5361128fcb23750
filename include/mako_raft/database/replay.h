// Applies the writes of another replica's batch, and keeps the newest of each row.
#ifndef MAKO_RAFT_DATABASE_REPLAY_H
#define MAKO_RAFT_DATABASE_REPLAY_H

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

#include "batch.h"
#include "rcu.h"
#include "tables.h"
#include "views.h"

namespace mako_raft::detail {

// Most of the time goes to waiting for memory, so it searches for a group of rows at once.
class Replay {
 public:
  Replay(Tables& tables, Views& views) : tables_(tables), views_(views) {}

  // The row's bytes must stay until `finish`.
  void add(int table, const RowView& row) {
    const Tree tree = tables_.tree(table);
    const bool follows = size_ > 0 && are_neighbours(group_[size_ - 1], table, row.key);
    group_[size_++] = {table, row, tables_.erasures(table), follows,
                       follows ? Tree::Search() : tree.begin_search(row.key)};
    if (size_ == group_.size()) apply_group();
  }

  // All rows have been written once it returns.
  void finish() {
    apply_group();
    views_.finish();
  }

 private:
  struct Write {
    int table;
    RowView row;
    uint64_t erasures;
    // The previous write brings its nodes into the cache, so it has no search.
    bool follows_neighbour;
    Tree::Search search;
  };

  // As the lines of an order are.
  static bool are_neighbours(const Write& previous, int table, std::string_view key) {
    const std::string_view other = previous.row.key;
    return previous.table == table && other.size() == key.size() &&
           other.substr(0, key.size() - 1) == key.substr(0, key.size() - 1);
  }

  static void prefetch_row(const Write& write) {
    constexpr size_t kLineBytes = 64;
    constexpr size_t kBytesMax = 512;
    const auto* const row = reinterpret_cast<const char*>(write.search.row());
    const size_t bytes = std::min(sizeof(StoredRow) + Version::size_of(write.row.value), kBytesMax);
    for (size_t at = 0; row != nullptr && at < bytes + kLineBytes; at += kLineBytes) {
      __builtin_prefetch(row + at, /*rw=*/1);
      // GCC removes a function that does nothing but prefetch.
      asm volatile("");
    }
  }

  void search_group() {
    std::array<Write*, kGroupRows> running;
    size_t count = 0;
    for (size_t index = 0; index < size_; ++index) {
      if (!group_[index].search.has_ended()) running[count++] = &group_[index];
    }
    while (count > 0) {
      const size_t round = std::exchange(count, 0);
      for (size_t index = 0; index < round; ++index) {
        Write& write = *running[index];
        write.search.step();
        write.search.has_ended() ? prefetch_row(write) : void(running[count++] = &write);
      }
    }
  }

  void apply_group() {
    search_group();
    bool is_likely_new = false;
    for (size_t index = 0; index < size_; ++index) {
      const Write& write = group_[index];
      if (!write.follows_neighbour) is_likely_new = write.search.row() == nullptr;
      const Tables::Hint hint = {write.search.row(), write.erasures, is_likely_new};
      tables_.put_if_newer(write.table, write.row, hint, [&](const LockedRow& old) {
        is_likely_new = old.stored == nullptr;
        views_.note_write(old, write.row);
      });
    }
    size_ = 0;
  }

  static constexpr size_t kGroupRows = 64;

  Tables& tables_;
  Views::Recorder views_;
  const RcuScope one_for_all_rows_;
  std::array<Write, kGroupRows> group_;
  size_t size_ = 0;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_REPLAY_H
