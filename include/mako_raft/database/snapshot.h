// Saves, loads and hashes Mako's tables.
//
// A snapshot is a SnapshotHeader, and then each table's rows in key order. A row is a RowHeader,
// the key and the value. Numbers are in the machine's byte order, as in Mako's logs. In the wide
// format, the high 32 bits of the timestamp follow each RowHeader that does not end a table.
#ifndef MAKO_RAFT_DATABASE_SNAPSHOT_H
#define MAKO_RAFT_DATABASE_SNAPSHOT_H

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <stdexcept>
#include <string>
#include <string_view>

#include "../digest.h"
#include "tables.h"

namespace mako_raft::detail {

// Version 0.3.0 loads only the narrow format, so a shard keeps it for as long as it can.
constexpr uint32_t kNarrowFormat = 0x4d4b0001;
constexpr uint32_t kWideFormat = 0x4d4b0002;
// A digest covers the snapshot in the shard's format, which all replicas change at the same log.
constexpr uint32_t kDigestVersion = 1;
// A shard of a cluster is wide from its start.
constexpr uint32_t kClusterDigestVersion = 2;

// The replicated state besides the rows.
struct ShardFlags {
  bool is_populated;
  bool is_wide;
};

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
void save_tables(Tables& tables, ShardFlags flags, Writer& writer) {
  const SnapshotHeader snapshot = {flags.is_wide ? kWideFormat : kNarrowFormat, kLastTable,
                                   flags.is_populated};
  writer.write(&snapshot, sizeof snapshot);
  for (int table = kFirstTable; table <= kLastTable; ++table) {
    for (TableCursor cursor(tables, table); !cursor.at_end(); cursor.advance()) {
      const RowView row = cursor.row();
      if (row.value.size() > UINT16_MAX) {
        throw std::runtime_error("a value has more than 65,535 bytes, which Mako cannot replicate");
      }
      const RowHeader header = {static_cast<uint16_t>(row.key.size()),
                                static_cast<uint16_t>(row.value.size()),
                                static_cast<uint32_t>(row.timestamp)};
      const auto high_bits = static_cast<uint32_t>(row.timestamp >> 32U);
      if (high_bits != 0 && !flags.is_wide) {
        throw std::runtime_error("the timestamps have become wide during this save");
      }
      writer.write(&header, sizeof header);
      if (flags.is_wide) writer.write(&high_bits, sizeof high_bits);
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
uint64_t load_table(Tables& tables, int table, bool is_wide, Reader& reader) {
  TableCursor old(tables, table);
  uint64_t newest = 0;
  std::string bytes;
  for (;;) {
    RowHeader header;
    reader.read(&header, sizeof header);
    if (header.key_size == RowHeader::kEndOfTable) break;
    uint32_t high_bits = 0;
    if (is_wide) reader.read(&high_bits, sizeof high_bits);
    bytes.resize(header.key_size + header.value_size);
    reader.read(bytes.data(), bytes.size());
    const std::string_view both = bytes;
    const RowView row = {both.substr(0, header.key_size), both.substr(header.key_size),
                         uint64_t{high_bits} << 32U | header.timestamp};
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

template <class Reader>
ShardFlags read_snapshot_header(Reader& reader) {
  SnapshotHeader header;
  reader.read(&header, sizeof header);
  const bool is_wide = header.format == kWideFormat;
  if ((header.format != kNarrowFormat && !is_wide) || header.tables != kLastTable) {
    throw std::runtime_error("the snapshot was saved by another host or another version of Mako");
  }
  return {header.is_populated != 0, is_wide};
}

// Reads what follows the header. Returns the newest timestamp.
template <class Reader>
uint64_t load_tables(Tables& tables, ShardFlags flags, Reader& reader) {
  uint64_t newest = 0;
  for (int table = kFirstTable; table <= kLastTable; ++table) {
    newest = std::max(newest, load_table(tables, table, flags.is_wide, reader));
  }
  return newest;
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

inline uint64_t hash_tables(Tables& tables, ShardFlags flags) {
  SnapshotHasher hasher;
  save_tables(tables, flags, hasher);
  return hasher.hash();
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SNAPSHOT_H
