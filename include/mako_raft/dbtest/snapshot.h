// Saves, loads and hashes Mako's tables.
//
// A snapshot is a SnapshotHeader, and then each table's rows in key order. A row is a RowHeader,
// the key and the value. Numbers are in the machine's byte order, as in Mako's logs.
#ifndef MAKO_RAFT_DBTEST_SNAPSHOT_H
#define MAKO_RAFT_DBTEST_SNAPSHOT_H

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <stdexcept>
#include <string>
#include <string_view>

#include "../digest.h"
#include "tables.h"

namespace mako_raft::dbtest {

constexpr uint32_t kSnapshotFormat = 0x4d4b0001;
constexpr uint32_t kDigestVersion = 1;

struct SnapshotHeader {
  uint32_t format;
  uint16_t tables;
  uint16_t is_populated;
};

struct RowHeader {
  // Masstree's keys are far shorter.
  static constexpr uint16_t kEndOfTable = UINT16_MAX;

  uint16_t key_size;
  uint16_t value_size;
  uint32_t timestamp;
};

template <class Writer>
void save_tables(Tables& tables, bool is_populated, Writer& writer) {
  const SnapshotHeader snapshot = {kSnapshotFormat, kLastTable, is_populated};
  writer.write(&snapshot, sizeof snapshot);
  for (int table = kFirstTable; table <= kLastTable; ++table) {
    for (TableCursor cursor(tables, table); !cursor.at_end(); cursor.advance()) {
      const RowView row = cursor.row();
      const RowHeader header = {static_cast<uint16_t>(row.key.size()),
                                static_cast<uint16_t>(row.value.size()), row.timestamp};
      writer.write(&header, sizeof header);
      writer.write(row.key.data(), row.key.size());
      writer.write(row.value.data(), row.value.size());
    }
    const RowHeader end = {RowHeader::kEndOfTable, 0, 0};
    writer.write(&end, sizeof end);
  }
}

// Changes only the rows that differ, which on a former leader are few. Emptying the table first
// would double its memory, because Mako is slow to free erased rows. Returns the newest timestamp.
template <class Reader>
uint32_t load_table(Tables& tables, int table, Reader& reader) {
  TableCursor old(tables, table);
  uint32_t newest = 0;
  std::string bytes;
  for (;;) {
    RowHeader header;
    reader.read(&header, sizeof header);
    if (header.key_size == RowHeader::kEndOfTable) break;
    bytes.resize(header.key_size + header.value_size);
    reader.read(bytes.data(), bytes.size());
    const std::string_view both = bytes;
    const RowView row = {both.substr(0, header.key_size), both.substr(header.key_size),
                         header.timestamp};
    newest = std::max(newest, row.timestamp);

    for (; !old.at_end() && old.row().key < row.key; old.advance()) {
      tables.erase(table, old.row().key);
    }
    const bool exists = !old.at_end() && old.row().key == row.key;
    if (!exists || old.row().timestamp != row.timestamp || old.row().value != row.value) {
      tables.overwrite(table, row);
    }
    if (exists) old.advance();
  }
  for (; !old.at_end(); old.advance()) tables.erase(table, old.row().key);
  return newest;
}

struct LoadedSnapshot {
  bool is_populated;
  uint32_t newest_timestamp;
};

template <class Reader>
LoadedSnapshot load_tables(Tables& tables, Reader& reader) {
  SnapshotHeader header;
  reader.read(&header, sizeof header);
  if (header.format != kSnapshotFormat || header.tables != kLastTable) {
    throw std::runtime_error("the snapshot was saved by another host or another version of Mako");
  }
  uint32_t newest = 0;
  for (int table = kFirstTable; table <= kLastTable; ++table) {
    newest = std::max(newest, load_table(tables, table, reader));
  }
  return {header.is_populated != 0, newest};
}

// A Writer that hashes a snapshot instead of storing it. std::hash may differ between builds.
class SnapshotHasher {
 public:
  void write(const void* data, size_t size) {
    if (++writes_ % 8192 == 0 && digest_is_cancelled()) {
      throw std::runtime_error("the check was cancelled");
    }
    for (size_t offset = 0; offset < size; offset += sizeof(uint64_t)) {
      uint64_t word = 0;
      std::memcpy(&word, static_cast<const char*>(data) + offset,
                  std::min(sizeof word, size - offset));
      hash_ = (hash_ ^ word) * 0x9e3779b97f4a7c15;
      hash_ ^= hash_ >> 29;
    }
  }

  uint64_t hash() const { return hash_; }

 private:
  uint64_t hash_ = 1;
  uint64_t writes_ = 0;
};

inline uint64_t hash_tables(Tables& tables, bool is_populated) {
  SnapshotHasher hasher;
  save_tables(tables, is_populated, hasher);
  return hasher.hash();
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_SNAPSHOT_H
