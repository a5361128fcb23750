// Reads and writes the rows of Mako's tables outside transactions. Nothing here is logged.
#ifndef MAKO_RAFT_DATABASE_TABLES_H
#define MAKO_RAFT_DATABASE_TABLES_H

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <mako.hh>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "batch.h"
#include "rcu.h"
#include "retired_versions.h"
#include "schema.h"
#include "thread_pool.h"
#include "tree.h"
#include "versions.h"

namespace mako_raft::detail {

inline int table_id_offset() {
  return static_cast<int>(BenchmarkConfig::getInstance().getShardIndex()) * kLastTable;
}

// More would wait for the one thread at a time that lists keys or uses the snapshot.
constexpr uint32_t kPoolSizeMax = 8;

// The keys of a table from `from` on, and up to but not including `before`.
struct KeyRange {
  int table = kFirstTable;
  std::string from;
  std::optional<std::string> before;

  // Removes `key`, and the keys that a scan visits before it.
  void skip_through(std::string_view key, Direction direction) {
    if (direction == Direction::kAscending) {
      from = key_after(key);
    } else {
      before = key;
    }
  }
};

// Consecutive keys of a table, from Tables::take_keys.
class KeyList {
 public:
  size_t size() const { return rows_.size(); }

  std::string_view operator[](size_t index) const {
    const size_t start = index == 0 ? 0 : rows_[index - 1].key_end;
    return {&bytes_[start], rows_[index].key_end - start};
  }

 private:
  friend class Tables;

  struct Row {
    size_t key_end;
    // It saves a second search, as long as the table has had no further erasure.
    StoredRow* stored;
  };

  int table_ = 0;
  uint64_t erasures_ = 0;
  std::string bytes_;
  std::vector<Row> rows_;
};

// The rows share this many locks.
constexpr size_t kStripes = 1'024;

// A row whose lock this thread holds.
struct LockedRow {
  size_t stripe;
  int table;
  std::string_view key;
  // Null if it is absent.
  StoredRow* stored;
};

// Rows are updated in place, and the locks here keep the readers and writers of a row apart.
// Workers do not take them, so whatever runs beside workers must use an Observation.
class Tables {
 public:
  // `threads` save, load and hash the tables together.
  explicit Tables(abstract_db& database, uint32_t threads = 1)
      : database_(database),
        erasures_(kLastTable + 1),
        pool_(std::clamp(threads, 1U, kPoolSizeMax)) {}

  ThreadPool& pool() { return pool_; }

  // Calls `use` with a LockedRow.
  template <class Use>
  auto with_row(int table, std::string_view key, const Use& use) -> decltype(use(LockedRow())) {
    const Tree rows = tree(table);
    const RcuScope reading;
    const size_t stripe = stripe_of(table, key);
    const std::lock_guard<std::mutex> guard(stripes_[stripe].mutex);
    return use(LockedRow{stripe, table, key, rows.find(key)});
  }

  // The same for the keys from take_keys, from `position` on, until `use` returns false. Returns
  // the position of that key, or the end. Beside workers, both calls need one RcuScope around them.
  template <class Use>
  size_t with_rows(const KeyList& keys, size_t position, const Use& use) {
    constexpr size_t kPrefetchDistance = 8;
    const size_t end = keys.size();
    while (position < end) {
      const std::string_view first = keys[position];
      const size_t stripe = stripe_of(keys.table_, first);
      const std::lock_guard<std::mutex> guard(stripes_[stripe].mutex);
      do {
        __builtin_prefetch(keys.rows_[std::min(position + kPrefetchDistance, end - 1)].stored);
        const std::string_view key = keys[position];
        const Hint hint = {keys.rows_[position].stored, keys.erasures_};
        if (!use(LockedRow{stripe, keys.table_, key, find(keys.table_, key, hint)}))
          return position;
      } while (++position < end && are_neighbours(first, keys[position]));
    }
    return position;
  }

  // The result of an earlier search. It still holds if the table has had no further erasure.
  struct Hint {
    // Null proves nothing.
    StoredRow* stored = nullptr;
    uint64_t erasures = 0;
  };

  // They differ only in their last byte, as the lines of an order do, and share a lock.
  static bool are_neighbours(std::string_view key, std::string_view other) {
    return stem_of(key) == stem_of(other);
  }

  static constexpr size_t kNeighboursMax = 16;

  // For replay, which keeps the newest write. It takes up to kNeighboursMax neighbours, and a hint
  // for the first. Calls `note` with the LockedRow as it was before each write, and that write. It
  // needs an RcuScope.
  template <class Note>
  void put_if_newer(int table, const RowView* rows, size_t count, Hint hint, const Note& note) {
    const size_t stripe = stripe_of(table, rows[0].key);
    const std::lock_guard<std::mutex> guard(stripes_[stripe].mutex);
    const size_t inserted = hint.stored == nullptr ? insert_while_absent(table, rows, count) : 0;
    for (size_t index = 0; index < count; ++index) {
      const RowView& row = rows[index];
      const bool is_new = index < inserted;
      const LockedRow old = {stripe, table, row.key,
                             is_new ? nullptr : find(table, row.key, std::exchange(hint, {}))};
      note(old, row);
      if (is_new) continue;
      if (old.stored == nullptr || row.timestamp > Version(*old.stored).timestamp()) put(old, row);
    }
  }

  // Counts the rows that have left the table, except those of aborted inserts.
  uint64_t erasures(int table) const { return erasures_[table]; }

  Tree tree(int table) {
    if (table < kFirstTable || table > kLastTable) {
      throw std::runtime_error("table " + std::to_string(table) + " is not in this shard");
    }
    return Tree(*database_.get_index_by_table_id(table + id_offset_));
  }

  void overwrite(int table, const RowView& row) {
    with_row(table, row.key, [&](const LockedRow& old) { put(old, row); });
  }

  // For a row that is absent, and that no other thread uses.
  void insert(int table, const RowView& row) {
    insert_all(table, std::array{KeyedRow{row.key, make_row(row.value, row.timestamp)}});
  }

  // The same for an array or a vector of KeyedRow. The table then owns the rows.
  template <class Rows>
  void insert_all(int table, const Rows& rows) {
    const RcuScope reading;
    const KeyedRow* const end = rows.data() + rows.size();
    if (tree(table).insert_all(rows.data(), end) != end) {
      throw std::runtime_error("a key of table " + std::to_string(table) + " is inserted twice");
    }
  }

  // Leaves no tombstone.
  void erase(int table, std::string_view key) {
    with_row(table, key, [&](const LockedRow& row) {
      if (row.stored == nullptr) return;
      free_newest_version(*row.stored);
      unlink(table, key);
    });
  }

  // Gives the row the state that it had at the timestamp `cut`.
  void rewind(int table, std::string_view key, uint64_t cut) {
    with_row(table, key, [&](const LockedRow& row) {
      if (row.stored == nullptr || rewind_versions(*row.stored, cut)) return;
      free_newest_version(*row.stored);
      unlink(table, key);
    });
  }

  // The timestamp at which the row was deleted, or 0 if it is locked and may be deleted.
  std::optional<uint64_t> find_deletion(int table, std::string_view key) {
    return with_row(table, key, [](const LockedRow& row) -> std::optional<uint64_t> {
      if (row.stored == nullptr) return std::nullopt;
      const Observation seen = Observation::of(*row.stored);
      if (seen.state == Observation::State::kLocked) return 0;
      if (seen.state == Observation::State::kInvalid || seen.is_live()) return std::nullopt;
      return seen.timestamp;
    });
  }

  // Erases the row if it was deleted at or below `floor`. Returns false if a worker has locked it.
  bool purge(int table, std::string_view key, uint64_t floor, RetiredVersions& retired) {
    return with_row(table, key, [&](const LockedRow& row) {
      StoredRow* const stored = row.stored;
      if (stored == nullptr) return true;
      const Observation seen = Observation::of(*stored);
      if (seen.state != Observation::State::kValid)
        return seen.state != Observation::State::kLocked;
      if (seen.is_live() || seen.timestamp > floor) return true;
      if (!seen.invalidate(*stored)) return false;
      const Version deletion(*stored);
      if (deletion.bytes() != Version::own_buffer(*stored)) retired.add(deletion, 0);
      unlink(table, key);
      return true;
    });
  }

  // Replaces `keys` with up to `limit` keys, including those of tombstones, and removes them from
  // `range`. Returns whether it may have more. A row that is being replayed may be missed.
  bool take_keys(KeyRange& range, size_t limit, KeyList& keys,
                 Direction direction = Direction::kAscending) {
    const Tree rows = tree(range.table);
    const RcuScope reading;
    keys.table_ = range.table;
    keys.erasures_ = erasures_[range.table];
    keys.bytes_.clear();
    keys.rows_.clear();
    const bool ascends = direction == Direction::kAscending;
    const std::string first =
        ascends ? range.from : (range.before ? key_before(*range.before) : highest_key());
    rows.scan(first, direction, [&](std::string_view key, StoredRow* stored) {
      if ((range.before && key >= *range.before) || (!ascends && key < range.from)) return false;
      keys.bytes_ += key;
      keys.rows_.push_back({keys.bytes_.size(), stored});
      return keys.size() < limit;
    });
    if (keys.size() < limit) return false;
    range.skip_through(keys[limit - 1], direction);
    return true;
  }

  // As with_rows, but `use` gets the newest version of each row that still exists.
  template <class Use>
  size_t read(const KeyList& keys, size_t position, const Use& use) {
    return with_rows(keys, position, [&](const LockedRow& row) {
      if (row.stored == nullptr) return true;
      const Version newest(*row.stored);
      return use(RowView{row.key, newest.value(), newest.timestamp()});
    });
  }

 private:
  static std::string_view stem_of(std::string_view key) { return key.substr(0, key.size() - 1); }

  // Neighbours share a lock, so that a thread which walks a table keeps that lock in its cache.
  static size_t stripe_of(int table, std::string_view key) {
    constexpr uint64_t kMultiplier = 0x9e3779b97f4a7c15;
    uint64_t hash = table;
    const size_t size = stem_of(key).size();
    size_t at = 0;
    for (uint64_t word = 0; at + sizeof word <= size; at += sizeof word) {
      std::memcpy(&word, key.data() + at, sizeof word);
      hash = (hash ^ word ^ hash >> 32U) * kMultiplier;
    }
    for (; at < size; ++at) hash = hash << 8U ^ hash >> 56U ^ static_cast<unsigned char>(key[at]);
    return ((hash ^ hash >> 32U) * kMultiplier >> 32U) % kStripes;
  }

  // These three need the lock of their rows.

  StoredRow* find(int table, std::string_view key, const Hint& hint) {
    if (hint.stored != nullptr && erasures_[table] == hint.erasures) return hint.stored;
    const RcuScope reading;
    return tree(table).find(key);
  }

  // Returns the number of rows that it has inserted.
  size_t insert_while_absent(int table, const RowView* rows, size_t count) {
    std::array<KeyedRow, kNeighboursMax> created;
    for (size_t index = 0; index < count; ++index) {
      created[index] = {rows[index].key, make_row(rows[index].value, rows[index].timestamp)};
    }
    const size_t inserted =
        tree(table).insert_all(created.data(), created.data() + count) - created.data();
    for (size_t index = inserted; index < count; ++index) std::free(created[index].row);
    return inserted;
  }

  void put(const LockedRow& old, const RowView& row) {
    if (old.stored == nullptr) return insert(old.table, row);
    assign_row(*old.stored, row.value, row.timestamp);
  }

  void unlink(int table, std::string_view key) {
    tree(table).erase(key);
    // Last, and under the row's lock: a scan that sees the new count cannot find the row.
    ++erasures_[table];
  }

  abstract_db& database_;
  const int id_offset_ = table_id_offset();
  struct alignas(64) Stripe {
    std::mutex mutex;
  };
  std::vector<Stripe> stripes_{kStripes};
  std::vector<std::atomic<uint64_t>> erasures_;
  ThreadPool pool_;
};

// Walks rows in key order. The table may change meanwhile; each row is read atomically.
class TableCursor {
 public:
  TableCursor(Tables& tables, KeyRange range) : tables_(tables), range_(std::move(range)) {
    advance();
  }
  TableCursor(Tables& tables, int table) : TableCursor(tables, KeyRange{table, {}, {}}) {}

  bool at_end() const { return is_at_end_; }
  // Valid until advance.
  RowView row() const { return {keys_[next_ - 1], value_, timestamp_}; }

  void advance() {
    const auto copy = [this](const RowView& found) {
      value_ = found.value;
      timestamp_ = found.timestamp;
      return false;
    };
    for (next_ = tables_.read(keys_, next_, copy); next_ == keys_.size() && has_more_;) {
      has_more_ = tables_.take_keys(range_, kKeysAtOnce, keys_);
      next_ = tables_.read(keys_, 0, copy);
    }
    is_at_end_ = next_ == keys_.size();
    if (!is_at_end_) ++next_;
  }

 private:
  static constexpr size_t kKeysAtOnce = 256;

  Tables& tables_;
  KeyRange range_;
  KeyList keys_;
  size_t next_ = 0;
  bool has_more_ = true;
  bool is_at_end_ = false;
  std::string value_;
  uint64_t timestamp_ = 0;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_TABLES_H
