// The writes of transactions to one tree.
#ifndef MAKO_RAFT_STAND_IN_MASS_TRANS_H
#define MAKO_RAFT_STAND_IN_MASS_TRANS_H

#include <cstdint>
#include <string>

#include "batch.h"
#include "masstree.h"
#include "rows.h"
#include "transaction.h"

// It refers to the caller's string.
struct StringWrapper {
  explicit StringWrapper(const std::string& text) : value(&text) {}
  const std::string* value;
};

// An insert adds an invalid row to the tree at once, which its commit makes valid and its abort
// removes. A deletion adds a version with the value "B".
class MassTrans : public TObject {
 public:
  struct ThreadSlot {
    threadinfo* ti;
  };
  static inline thread_local ThreadSlot mythreadinfo;

  explicit MassTrans(int id) : id_(id) { make_threadinfo(); }

  static void thread_init() {
    make_threadinfo();
    Transaction::threadinfo_getters.at(TThread::id) = [] { return mythreadinfo.ti; };
  }

  int id() const { return id_; }
  size_t size() const { return table_.size(); }

  // These three return whether the key had a row.

  bool transInsert(lcdf::Str key, const StringWrapper& value) { return write<false>(key, value); }
  bool transPut(lcdf::Str key, const StringWrapper& value) { return write<true>(key, value); }

  bool transDelete(lcdf::Str key) {
    unlocked_cursor_type cursor(table_, key);
    if (!cursor.find_unlocked(*mythreadinfo.ti)) return false;
    stand_in::maybe_yield(/*rounds=*/4);
    TransItem& item = Sto::item(this, cursor.value());
    item.extra.assign(key.copy());
    if (!is_valid(*item.row)) Sto::abort();
    observe(item);
    item.flags |= TransItem::kWrite | TransItem::mdelete_bit;
    return true;
  }

  // As in Mako, the row is retired before it is unlinked.
  bool remove(const lcdf::Str& key) {
    cursor_type cursor(table_, key);
    if (!cursor.find_insert(*mythreadinfo.ti)) stand_in::fail("an absent key is removed");
    mythreadinfo.ti->retire_row(cursor.value());
    cursor.finish(-1, *mythreadinfo.ti);
    return true;
  }

 protected:
  using table_type = stand_in::Masstree;
  using leaf_type = stand_in::Masstree;
  using unlocked_cursor_type = stand_in::Masstree::Cursor;
  using cursor_type = stand_in::Masstree::LockingCursor;

  template <bool kInserts, bool kReplaces, class Value>
  bool handlePutFound(versioned_str_struct* row, lcdf::Str key, const Value& value) {
    stand_in::maybe_yield(/*rounds=*/4);
    TransItem& item = Sto::item(this, row);
    if (!is_valid(item)) Sto::abort();
    observe(item);
    if (kReplaces) {
      item.flags |= TransItem::kWrite;
      item.written = value.value;
      item.extra.assign(key.copy());
    }
    return true;
  }

  table_type table_;

 private:
  static void make_threadinfo() {
    if (mythreadinfo.ti == nullptr) mythreadinfo.ti = threadinfo::make(threadinfo::TI_PROCESS, 0);
  }

  static bool is_valid(versioned_str_struct& row) {
    return (stand_in::word_of(row) & TransactionTid::user_bit) == 0;
  }

  static bool is_valid(const TransItem& item) {
    return item.has_flag(TransItem::minsert_bit) || is_valid(*item.row);
  }

  static void observe(TransItem& item) {
    const uint64_t word = stand_in::word_of(*item.row);
    if (TransactionTid::is_locked_elsewhere(word)) Sto::abort();
    item.add_read(word);
  }

  template <bool kReplaces>
  bool write(lcdf::Str key, const StringWrapper& value) {
    cursor_type cursor(table_, key);
    const bool exists = cursor.find_insert(*mythreadinfo.ti);
    if (!exists)
      cursor.value() = versioned_str_struct::make(*value.value, TransactionTid::user_bit);
    cursor.finish(exists ? 0 : 1, *mythreadinfo.ti);
    if (exists) return handlePutFound<true, kReplaces>(cursor.value(), key, value);
    TransItem& item = TThread::txn->add_item(this, cursor.value());
    item.flags = TransItem::kWrite | TransItem::minsert_bit;
    item.written = &TThread::txn->keep_inserted_key(key.copy());
    return false;
  }

  bool lock(TransItem& item, Transaction&) override {
    const uint64_t word = stand_in::word_of(*item.row) & ~TransactionTid::kLockAndOwner;
    return __sync_bool_compare_and_swap(&item.row->version(), word,
                                        word | TransactionTid::own_lock());
  }

  bool check(TransItem& item, Transaction&) override {
    return is_valid(item) &&
           TransactionTid::check_version(stand_in::word_of(*item.row), item.read_word);
  }

  void install(TransItem& item, Transaction& transaction) override {
    versioned_str_struct& row = *item.row;
    const mako::Node node = {transaction.tid_unique_, 0, nullptr};
    if (item.has_flag(TransItem::minsert_bit)) {
      stand_in::set_word(row, stand_in::word_of(row) & ~TransactionTid::user_bit);
      stand_in::write_node(row.data(), row.length(), node);
      return;
    }
    const bool deletes = item.has_flag(TransItem::mdelete_bit);
    stand_in::add_version(row, deletes ? mako::Encode("B") : *item.written, node);
    if (deletes && stand_in::lacks("delete")) return;
    stand_in::set_word(row, stand_in::word_of(row) + TransactionTid::kOneChange);
  }

  stand_in::Write describe(TransItem& item) override {
    const bool deletes = item.has_flag(TransItem::mdelete_bit);
    return {static_cast<uint16_t>(id_ | (deletes ? stand_in::kDeletion : 0)),
            item.has_flag(TransItem::minsert_bit) ? *item.written : item.extra.text(),
            std::string(item.row->data(), item.row->length() - mako::EXTRA_BITS_FOR_VALUE)};
  }

  void unlock(TransItem& item) override {
    stand_in::set_word(*item.row, stand_in::word_of(*item.row) & ~TransactionTid::kLockAndOwner);
  }

  void cleanup(TransItem& item, bool has_committed) override {
    if (!has_committed && item.has_flag(TransItem::minsert_bit)) remove(*item.written);
  }

  bool get_is_remote() const override { return false; }

  const int id_;
};

#endif
