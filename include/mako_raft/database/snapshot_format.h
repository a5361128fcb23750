// The bytes of a snapshot of Mako's tables.
//
// A snapshot is a SnapshotHeader, and then each table's rows in key order. A row is a RowHeader,
// the key and the value. Numbers are in the machine's byte order, as in Mako's logs. In the wide
// format, the high 32 bits of the timestamp follow each RowHeader that does not end a table. The
// named format has wide rows, and the names of the tables after its header.
#ifndef MAKO_RAFT_DATABASE_SNAPSHOT_FORMAT_H
#define MAKO_RAFT_DATABASE_SNAPSHOT_FORMAT_H

#include <cstdint>
#include <cstring>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

#include "schema.h"
#include "tables.h"

namespace mako_raft::detail {

// A shard keeps the narrow format for as long as it can, because its digests depend on it.
constexpr uint32_t kNarrowFormat = 0x4d4b0001;
constexpr uint32_t kWideFormat = 0x4d4b0002;
// From the shard's first TableMarker on.
constexpr uint32_t kNamedFormat = 0x4d4b0003;
// What this header declares to the library: it can read that format and the marker.
constexpr uint32_t kHostFormat = 1;
// A digest covers the snapshot in the shard's format, which all replicas change at the same log.
constexpr uint32_t kDigestVersion = 1;
// A shard of a cluster is wide from its start.
constexpr uint32_t kClusterDigestVersion = 2;
// In the named format it leaves out deleted rows, which each replica purges in its own time.
constexpr uint32_t kNamedDigestVersion = 3;

// The replicated state besides the rows.
struct ShardFlags {
  bool is_populated;
  bool is_wide;
  std::optional<TableNames> names = std::nullopt;

  bool has_wide_rows() const { return is_wide || names; }
};

struct SnapshotHeader {
  static constexpr uint16_t kPopulated = 1;
  // Only in the named format.
  static constexpr uint16_t kWide = 2;

  uint32_t format;
  uint16_t tables;
  uint16_t flags;
};

struct RowHeader {
  // Masstree's keys are far shorter.
  static constexpr uint16_t kEndOfTable = UINT16_MAX;

  uint16_t key_size;
  uint16_t value_size;
  uint32_t timestamp;
};

inline size_t row_head_size(bool is_wide) {
  return sizeof(RowHeader) + (is_wide ? sizeof(uint32_t) : 0);
}

inline RowHeader row_header_of(std::string_view bytes) {
  RowHeader header;
  std::memcpy(&header, bytes.data(), sizeof header);
  return header;
}

inline void append_row(std::string& bytes, const RowView& row, bool is_wide) {
  if (row.value.size() > UINT16_MAX) {
    throw std::runtime_error("a value has more than 65,535 bytes, which Mako cannot replicate");
  }
  const struct {
    RowHeader header;
    uint32_t high_bits;
  } head = {{static_cast<uint16_t>(row.key.size()), static_cast<uint16_t>(row.value.size()),
             static_cast<uint32_t>(row.timestamp)},
            static_cast<uint32_t>(row.timestamp >> 32U)};
  if (head.high_bits != 0 && !is_wide) {
    throw std::runtime_error("the timestamps have become wide during this save");
  }
  bytes.append(reinterpret_cast<const char*>(&head), row_head_size(is_wide));
  bytes.append(row.key).append(row.value);
}

// Removes the first row from `bytes`, which must hold all of it.
inline RowView take_row(std::string_view& bytes, bool is_wide) {
  const RowHeader header = row_header_of(bytes);
  uint32_t high_bits = 0;
  if (is_wide) std::memcpy(&high_bits, bytes.data() + sizeof header, sizeof high_bits);
  bytes.remove_prefix(row_head_size(is_wide));
  const RowView row = {bytes.substr(0, header.key_size),
                       bytes.substr(header.key_size, header.value_size),
                       uint64_t{high_bits} << 32U | header.timestamp};
  bytes.remove_prefix(header.key_size + header.value_size);
  return row;
}

constexpr RowHeader kEndOfTable = {RowHeader::kEndOfTable, 0, 0};

// Everything before the first row.
inline std::string snapshot_header(const ShardFlags& flags) {
  SnapshotHeader header = {flags.is_wide ? kWideFormat : kNarrowFormat, kLastTable,
                           flags.is_populated ? SnapshotHeader::kPopulated : uint16_t{0}};
  if (flags.names) header.format = kNamedFormat;
  if (flags.names && flags.is_wide) header.flags |= SnapshotHeader::kWide;
  std::string bytes;
  append_number(bytes, header);
  if (flags.names) append_text(bytes, encode_names(*flags.names));
  return bytes;
}

template <class Reader>
ShardFlags read_snapshot_header(Reader& reader) {
  SnapshotHeader header;
  reader.read(&header, sizeof header);
  if (header.format < kNarrowFormat || header.format > kNamedFormat ||
      header.tables != kLastTable) {
    throw std::runtime_error("the snapshot was saved by another host or another version of Mako");
  }
  ShardFlags flags = {(header.flags & SnapshotHeader::kPopulated) != 0,
                      header.format == kWideFormat || (header.flags & SnapshotHeader::kWide) != 0};
  if (header.format != kNamedFormat) return flags;
  uint32_t size = 0;
  reader.read(&size, sizeof size);
  if (size > reader.remaining()) throw std::runtime_error("the snapshot is truncated");
  std::string names(size, '\0');
  reader.read(names.data(), size);
  flags.names = decode_names(ByteReader(names));
  return flags;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SNAPSHOT_FORMAT_H
