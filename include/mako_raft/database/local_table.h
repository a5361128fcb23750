// A table of this shard, as transactions use it.
#ifndef MAKO_RAFT_DATABASE_LOCAL_TABLE_H
#define MAKO_RAFT_DATABASE_LOCAL_TABLE_H

#include <cstddef>
#include <cstdint>
#include <mako.hh>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

#include "executor.h"
#include "read_set.h"
#include "tree.h"
#include "versions.h"

namespace mako_raft::detail {

// Mako's own scans give up after ten deleted rows, return uncommitted inserts, and abort the
// process at a locked row. Its insert takes a deleted row for an existing one.
//
// As in Mako, a transaction does not read its own writes. The methods throw
// abstract_abort_exception on a conflict.
class LocalTable : public mbta_ordered_index {
 public:
  using mbta_ordered_index::mbta_ordered_index;

  bool get(void*, lcdf::Str key, std::string& value, size_t) override {
    return read(view_of(key), value);
  }

  const char* put(void*, lcdf::Str key, const std::string& value) override {
    check_sizes(key, value);
    write([&] {
      StoredRow* const row = Executor::current().reads().find(tree_, view_of(key));
      if (row != nullptr) return update(row, view_of(key), value);
      if (!tree_.add_insert(view_of(key), value)) conflict();
    });
    return nullptr;
  }

  // It does not replace a value.
  const char* insert(void*, lcdf::Str key, const std::string& value) override {
    check_sizes(key, value);
    write([&] {
      if (tree_.add_insert(view_of(key), value)) return;
      // Mako now validates that the row stays as it is.
      StoredRow* const row = tree_.find(view_of(key));
      if (row == nullptr) conflict();
      const Observation seen = unlocked(Observation::of(*row));
      if (seen.state != Observation::State::kValid) return;
      if (!seen.is_live() || tree_.item_of(row).has_flag(TransItem::mdelete_bit)) {
        update(row, view_of(key), value);
      }
    });
    return nullptr;
  }

  void remove(void*, lcdf::Str key) override {
    write([&] {
      std::string unused;
      read(view_of(key), unused);
      StoredRow* const row = Executor::current().reads().find(tree_, view_of(key));
      if (row == nullptr) return;
      item_for_write(row, view_of(key));
      tree_.add_deletion(view_of(key));
    });
  }

  // A null or empty `before` means no bound.
  void scan(void*, const std::string& from, const std::string* before, scan_callback& callback,
            str_arena* strings) override {
    read_range({Direction::kAscending, from, bound(before)}, callback, strings);
  }

  void rscan(void*, const std::string& from, const std::string* after, scan_callback& callback,
             str_arena* strings) override {
    read_range({Direction::kDescending, from, bound(after)}, callback, strings);
  }

  // As in Mako, it reads the first row of the range, if there is one.
  void scanRemoteOne(void*, const std::string& from, const std::string& before,
                     std::string& value) override {
    struct First : scan_callback {
      std::string* found = nullptr;
      bool invoke(const char*, size_t, const std::string& row) override {
        *found = row;
        return false;
      }
    } first;
    first.found = &value;
    scan(nullptr, from, &before, first, nullptr);
  }

  // See Worker::peek. It needs a transaction, but adds nothing to its reads.
  template <class Visit>
  void peek(const std::string& from, const Visit& visit) {
    std::string value;
    tree_.scan(from, Direction::kAscending, [&](std::string_view key, StoredRow* row) {
      const bool is_live = Observation::copy_value(*row, value).is_live();
      return visit(key, is_live ? std::string_view(value) : std::string_view());
    });
  }

 private:
  [[noreturn]] static void conflict() {
    Sto::silent_abort();
    throw abstract_db::abstract_abort_exception();
  }

  // Mako's logs have 16 bits for a length, so the followers would get a truncated value.
  static void check_sizes(const lcdf::Str& key, const std::string& value) {
    constexpr size_t kMaxEncodedBytes = size_t{UINT16_MAX} + mako::EXTRA_BITS_FOR_VALUE;
    if (view_of(key).size() > kMaxKeyBytes || value.size() > kMaxEncodedBytes) {
      throw std::invalid_argument("a key can have at most 1,024 bytes, and a value 65,535");
    }
  }

  // A transaction that has been aborted no longer keeps Masstree from freeing rows.
  static void require_transaction() {
    if (!Sto::in_progress()) conflict();
  }

  static std::optional<std::string> bound(const std::string* key) {
    return key == nullptr || key->empty() ? std::nullopt : std::optional(*key);
  }

  static Observation unlocked(const Observation& seen) {
    if (seen.state == Observation::State::kLocked) conflict();
    return seen;
  }

  template <class Write>
  static void write(const Write& add) {
    require_transaction();
    try {
      add();
    } catch (const Transaction::Abort&) {
      conflict();
    }
  }

  // Returns false, and may still change `value`, if the key is absent.
  bool read(std::string_view key, std::string& value) {
    require_transaction();
    const auto find_live = [&] {
      StoredRow* const row = tree_.find(key);
      if (row == nullptr) return false;
      const Observation seen = unlocked(Observation::copy_value(*row, value));
      if (seen.is_live()) Executor::current().reads().add_row(tree_, key, row, seen.word);
      return seen.is_live();
    };
    if (find_live()) return true;
    // All workers write the clock, so only this rarer case reads it, and then has to look again.
    const uint64_t clock = latest_timestamp();
    if (find_live()) return true;
    Executor::current().reads().add_absence(tree_, key, clock);
    return false;
  }

  void read_range(ScanRange range, scan_callback& callback, str_arena* strings) {
    require_transaction();
    const uint64_t clock = latest_timestamp();
    std::string own_string;
    std::string* value = nullptr;
    range.scan(tree_, [&](std::string_view key, StoredRow* row) {
      // A callback may keep a value that is in the caller's arena.
      if (value == nullptr) value = strings != nullptr ? (*strings)() : &own_string;
      if (!unlocked(Observation::copy_value(*row, *value)).is_live()) return true;
      const bool continues =
          callback.invoke(key.data(), key.size(), *std::exchange(value, nullptr));
      require_transaction();
      if (continues) return true;
      range.end = key;
      range.includes_end = true;
      return false;
    });
    Executor::current().reads().add_range(tree_, std::move(range), clock);
  }

  void update(StoredRow* row, std::string_view key, const std::string& value) {
    // Mako would log the new value as the key, or keep the deletion.
    if (item_for_write(row, key).has_flag(TransItem::minsert_bit | TransItem::mdelete_bit)) {
      throw std::invalid_argument(
          "Mako cannot put a row that the same transaction has inserted or removed; use a Txn");
    }
    tree_.add_update(row, key, value);
  }

  TransItem& item_for_write(StoredRow* row, std::string_view key) {
    TransItem& item = tree_.item_of(row);
    if (key.size() > std::string().capacity()) Executor::current().free_key_later(item);
    return item;
  }

  const Tree tree_{*this};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_LOCAL_TABLE_H
