// The reads and writes of one transaction. mako_raft/worker.h executes it.
#ifndef MAKO_RAFT_TXN_H
#define MAKO_RAFT_TXN_H

#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "database.h"

namespace mako_raft {

// One attempt at a transaction. Its reads may be inconsistent, in which case it will not commit.
// Mako's transactions do not see their own writes, so these are collected here until the commit.
//
// The methods throw std::invalid_argument if a limit below is exceeded, and
// abstract_abort_exception on a conflict. Let both propagate out of the transaction's function.
class Txn {
 public:
  static constexpr size_t kMaxKeyBytes = 1'000;
  static constexpr size_t kMaxValueBytes = 32'000;
  // For all calls of one transaction together. A call counts once more for every 16 bytes of its
  // key, because a long key can add many nodes to Mako's tree, and a transaction tracks only 32,768
  // items.
  static constexpr size_t kMaxOperations = 8'000;
  static constexpr size_t kMaxBytes = 4'000'000;
  // For the values that `prefetch` keeps.
  static constexpr size_t kMaxPrefetchedBytes = 8'000'000;

  using TableKey = std::pair<Table*, std::string>;

  struct Row {
    std::string key;
    std::string value;
  };

  std::optional<std::string> get(Table& table, const std::string& key) {
    const TableKey row(&table, key);
    const auto fetched = prefetched_.find(row);
    if (fetched == prefetched_.end() || std::exchange(fetched->second.is_used, true)) count(key, 0);
    if (const auto own = writes_.find(row); own != writes_.end()) {
      if (!own->second) return std::nullopt;
      return decode(*own->second);
    }
    if (fetched != prefetched_.end()) return fetched->second.value;
    std::string value;
    if (!table.get(handle_, key, value)) return std::nullopt;
    return value;
  }

  // Reads the keys that lie in other shards, several hundred in one round trip, so that `get` needs
  // none for them. Such a read and the first `get` of its key count as one operation.
  void prefetch(const std::vector<TableKey>& keys) {
    const std::set<TableKey> distinct(keys.begin(), keys.end());
    std::vector<const TableKey*> rows;
    std::vector<detail::Caller::Read> reads;
    for (const TableKey& row : distinct) {
      auto* const remote = dynamic_cast<detail::RemoteTable*>(row.first);
      if (remote == nullptr || prefetched_.count(row) != 0 || writes_.count(row) != 0) continue;
      count(row.second, 0);
      rows.push_back(&row);
      reads.push_back(remote->read_of(row.second));
    }
    if (reads.empty()) return;
    auto next = rows.begin();
    for (detail::Message& reply : detail::this_caller->read_all(reads, prefetch_room_)) {
      if (reply.fields.size() > prefetch_room_) {
        throw std::invalid_argument("a transaction can prefetch at most 8,000,000 bytes");
      }
      prefetch_room_ -= reply.fields.size();
      Prefetched& fetched = prefetched_[**next++];
      if (reply.kind == detail::Kind::kDone) fetched.value = std::move(reply.fields);
    }
  }

  // Returns the first `limit` rows from the key `from` on and before the key `before`, in the order
  // of their bytes. An empty `before` means the end of the table. The transaction conflicts with
  // any insert, update or removal in the part of the range that it has read. A scan counts as one
  // operation.
  std::vector<Row> scan(Table& table, const std::string& from, const std::string& before,
                        size_t limit) {
    if (!begin_scan(from, before, limit)) return {};
    Merge merge(writes_from(table, from), writes_before(table, before), std::less<>(), limit);
    table.scan(handle_, from, &before, merge, nullptr);
    return merge.finish();
  }

  // The same for the last `limit` rows of that range, from the highest key down.
  std::vector<Row> reverse_scan(Table& table, const std::string& from, const std::string& before,
                                size_t limit) {
    if (!begin_scan(from, before, limit)) return {};
    Merge merge(std::reverse_iterator(writes_before(table, before)),
                std::reverse_iterator(writes_from(table, from)), std::greater<>(), limit);
    const std::string first = before.empty() ? detail::highest_key() : detail::key_before(before);
    const std::string end = detail::key_before(from);
    table.rscan(handle_, first, &end, merge, nullptr);
    return merge.finish();
  }

  // The value must not be empty, or be "B", with which Mako marks a deleted row.
  void put(Table& table, const std::string& key, const std::string& value) {
    if (value.empty() || value.size() > kMaxValueBytes || value == detail::kTombstone) {
      throw std::invalid_argument("a value must have 1 to 32,000 bytes, and cannot be \"B\"");
    }
    count(key, value.size());
    writes_[{&table, key}] = mako::Encode(value);
  }

  void remove(Table& table, const std::string& key) {
    count(key, 0);
    writes_[{&table, key}] = std::nullopt;
  }

 private:
  friend class Worker;

  // Values are encoded for Mako, and absent for a removal.
  using Writes = std::map<TableKey, std::optional<std::string>>;

  struct Prefetched {
    std::optional<std::string> value;
    bool is_used = false;
  };

  // Lays the transaction's own writes over the rows of a scan. Both come in the same order.
  template <class Iterator, class Order>
  class Merge : public detail::LimitedScan {
   public:
    Merge(Iterator first, Iterator end, Order precedes, size_t limit)
        : next_(first), end_(end), precedes_(precedes), limit_(limit) {
      for (; first != end; ++first) removals_ += first->second ? 0 : 1;
    }

    uint64_t rows_wanted() const override {
      const uint64_t missing = limit_ - rows_.size();
      return missing > UINT64_MAX - removals_ ? UINT64_MAX : missing + removals_;
    }

    bool invoke(const char* key_bytes, size_t key_size, const std::string& value) override {
      const std::string_view key(key_bytes, key_size);
      bool is_overwritten = false;
      while (!is_full() && next_ != end_ && !precedes_(key, next_->first.second)) {
        is_overwritten = next_->first.second == key;
        take_own();
      }
      if (!is_full() && !is_overwritten) rows_.push_back({std::string(key), value});
      return !is_full();
    }

    std::vector<Row> finish() {
      while (!is_full() && next_ != end_) take_own();
      return std::move(rows_);
    }

   private:
    bool is_full() const { return rows_.size() == limit_; }

    void take_own() {
      const auto& [row, value] = *next_++;
      if (value) rows_.push_back({row.second, decode(*value)});
      removals_ -= value ? 0 : 1;
    }

    Iterator next_;
    const Iterator end_;
    const Order precedes_;
    const size_t limit_;
    // Those from `next_` on.
    uint64_t removals_ = 0;
    std::vector<Row> rows_;
  };

  explicit Txn(void* handle) : handle_(handle) {}

  static std::string decode(const std::string& encoded) {
    return encoded.substr(0, encoded.size() - mako::EXTRA_BITS_FOR_VALUE);
  }

  // Returns false if there is nothing to read.
  bool begin_scan(const std::string& from, const std::string& before, size_t limit) {
    // So that a scan can continue after the longest key.
    if (from.size() > kMaxKeyBytes + 1 || before.size() > kMaxKeyBytes + 1) {
      throw std::invalid_argument("a bound of a scan can have at most 1,001 bytes");
    }
    count_operation(0, 0);
    return limit != 0 && (before.empty() || from < before);
  }

  // These two enclose the writes in a range.

  Writes::const_iterator writes_from(Table& table, const std::string& from) const {
    return writes_.lower_bound({&table, from});
  }

  Writes::const_iterator writes_before(Table& table, const std::string& before) const {
    if (writes_.empty()) return writes_.end();
    return writes_from(table, before.empty() ? detail::highest_key() : before);
  }

  void count(const std::string& key, size_t value_bytes) {
    if (key.empty() || key.size() > kMaxKeyBytes) {
      throw std::invalid_argument("a key must have 1 to 1,000 bytes");
    }
    count_operation(key.size(), value_bytes);
  }

  void count_operation(size_t key_bytes, size_t value_bytes) {
    bytes_ += key_bytes + value_bytes;
    operations_ += 1 + key_bytes / 16;
    if (operations_ > kMaxOperations || bytes_ > kMaxBytes) {
      throw std::invalid_argument("a transaction can have 8,000 operations and 4,000,000 bytes");
    }
  }

  // Mako refers to the values until the commit.
  void pass_writes_to_mako() {
    for (const auto& [row, value] : writes_) {
      const auto& [table, key] = row;
      value ? void(table->put(handle_, key, *value)) : table->remove(handle_, key);
    }
  }

  void* const handle_;
  Writes writes_;
  std::map<TableKey, Prefetched> prefetched_;
  size_t prefetch_room_ = kMaxPrefetchedBytes;
  size_t operations_ = 0;
  size_t bytes_ = 0;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_TXN_H
