// Reads and writes the rows of Mako's tables while its workers are parked. Nothing here is logged.
#ifndef MAKO_RAFT_DATABASE_TABLES_H
#define MAKO_RAFT_DATABASE_TABLES_H

#include <array>
#include <cstdint>
#include <functional>
#include <mako.hh>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "batch.h"
#include "row_lookup.h"
#include "versions.h"

namespace mako_raft::detail {

// These numbers count within a shard. Mako's ids, as in its logs, count across the shards.
constexpr int kFirstTable = 1;
constexpr int kLastTable = mako::NUM_TABLES_PER_SHARD;

inline int table_id_offset() {
  return static_cast<int>(BenchmarkConfig::getInstance().getShardIndex()) * kLastTable;
}

// The numbers for Tables::attach_thread.
constexpr uint32_t kSaveThread = 0;
constexpr uint32_t kUndoThread = 1;
constexpr uint32_t kFirstApplyThread = 2;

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

// Rows are updated in place, and Mako's scans fail on a locked row. The locks here keep replay and
// scans apart, so the transactions that insert, erase and scan never conflict.
class Tables {
 public:
  explicit Tables(abstract_db& database) : database_(database), locks_(kLastTable + 1) {}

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

  // Leaves no tombstone.
  void erase(int table, std::string_view key) {
    abstract_ordered_index& rows = index(table);
    const std::lock_guard<std::mutex> guard(locks_[table].of_key(key));
    if (StoredRow* const stored = RowLookup::find(rows, key)) erase(rows, key, *stored);
  }

  // Gives the row the state that it had at the timestamp `cut`.
  void rewind(int table, std::string_view key, uint64_t cut) {
    abstract_ordered_index& rows = index(table);
    const std::lock_guard<std::mutex> guard(locks_[table].of_key(key));
    StoredRow* const stored = RowLookup::find(rows, key);
    if (stored != nullptr && !rewind_versions(*stored, cut)) erase(rows, key, *stored);
  }

  void read(int table, const std::string& from, RowChunk& chunk) {
    abstract_ordered_index& rows = index(table);
    const std::lock_guard<StripedLock> guard(locks_[table]);
    void* const transaction = begin();
    chunk.fill(rows, from, nullptr);
    database_.abort_txn_local(transaction);
  }

 private:
  class StripedLock {
   public:
    std::mutex& of_key(std::string_view key) {
      return stripes_[std::hash<std::string_view>()(key) % stripes_.size()];
    }
    void lock() {
      for (std::mutex& stripe : stripes_) stripe.lock();
    }
    void unlock() {
      for (std::mutex& stripe : stripes_) stripe.unlock();
    }

   private:
    std::array<std::mutex, 32> stripes_;
  };

  void put(int table, const RowView& row, bool always) {
    abstract_ordered_index& rows = index(table);
    const size_t size = Version::size_of(row.value);
    const std::lock_guard<std::mutex> guard(locks_[table].of_key(row.key));
    if (StoredRow* const stored = RowLookup::find(rows, row.key)) {
      if (!always && row.timestamp <= Version(*stored).timestamp()) return;
      if (size <= static_cast<size_t>(stored->capacity())) {
        clear_versions(*stored);
        const Version version(stored->data(), size);
        version.assign(row.value, row.timestamp);
        return show_version(*stored, version);
      }
      erase(rows, row.key, *stored);
    }
    static thread_local std::string bytes;
    bytes.resize(size);
    Version(bytes.data(), size).assign(row.value, row.timestamp);
    void* const transaction = begin();
    rows.put(transaction, lcdf::Str(row.key.data(), static_cast<int>(row.key.size())), bytes);
    commit(transaction);
  }

  void erase(abstract_ordered_index& rows, std::string_view key, StoredRow& stored) {
    clear_versions(stored);
    void* const transaction = begin();
    rows.remove(transaction, lcdf::Str(key.data(), static_cast<int>(key.size())));
    commit(transaction);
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
  std::vector<StripedLock> locks_;
  str_arena unused_arena_;
};

// Walks a table in key order. The table may change meanwhile; each row is read atomically.
class TableCursor {
 public:
  TableCursor(Tables& tables, int table) : tables_(tables), table_(table) {
    tables_.read(table_, "", chunk_);
  }

  bool at_end() const { return position_ == chunk_.size(); }
  // Valid until advance.
  RowView row() const { return chunk_[position_]; }

  void advance() {
    if (++position_ < chunk_.size() || !chunk_.is_full()) return;
    tables_.read(table_, std::string(chunk_[position_ - 1].key) + '\0', chunk_);
    position_ = 0;
  }

 private:
  // Replay into the table waits while a chunk is read.
  static constexpr size_t kChunkRows = 256;

  Tables& tables_;
  const int table_;
  RowChunk chunk_{kChunkRows};
  size_t position_ = 0;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_TABLES_H
