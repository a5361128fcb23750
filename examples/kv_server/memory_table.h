// The rows of the store on a Shard, and transactions on them. The caller does the locking.
#pragma once

#include <algorithm>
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
  using SharedRow = std::shared_ptr<const Rows::Row>;
  // In the order of the keys. Their first eight bytes are repeated here, so that a search does not
  // have to visit the rows.
  using Page = std::vector<std::pair<uint64_t, SharedRow>>;
  static constexpr size_t kPages = 1 << 14;

  static size_t page_of(const std::string& key) { return Reader(key).number(2) >> 2; }

  // The position of the first row from `key` on, and whether that row has this key.
  static std::pair<ptrdiff_t, bool> search(const Page& rows, const std::string& key) {
    const uint64_t prefix = Reader(key).number(8);
    const auto found = std::partition_point(rows.begin(), rows.end(), [&](const auto& slot) {
      return slot.first == prefix ? slot.second->key < key : slot.first < prefix;
    });
    const bool is_equal =
        found != rows.end() && found->first == prefix && found->second->key == key;
    return {found - rows.begin(), is_equal};
  }

  const Page& page(size_t index) const { return *pages_[index]; }
  void clear_page(size_t index) { pages_[index] = empty_; }

  // Sets the row with this key, or removes it if `row` is null. Returns the former one.
  SharedRow exchange(const std::string& key, const SharedRow& row) {
    std::shared_ptr<Page>& rows = pages_[page_of(key)];
    if (rows.use_count() > 1) rows = std::make_shared<Page>(*rows);
    const auto [position, exists] = search(*rows, key);
    auto slot = rows->begin() + position;
    if (!exists) slot = rows->emplace(slot, Reader(key).number(8), nullptr);
    SharedRow former = std::exchange(slot->second, row);
    if (!row) rows->erase(slot);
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
    const auto [position, exists] = MemoryTable::search(page, key);
    return exists ? std::optional(page[position].second->value) : std::nullopt;
  }

  void put(const std::string& key, std::string value) override {
    write(key, std::make_shared<Row>(Row{key, std::move(value)}));
  }

  void remove(const std::string& key) override { write(key, nullptr); }

  std::vector<Row> scan(const std::string& from, const std::string& before, size_t limit) override {
    count(0, 0);
    std::vector<Row> rows;
    for (size_t index = MemoryTable::page_of(from); index < MemoryTable::kPages; ++index) {
      const MemoryTable::Page& page = table_.page(index);
      if (page.empty()) continue;
      for (size_t i = MemoryTable::search(page, from).first; i < page.size(); ++i) {
        const Row& row = *page[i].second;
        if (rows.size() == limit || (!before.empty() && row.key >= before)) return rows;
        rows.push_back(row);
      }
    }
    return rows;
  }

  void roll_back() {
    for (; !undo_.empty(); undo_.pop_back()) {
      const auto& [former, written] = undo_.back();
      if (former || written) table_.exchange((former ? former : written)->key, former);
    }
  }

 private:
  void write(const std::string& key, MemoryTable::SharedRow row) {
    if (access_ == kReadOnly) throw NeedsWrite();
    count(key.size(), row ? row->value.size() : 0);
    MemoryTable::SharedRow former = table_.exchange(key, row);
    undo_.emplace_back(std::move(former), std::move(row));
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
  std::vector<std::pair<MemoryTable::SharedRow, MemoryTable::SharedRow>> undo_;
  size_t operations_ = 0;
  size_t bytes_ = 0;
};

}  // namespace kv
