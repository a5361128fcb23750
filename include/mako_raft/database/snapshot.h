// Saves and hashes Mako's tables, on several threads.
#ifndef MAKO_RAFT_DATABASE_SNAPSHOT_H
#define MAKO_RAFT_DATABASE_SNAPSHOT_H

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "../digest.h"
#include "snapshot_format.h"
#include "tables.h"

namespace mako_raft::detail {

// The number of rows for the next block of a table, such that a block has about 256 KiB.
inline size_t next_block_rows(size_t rows, size_t bytes) {
  constexpr size_t kBlockBytes = size_t{256} << 10;
  constexpr size_t kRowsMax = 1024;
  return std::clamp<size_t>(rows * kBlockBytes / std::max<size_t>(bytes, 1), 1,
                            std::max<size_t>(std::min(2 * rows, kRowsMax), 1));
}

// Calls `use` with the encoded rows of one block after another, in order but on any thread, and
// with whether that block ends its table. Listing keys is cheap, so one thread at a time does that.
// `check` runs regularly on the calling thread.
template <class Use, class Check>
void scan_tables(Tables& tables, bool is_wide, const Use& use, const Check& check) {
  constexpr size_t kFirstBlockRows = 16;
  const auto poll = [&check, caller = std::this_thread::get_id()] {
    if (std::this_thread::get_id() == caller) check();
  };
  std::mutex mutex;
  KeyRange rest;
  uint64_t blocks = 0;
  tables.pool().run([&] {
    KeyList keys;
    size_t last_size = 0;
    int last_table = -1;
    while (!tables.pool().has_failed()) {
      poll();
      std::unique_lock<std::mutex> lock(mutex);
      if (rest.table > kLastTable) return;
      const bool is_same_table = std::exchange(last_table, rest.table) == rest.table;
      const size_t limit =
          is_same_table ? next_block_rows(keys.size(), last_size) : kFirstBlockRows;
      const bool ends_table = !tables.take_keys(rest, limit, keys);
      if (ends_table) rest = {rest.table + 1, {}, {}};
      const uint64_t number = blocks++;
      lock.unlock();

      std::string bytes;
      bytes.reserve(last_size);
      tables.read(keys, 0, [&](const RowView& row) {
        append_row(bytes, row, is_wide);
        return true;
      });
      last_size = bytes.size();
      // One thread may run the steps of all others for a long time.
      tables.pool().in_order(number, [&use, &poll, rows = std::move(bytes), ends_table] {
        poll();
        use(rows, ends_table);
      });
    }
  });
}

template <class Writer>
void save_tables(Tables& tables, const ShardFlags& flags, Writer& writer) {
  const std::string header = snapshot_header(flags);
  writer.write(header.data(), header.size());
  const auto write = [&](std::string_view rows, bool ends_table) {
    writer.write(rows.data(), rows.size());
    if (ends_table) writer.write(&kEndOfTable, sizeof kEndOfTable);
  };
  scan_tables(tables, flags.has_wide_rows(), write, [] {});
}

// Hashes the fields of a snapshot, each padded to whole words. std::hash may differ between builds.
class SnapshotHasher {
 public:
  void add(const void* data, size_t size) {
    const auto* bytes = static_cast<const char*>(data);
    for (; size >= sizeof(uint64_t); size -= sizeof(uint64_t), bytes += sizeof(uint64_t)) {
      mix(bytes, sizeof(uint64_t));
    }
    if (size > 0) mix(bytes, size);
  }

  void add_rows(std::string_view rows, const ShardFlags& flags) {
    const bool is_wide = flags.has_wide_rows();
    while (!rows.empty()) {
      const char* const head = rows.data();
      const RowView row = take_row(rows, is_wide);
      if (flags.names && row.value == kTombstone) continue;
      add(head, sizeof(RowHeader));
      if (is_wide) add(head + sizeof(RowHeader), sizeof(uint32_t));
      add(row.key.data(), row.key.size());
      add(row.value.data(), row.value.size());
    }
  }

  uint64_t hash() const { return hash_; }

 private:
  void mix(const char* bytes, size_t size) {
    uint64_t word = 0;
    std::memcpy(&word, bytes, size);
    hash_ = (hash_ ^ word) * 0x9e3779b97f4a7c15;
    hash_ ^= hash_ >> 29;
  }

  uint64_t hash_ = 1;
};

inline uint64_t hash_tables(Tables& tables, const ShardFlags& flags) {
  SnapshotHasher hasher;
  const std::string header = snapshot_header(flags);
  hasher.add(header.data(), header.size());
  const auto add = [&](std::string_view rows, bool ends_table) {
    hasher.add_rows(rows, flags);
    if (ends_table) hasher.add(&kEndOfTable, sizeof kEndOfTable);
  };
  scan_tables(tables, flags.has_wide_rows(), add, [] {
    if (digest_is_cancelled()) throw std::runtime_error("the check was cancelled");
  });
  return hasher.hash();
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SNAPSHOT_H
