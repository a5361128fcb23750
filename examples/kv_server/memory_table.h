// The rows of the store on a Shard, and transactions on them. The caller does the locking.
#pragma once

#include <map>
#include <memory>
#include <stdexcept>
#include <utility>

#include "bytes.h"
#include "rows.h"

namespace kv {

// The first bits of a key choose its page. Copies of a table share their pages until one is
// written, so capturing a snapshot takes the same short time for any amount of data.
class MemoryTable {
 public:
  using Page = std::map<std::string, std::string>;
  static constexpr size_t kPages = 1 << 14;

  static size_t page_of(const std::string& key) { return Reader(key).number(2) >> 2; }

  const Page& page(size_t index) const { return *pages_[index]; }
  void clear_page(size_t index) { pages_[index] = empty_; }

  // Sets or removes a row, and returns its former value.
  std::optional<std::string> exchange(const std::string& key, std::optional<std::string> value) {
    std::shared_ptr<Page>& rows = pages_[page_of(key)];
    if (rows.use_count() > 1) rows = std::make_shared<Page>(*rows);
    const auto [row, is_new] = rows->try_emplace(key);
    std::optional<std::string> former;
    if (!is_new) former = std::move(row->second);
    if (value) {
      row->second = std::move(*value);
    } else {
      rows->erase(row);
    }
    return former;
  }

 private:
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
    const auto row = page.find(key);
    return row == page.end() ? std::nullopt : std::optional(row->second);
  }

  void put(const std::string& key, std::string value) override { write(key, std::move(value)); }
  void remove(const std::string& key) override { write(key, std::nullopt); }

  std::vector<Row> scan(const std::string& from, const std::string& before, size_t limit) override {
    count(0, 0);
    std::vector<Row> rows;
    for (size_t index = MemoryTable::page_of(from); index < MemoryTable::kPages; ++index) {
      const MemoryTable::Page& page = table_.page(index);
      if (page.empty()) continue;
      for (auto row = page.lower_bound(from); row != page.end(); ++row) {
        if (rows.size() == limit || (!before.empty() && row->first >= before)) return rows;
        rows.push_back({row->first, row->second});
      }
    }
    return rows;
  }

  void roll_back() {
    for (; !undo_.empty(); undo_.pop_back()) {
      table_.exchange(undo_.back().first, std::move(undo_.back().second));
    }
  }

 private:
  void write(const std::string& key, std::optional<std::string> value) {
    if (access_ == kReadOnly) throw NeedsWrite();
    count(key.size(), value ? value->size() : 0);
    undo_.emplace_back(key, table_.exchange(key, std::move(value)));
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
  std::vector<std::pair<std::string, std::optional<std::string>>> undo_;
  size_t operations_ = 0;
  size_t bytes_ = 0;
};

}  // namespace kv
