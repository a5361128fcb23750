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
    if (Write* const last = last_writes_[table]; last != nullptr && last->takes(row.key)) {
      last->rows[last->count++] = row;
      return;
    }
    if (size_ == group_.size()) apply_group();
    Write& write = *(last_writes_[table] = &group_[size_++]);
    write.table = table;
    write.erasures = tables_.erasures(table);
    write.search = tree.begin_search(row.key);
    write.count = 1;
    write.rows[0] = row;
  }

  // All rows have been written once it returns.
  void finish() {
    apply_group();
    views_.finish();
  }

 private:
  // Neighbouring rows. The search for the first also brings the others' nodes into the cache.
  struct Write {
    bool takes(std::string_view key) const {
      return count < rows.size() && Tables::are_neighbours(rows[0].key, key);
    }

    int table;
    uint64_t erasures;
    Tree::Search search;
    size_t count;
    std::array<RowView, Tables::kNeighboursMax> rows;
  };

  static void prefetch_row(const Write& write) {
    constexpr size_t kLineBytes = 64;
    constexpr size_t kBytesMax = 512;
    const auto* const row = reinterpret_cast<const char*>(write.search.row());
    const size_t bytes =
        std::min(sizeof(StoredRow) + Version::size_of(write.rows[0].value), kBytesMax);
    for (size_t at = 0; row != nullptr && at < bytes + kLineBytes; at += kLineBytes) {
      __builtin_prefetch(row + at, /*rw=*/1);
      // GCC removes a function that does nothing but prefetch.
      asm volatile("");
    }
  }

  void search_group() {
    std::array<Write*, kGroupWrites> running;
    size_t count = 0;
    for (; count < size_; ++count) running[count] = &group_[count];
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
    const auto note = [this](const LockedRow& old, const RowView& row) {
      views_.note_write(old, row);
    };
    for (size_t index = 0; index < size_; ++index) {
      const Write& write = group_[index];
      const Tables::Hint hint = {write.search.row(), write.erasures};
      tables_.put_if_newer(write.table, write.rows.data(), write.count, hint, note);
      last_writes_[write.table] = nullptr;
    }
    size_ = 0;
  }

  static constexpr size_t kGroupWrites = 64;

  Tables& tables_;
  Views::Recorder views_;
  const RcuScope one_for_all_rows_;
  std::array<Write, kGroupWrites> group_;
  size_t size_ = 0;
  // By table, because a transaction may alternate between tables.
  std::array<Write*, kLastTable + 1> last_writes_{};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_REPLAY_H
