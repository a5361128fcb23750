// The calls from a worker to its helper in another shard. Mako's own RPCs are not used, because
// they cannot follow a new leader, carry 32 bits of a timestamp, and take a lost call for a
// success.
//
// A message is its kind, the sender's clock, and its fields. Numbers are in the
// machine's byte order, as in Mako's logs.
#ifndef MAKO_RAFT_DATABASE_SHARDS_MESSAGES_H
#define MAKO_RAFT_DATABASE_SHARDS_MESSAGES_H

#include <cstdint>
#include <mako.hh>
#include <stdexcept>
#include <string>
#include <string_view>

#include "../batch.h"
#include "../timestamps.h"
#include "../tree.h"

namespace mako_raft::detail {

enum class Kind : uint8_t {
  // The first message, with a Greeting, kCallVersion and the names of the tables that the caller
  // has opened in that shard. The reply has kCallVersion too.
  kHello,
  // A table and a key.
  kGet,
  // A table and two keys. It reads the middle one of the rows between them.
  kGetMiddle,
  // For each write a WriteKind, a table, a key and a value. A kValidate follows.
  kLock,
  kValidate,
  // Both at once, for a transaction that has locked all its other rows.
  kLockAndValidate,
  // These two have no reply. An install has the transaction's counter.
  kInstall,
  kAbort,
  // The replies. That to a read has the value.
  kDone,
  kAbsent,
  // The helper has aborted its part. It adds a reason unless that was a conflict.
  kRefused,
  // A table, a first key, an end key or an empty one, and a number of rows. The reply has the key
  // and the value of each row, and then an empty key if the range may have more.
  kScan,
  // A reply to kHello, with the reason.
  kTablesDiffer,
  // The same as kScan, for descending keys.
  kReverseScan,
};

// Version 2 has added kReverseScan.
constexpr uint32_t kCallVersion = 2;

enum class WriteKind : uint8_t { kPut, kInsert, kRemove };

struct Greeting {
  static constexpr uint32_t kProtocol = 0x4d4b0101;

  uint32_t protocol;
  uint32_t from_shard;
  uint32_t to_shard;
  uint32_t partition;
  uint64_t epoch;
};

// Twice what a Txn can write.
constexpr uint32_t kMaxMessageBytes = 8'000'000;

inline bool is_valid_key(std::string_view key) {
  return !key.empty() && key.size() <= kMaxKeyBytes;
}

// A value ends with the bytes that Mako reserves.
inline bool is_valid_value(std::string_view value) {
  return value.size() > mako::EXTRA_BITS_FOR_VALUE && value.size() <= UINT16_MAX;
}

struct Message {
  Kind kind;
  std::string fields = {};
  // Of a message that was received.
  uint64_t sender_clock = 0;

  template <class Number>
  Message& add_number(const Number& number) {
    append_number(fields, number);
    return *this;
  }

  Message& add_text(std::string_view text) {
    append_text(fields, text);
    return *this;
  }

  std::string encode() const {
    return Message{kind}.add_number(kind).add_number(latest_timestamp()).fields + fields;
  }

  static Message decode(std::string_view bytes) {
    ByteReader reader(bytes);
    const auto kind = reader.number<Kind>();
    const auto clock = reader.number<uint64_t>();
    if (kind > Kind::kReverseScan || clock / kTimestampStep >= uint64_t{1} << 48U) {
      throw std::runtime_error("a message from another shard is malformed");
    }
    return {kind, std::string(bytes.substr(sizeof kind + sizeof clock)), clock};
  }
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_MESSAGES_H
