// Reads and writes the rows of Mako's tables while its workers are parked. Nothing here is logged.
#ifndef MAKO_RAFT_DATABASE_TABLES_H
#define MAKO_RAFT_DATABASE_TABLES_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <mako.hh>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "batch.h"
#include "row_lookup.h"
#include "thread_pool.h"
#include "versions.h"

namespace mako_raft::detail {

// These numbers count within a shard. Mako's ids, as in its logs, count across the shards.
constexpr int kFirstTable = 1;
constexpr int kLastTable = mako::NUM_TABLES_PER_SHARD;

inline int table_id_offset() {
  return static_cast<int>(BenchmarkConfig::getInstance().getShardIndex()) * kLastTable;
}

// More would wait for the one thread at a time that lists keys or uses the snapshot.
constexpr uint32_t kPoolSizeMax = 8;

// The numbers for Tables::attach_thread.
constexpr uint32_t kSaveThread = 0;
constexpr uint32_t kUndoThread = 1;
constexpr uint32_t kFirstPoolThread = 2;
constexpr uint32_t kFirstApplyThread = kFirstPoolThread + kPoolSizeMax - 1;

// `stored` is a copy of the row's newest version.
inline RowView parse_row(std::string_view key, std::string_view stored) {
  const Version version(const_cast<char*>(stored.data()), stored.size());
  return {key, version.value(), version.timestamp()};
}

// Masstree adds each new thread to a list without a lock.
inline std::mutex thread_init_mutex;

// Up to `capacity` consecutive rows of a table, tombstones included.
class RowChunk : private abstract_ordered_index::scan_callback {
 public:
  explicit RowChunk(size_t capacity) : keys_(capacity), values_(capacity) {}

  // Call it inside a transaction.
  void fill(abstract_ordered_index& table, const std::string& from, const std::string* before) {
    size_ = 0;
    const ShowTombstones shown;
    table.shard_scan(from, before, *this);
  }

  size_t size() const { return size_; }
  bool is_full() const { return size_ == keys_.size(); }
  RowView operator[](size_t index) const { return parse_row(keys_[index], values_[index]); }

 private:
  struct ShowTombstones {
    const bool were_hidden = TThread::is_multiversion();
    ShowTombstones() { TThread::disable_multiversion(); }
    ~ShowTombstones() {
      if (were_hidden) TThread::enable_multiverison();
    }
  };

  bool invoke(const char* key, size_t key_size, const std::string& value) override {
    keys_[size_].assign(key, key_size);
    values_[size_++] = value;
    return !is_full();
  }

  std::vector<std::string> keys_;
  std::vector<std::string> values_;
  size_t size_ = 0;
};

// The keys of a table from `from` on, and up to but not including `before`.
struct KeyRange {
  int table = kFirstTable;
  std::string from;
  std::optional<std::string> before;
};

// The lowest key that is greater than `key`.
inline std::string key_after(std::string_view key) { return std::string(key) + '\0'; }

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

// Rows are updated in place. The locks here keep the readers and writers of a row apart, so the
// transactions that insert and erase never conflict.
class Tables {
 public:
  // `threads` save, load and hash the tables together.
  explicit Tables(abstract_db& database, uint32_t threads = 1)
      : database_(database),
        erasures_(kLastTable + 1),
        pool_(std::clamp(threads, 1U, kPoolSizeMax),
              [](uint32_t index) { attach_thread(kFirstPoolThread + index); }) {}

  ThreadPool& pool() { return pool_; }

  // Every thread calls this before its first access. Running threads need different numbers.
  static void attach_thread(uint32_t number) {
    static thread_local bool is_attached = false;
    if (is_attached) return;
    is_attached = true;
    const std::lock_guard<std::mutex> guard(thread_init_mutex);
    // Mako gives its own threads the lowest ids.
    TThread::set_id(MAX_THREADS - 1 - static_cast<int>(number));
    TThread::disable_multiversion();
    mbta_ordered_index::mbta_type::thread_init();
  }

  void put_if_newer(int table, const RowView& row) { put(table, row, /*always=*/false); }
  void overwrite(int table, const RowView& row) { put(table, row, /*always=*/true); }

  // For a row that is absent, and that no other thread uses.
  void insert(int table, const RowView& row) {
    static thread_local std::string bytes;
    bytes.resize(Version::size_of(row.value));
    Version(bytes.data(), bytes.size()).assign(row.value, row.timestamp);
    abstract_ordered_index& rows = index(table);
    void* const transaction = begin();
    rows.put(transaction, lcdf::Str(row.key.data(), static_cast<int>(row.key.size())), bytes);
    commit(transaction);
  }

  // Leaves no tombstone.
  void erase(int table, std::string_view key) {
    abstract_ordered_index& rows = index(table);
    const std::lock_guard<std::mutex> guard(lock_of(table, key));
    if (StoredRow* const stored = RowLookup::find(rows, key)) erase(table, key, *stored);
  }

  // Gives the row the state that it had at the timestamp `cut`.
  void rewind(int table, std::string_view key, uint64_t cut) {
    abstract_ordered_index& rows = index(table);
    const std::lock_guard<std::mutex> guard(lock_of(table, key));
    StoredRow* const stored = RowLookup::find(rows, key);
    if (stored != nullptr && !rewind_versions(*stored, cut)) erase(table, key, *stored);
  }

  // Replaces `keys` with up to `limit` keys, including those of tombstones, and removes them from
  // `range`. Returns whether it may have more. A row that is being replayed may be missed.
  bool take_keys(KeyRange& range, size_t limit, KeyList& keys) {
    abstract_ordered_index& rows = index(range.table);
    keys.table_ = range.table;
    keys.erasures_ = erasures_[range.table];
    keys.bytes_.clear();
    keys.rows_.clear();
    RowLookup::for_each_key(rows, range.from, [&](std::string_view key, StoredRow* stored) {
      if (range.before && key >= *range.before) return false;
      keys.bytes_ += key;
      keys.rows_.push_back({keys.bytes_.size(), stored});
      return keys.size() < limit;
    });
    if (keys.size() < limit) return false;
    range.from = key_after(keys[limit - 1]);
    return true;
  }

  // Calls `use` with the newest version of one of those rows, which stays locked meanwhile. Returns
  // false if it is gone.
  template <class Use>
  bool read(const KeyList& keys, size_t position, const Use& use) {
    constexpr size_t kPrefetchDistance = 8;
    __builtin_prefetch(keys.rows_[std::min(position + kPrefetchDistance, keys.size() - 1)].stored);
    const std::string_view key = keys[position];
    const std::lock_guard<std::mutex> guard(lock_of(keys.table_, key));
    StoredRow* const stored = erasures_[keys.table_] == keys.erasures_
                                  ? keys.rows_[position].stored
                                  : RowLookup::find(index(keys.table_), key);
    if (stored == nullptr) return false;
    const Version newest(*stored);
    use(RowView{key, newest.value(), newest.timestamp()});
    return true;
  }

 private:
  // Neighbours share a lock, so that a thread which walks a table keeps that lock in its cache.
  std::mutex& lock_of(int table, std::string_view key) {
    const size_t hash = std::hash<std::string_view>()(key.substr(0, key.size() - 1));
    return stripes_[(hash + table) % stripes_.size()].mutex;
  }

  void put(int table, const RowView& row, bool always) {
    abstract_ordered_index& rows = index(table);
    const size_t size = Version::size_of(row.value);
    const std::lock_guard<std::mutex> guard(lock_of(table, row.key));
    if (StoredRow* const stored = RowLookup::find(rows, row.key)) {
      if (!always && row.timestamp <= Version(*stored).timestamp()) return;
      if (size <= static_cast<size_t>(stored->capacity())) {
        clear_versions(*stored);
        const Version version(stored->data(), size);
        version.assign(row.value, row.timestamp);
        return show_version(*stored, version);
      }
      erase(table, row.key, *stored);
    }
    insert(table, row);
  }

  void erase(int table, std::string_view key, StoredRow& stored) {
    clear_versions(stored);
    void* const transaction = begin();
    index(table).remove(transaction, lcdf::Str(key.data(), static_cast<int>(key.size())));
    commit(transaction);
    // Last, and under the row's lock: a scan that sees the new count cannot find the row.
    ++erasures_[table];
  }

  abstract_ordered_index& index(int table) {
    if (table < kFirstTable || table > kLastTable) {
      throw std::runtime_error("table " + std::to_string(table) + " is not in this shard");
    }
    return *database_.get_index_by_table_id(table + id_offset_);
  }

  void commit(void* transaction) {
    // Mako raises its counter by the difference from this one, in 32 bits. From 0, that can be
    // positive.
    TThread::txn->tid_unique_ = next_counter();
    database_.commit_txn_no_paxos(transaction);
  }

  void* begin() { return database_.new_txn(0, unused_arena_, nullptr); }

  abstract_db& database_;
  const int id_offset_ = table_id_offset();
  struct alignas(64) Stripe {
    std::mutex mutex;
  };
  std::vector<Stripe> stripes_{1024};
  std::vector<std::atomic<uint64_t>> erasures_;
  str_arena unused_arena_;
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
    };
    do {
      if (next_ == keys_.size() && has_more_) {
        has_more_ = tables_.take_keys(range_, kKeysAtOnce, keys_);
        next_ = 0;
      }
      is_at_end_ = next_ == keys_.size();
    } while (!is_at_end_ && !tables_.read(keys_, next_++, copy));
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
