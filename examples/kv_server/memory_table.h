// The rows of the store on a Shard, and transactions on them. The caller does the locking.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string_view>
#include <utility>

#include "bytes.h"
#include "rows.h"

namespace kv {

// A key and its value in one allocation. The first eight bytes of the key are repeated outside it,
// so that a search does not have to visit the other rows.
class MemoryRow {
 public:
  MemoryRow(std::string_view key, std::string_view value)
      : prefix_(Reader(key).number(8)), key_bytes_(key.size()) {
    bytes_.reserve(key.size() + value.size());
    bytes_.append(key).append(value);
  }

  uint64_t prefix() const { return prefix_; }
  std::string_view key() const { return {bytes_.data(), key_bytes_}; }
  std::string_view value() const { return std::string_view(bytes_).substr(key_bytes_); }

 private:
  uint64_t prefix_;
  size_t key_bytes_;
  std::string bytes_;
};

// The first bits of a key choose its page. Copies of a table share their pages until one is
// written, so capturing a snapshot takes the same short time for any amount of data.
class MemoryTable {
 public:
  // In the order of the keys.
  using Page = std::vector<MemoryRow>;
  static constexpr int kShift = 50;
  static constexpr size_t kPages = size_t{1} << (64 - kShift);

  static size_t page_of(std::string_view key) { return Reader(key).number(8) >> kShift; }

  // The position of the first row from `key` on, and whether that row has this key.
  static std::pair<ptrdiff_t, bool> search(const Page& rows, std::string_view key) {
    const uint64_t prefix = Reader(key).number(8);
    const auto found = std::partition_point(rows.begin(), rows.end(), [&](const MemoryRow& row) {
      return row.prefix() == prefix ? row.key() < key : row.prefix() < prefix;
    });
    const bool is_equal = found != rows.end() && found->prefix() == prefix && found->key() == key;
    return {found - rows.begin(), is_equal};
  }

  const Page& page(size_t index) const { return *pages_[index]; }
  void clear_page(size_t index) { pages_[index] = empty_; }

  // Begins to load the rows with these prefixes into the processor's cache. A lookup has three
  // misses in a row, but those of different keys can overlap.
  void prefetch(const std::vector<uint64_t>& prefixes) const {
    for (const uint64_t prefix : prefixes) __builtin_prefetch(pages_[prefix >> kShift].get());
    for (const uint64_t prefix : prefixes) {
      const Page& rows = page(prefix >> kShift);
      for (const size_t quarter : {1, 2, 3}) {
        __builtin_prefetch(rows.data() + rows.size() * quarter / 4);
      }
    }
    for (const uint64_t prefix : prefixes) {
      const Page& rows = page(prefix >> kShift);
      const auto found = std::partition_point(
          rows.begin(), rows.end(), [&](const MemoryRow& row) { return row.prefix() < prefix; });
      if (found != rows.end()) __builtin_prefetch(found->key().data());
    }
  }

  // These two return the row that had the key before.

  std::optional<MemoryRow> put(MemoryRow row) {
    Page& rows = own_page(row.key());
    const auto [position, exists] = search(rows, row.key());
    if (exists) return std::exchange(rows[position], std::move(row));
    rows.insert(rows.begin() + position, std::move(row));
    return std::nullopt;
  }

  std::optional<MemoryRow> remove(std::string_view key) {
    Page& rows = own_page(key);
    const auto [position, exists] = search(rows, key);
    if (!exists) return std::nullopt;
    MemoryRow former = std::move(rows[position]);
    rows.erase(rows.begin() + position);
    return former;
  }

 private:
  Page& own_page(std::string_view key) {
    std::shared_ptr<Page>& rows = pages_[page_of(key)];
    if (rows.use_count() > 1) rows = std::make_shared<Page>(*rows);
    return *rows;
  }

  std::shared_ptr<Page> empty_ = std::make_shared<Page>();
  std::vector<std::shared_ptr<Page>> pages_{kPages, empty_};
};

// Writes directly to the table, and remembers how to undo that.
class MemoryTransaction : public Rows {
 public:
  enum Access { kReadOnly, kReadWrite };
  // Thrown instead of the first write with kReadOnly.
  struct NeedsWrite : std::exception {};

  MemoryTransaction(MemoryTable& table, Access access) : table_(table), access_(access) {}

  std::optional<std::string> get(const std::string& key) override {
    count(key.size(), 0);
    const MemoryTable::Page& page = table_.page(MemoryTable::page_of(key));
    const auto [position, exists] = MemoryTable::search(page, key);
    if (!exists) return std::nullopt;
    return std::string(page[position].value());
  }

  void put(const std::string& key, const std::string& value) override {
    count_write(key.size(), value.size());
    std::optional<MemoryRow> former = table_.put({key, value});
    undo_.push_back(former ? Undo{std::move(*former), false} : Undo{{key, ""}, true});
  }

  void remove(const std::string& key) override {
    count_write(key.size(), 0);
    if (std::optional<MemoryRow> former = table_.remove(key)) {
      undo_.push_back({std::move(*former), false});
    }
  }

  std::vector<Row> scan(const std::string& from, const std::string& before, size_t limit) override {
    count(0, 0);
    std::vector<Row> rows;
    for (size_t index = MemoryTable::page_of(from); index < MemoryTable::kPages; ++index) {
      const MemoryTable::Page& page = table_.page(index);
      if (page.empty()) continue;
      for (size_t i = MemoryTable::search(page, from).first; i < page.size(); ++i) {
        const MemoryRow& row = page[i];
        if (rows.size() == limit || (!before.empty() && row.key() >= before)) return rows;
        rows.push_back({std::string(row.key()), std::string(row.value())});
      }
    }
    return rows;
  }

  void roll_back() {
    for (; !undo_.empty(); undo_.pop_back()) {
      auto& [row, must_remove] = undo_.back();
      must_remove ? table_.remove(row.key()) : table_.put(std::move(row));
    }
  }

 private:
  struct Undo {
    MemoryRow row;
    // The transaction has inserted its key.
    bool must_remove;
  };

  void count_write(size_t key_bytes, size_t value_bytes) {
    if (access_ == kReadOnly) throw NeedsWrite();
    count(key_bytes, value_bytes);
  }

  void count(size_t key_bytes, size_t value_bytes) {
    operations_ += 1 + key_bytes / 16;
    bytes_ += key_bytes + value_bytes;
    if (operations_ > kMaxOperations || bytes_ > kMaxBytes) {
      throw std::invalid_argument("a transaction can have 8,000 operations and 4,000,000 bytes");
    }
  }

  MemoryTable& table_;
  const Access access_;
  std::vector<Undo> undo_;
  size_t operations_ = 0;
  size_t bytes_ = 0;
};

}  // namespace kv
