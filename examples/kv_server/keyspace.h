// Keys that can expire, stored as rows. A row's key begins with a hash, which is the cursor of
// SCAN, and its value begins with the deadline.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "bytes.h"
#include "rows.h"

namespace kv {

// A replay must give the commands of a log the meaning that they had when it was written.
enum class Format : uint8_t {
  kFirst = 1,
  // Adds compare-and-set, and shortens the cursors of SCAN.
  kSecond = 2,
};

struct Entry {
  std::string value;
  // In milliseconds since 1970, or 0 if the key does not expire.
  int64_t deadline = 0;
};

// The keys as one transaction sees them. Whatever meets an overdue key removes it, so that a leader
// with a slower clock, later or in another shard, cannot bring it back.
class Keyspace {
 public:
  // Removing this many of the longest keys still fits into a transaction.
  static constexpr size_t kMaxScanKeys = 100;
  // Bounds the reply of a transaction, and the time that it takes.
  static constexpr size_t kMaxReadBytes = 8'000'000;

  struct Scan {
    std::vector<std::string> keys;
    // 0 after the last key.
    uint64_t cursor = 0;
    size_t removed = 0;
  };

  // The layout of a row.
  static bool fits(std::string_view key) { return key.size() <= Rows::kMaxKeyBytes - kPrefix; }
  static uint64_t cursor_of(std::string_view key) { return hash_bytes(key); }
  static std::string row_key(const std::string& key) {
    if (!fits(key)) throw std::invalid_argument("a key can have at most 992 bytes");
    return with_prefix(cursor_of(key), key);
  }
  static std::string first_row_at(uint64_t cursor) { return encode_number(cursor, kPrefix); }
  static uint64_t cursor_in(std::string_view stored_key) {
    return Reader(stored_key).number(kPrefix);
  }
  static std::string_view key_in(std::string_view stored_key) { return stored_key.substr(kPrefix); }
  static int64_t deadline_in(std::string_view stored_value) {
    return static_cast<int64_t>(Reader(stored_value).number(kPrefix));
  }
  static bool is_overdue(std::string_view stored_value, int64_t time) {
    const int64_t deadline = deadline_in(stored_value);
    return deadline != 0 && deadline < time;
  }

  Keyspace(Rows& rows, int64_t time, Format version = Format::kSecond)
      : rows_(rows), now_(time), format_(version) {}

  Format format() const { return format_; }
  int64_t now() const { return now_; }
  size_t bytes_read() const { return bytes_read_; }

  void count_read(size_t bytes) {
    bytes_read_ += bytes;
    if (bytes_read_ > kMaxReadBytes) {
      throw std::invalid_argument("a transaction can read at most 8,000,000 bytes");
    }
  }

  std::optional<Entry> get(const std::string& key) {
    const std::string stored = row_key(key);
    std::optional<std::string> value = rows_.get(stored);
    return value ? decode(stored, std::move(*value)) : std::nullopt;
  }

  void put(const std::string& key, std::string_view value, int64_t deadline) {
    if (value.size() > Rows::kMaxValueBytes - kPrefix) {
      throw std::invalid_argument("a value can have at most 31,992 bytes");
    }
    rows_.put(row_key(key), with_prefix(deadline, value));
  }

  void remove(const std::string& key) { rows_.remove(row_key(key)); }

  // The last `zero_bits` bits of the next cursor are 0.
  Scan scan(uint64_t cursor, size_t count, int zero_bits = 0) {
    count = std::clamp<size_t>(count, 1, kMaxScanKeys);
    Scan result;
    std::vector<Rows::Row> rows = rows_.scan(first_row_at(cursor), "", count);
    if (rows.size() == count) {
      // This call also takes the keys between the last one and the next cursor.
      result.cursor = ((cursor_in(rows.back().key) >> zero_bits) + 1) << zero_bits;
      const std::string before = result.cursor ? first_row_at(result.cursor) : "";
      for (Rows::Row& row : rows_.scan(rows.back().key + '\0', before, SIZE_MAX)) {
        rows.push_back(std::move(row));
      }
    }
    for (Rows::Row& row : rows) {
      if (decode(row.key, std::move(row.value))) result.keys.emplace_back(key_in(row.key));
    }
    result.removed = rows.size() - result.keys.size();
    return result;
  }

 private:
  static constexpr size_t kPrefix = 8;

  static std::string with_prefix(uint64_t prefix, std::string_view rest) {
    std::string bytes;
    bytes.reserve(kPrefix + rest.size());
    append_number(bytes, prefix, kPrefix);
    bytes.append(rest);
    return bytes;
  }

  std::optional<Entry> decode(const std::string& stored_key, std::string value) {
    count_read(stored_key.size() + value.size());
    if (is_overdue(value, now_)) {
      rows_.remove(stored_key);
      return std::nullopt;
    }
    const int64_t deadline = deadline_in(value);
    value.erase(0, kPrefix);
    return Entry{std::move(value), deadline};
  }

  Rows& rows_;
  const int64_t now_;
  const Format format_;
  size_t bytes_read_ = 0;
};

}  // namespace kv
