// The stand-in's optimistic concurrency control.
#ifndef MAKO_RAFT_STAND_IN_TRANSACTION_H
#define MAKO_RAFT_STAND_IN_TRANSACTION_H

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <map>
#include <new>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "batch.h"
#include "rows.h"
#include "threadinfo.h"

struct TransItem;

struct TObject {
  virtual ~TObject() = default;
  virtual bool lock(TransItem&, Transaction&) = 0;
  virtual bool check(TransItem&, Transaction&) = 0;
  virtual void install(TransItem&, Transaction&) = 0;
  virtual void unlock(TransItem&) = 0;
  virtual void cleanup(TransItem&, bool /*has_committed*/) {}
  virtual bool get_is_remote() const = 0;
  // The stand-in's own.
  virtual stand_in::Write describe(TransItem&) { stand_in::fail("only a table can log a write"); }
};

namespace stand_in {

// A string whose buffer counts in live_blocks.
class KeyCopy {
 public:
  KeyCopy() = default;
  KeyCopy(const KeyCopy&) = delete;
  KeyCopy& operator=(const KeyCopy&) = delete;
  ~KeyCopy() { live_blocks -= blocks(); }

  void assign(const std::string& key) {
    live_blocks -= blocks();
    text_ = key;
    live_blocks += blocks();
  }

  const std::string& text() const { return text_; }

 private:
  int blocks() const { return text_.capacity() > std::string().capacity() ? 1 : 0; }

  std::string text_;
};

}  // namespace stand_in

// A transaction's read or write of one row.
struct TransItem {
  static constexpr unsigned kRead = 1, kWrite = 2, kLocked = 4, minsert_bit = 8, mdelete_bit = 16;

  bool has_flag(unsigned any) const { return (flags & any) != 0; }

  // Only the first read counts.
  void add_read(uint64_t word) {
    if (!has_flag(kRead)) read_word = word;
    flags |= kRead;
  }

  TransItem& item() { return *this; }

  TObject* owner = nullptr;
  versioned_str_struct* row = nullptr;
  unsigned flags = 0;
  uint64_t read_word = 0;
  // The key of an insert, or the caller's value of an update.
  const std::string* written = nullptr;
  // The key of an update or a deletion.
  stand_in::KeyCopy extra;
};

// A thread reuses it for all its transactions, and it is never destroyed.
class Transaction {
 public:
  struct Abort {};

  // By thread id: the variable with that thread's threadinfo. A transaction is one of its epochs.
  static inline std::array<std::atomic<threadinfo* (*)()>, MAX_THREADS> threadinfo_getters;

  std::make_unsigned_t<stand_in::Counter> tid_unique_ = 0;

  bool is_running() const { return is_running_; }

  void start() {
    if (is_running_) stand_in::fail("a transaction begins inside another");
    if (thread_id_ != TThread::id) stand_in::fail("a transaction has moved to another thread id");
    if (!TThread::keeps_versions) stand_in::fail("a transaction would overwrite rows in place");
    thread().rcu_start();
    size_ = 0;
    by_row_.clear();
    inserted_keys_.clear();
    tid_unique_ = 0;
    is_running_ = true;
  }

  TransItem& add_item(const TObject* owner, versioned_str_struct* row) {
    if (!is_running_) stand_in::fail("a transaction is used after its end");
    if (size_ == kItemsMax) stand_in::fail("a transaction has too many items");
    if (size_ == items_.size()) items_.emplace_back();
    // As in Mako, the previous item is not destroyed.
    TransItem& item = *new (&items_[size_++]) TransItem;
    item.owner = const_cast<TObject*>(owner);
    item.row = row;
    if (row != nullptr) by_row_[row] = &item;
    return item;
  }

  TransItem& find_or_add_item(const TObject* owner, versioned_str_struct* row) {
    const auto found = by_row_.find(row);
    return is_running_ && found != by_row_.end() ? *found->second : add_item(owner, row);
  }

  const std::string& keep_inserted_key(std::string key) {
    return inserted_keys_.emplace_back(std::move(key));
  }

  bool try_commit() {
    const std::vector<TransItem*> writes = items_with(TransItem::kWrite);
    const bool commits = lock(writes) && take_timestamp_and_validate();
    if (commits && !writes.empty()) install_and_log(writes);
    stop(commits);
    return commits;
  }

  void stop(bool has_committed) {
    for (TransItem* const item : items_with(TransItem::kLocked)) item->owner->unlock(*item);
    stand_in::maybe_yield();
    for (TransItem* const item : items_with(TransItem::kWrite)) {
      item->owner->cleanup(*item, has_committed);
    }
    thread().rcu_stop();
    is_running_ = false;
  }

 private:
  static constexpr size_t kItemsMax = 32'768;

  static threadinfo& thread() {
    const auto get = threadinfo_getters.at(TThread::id).load();
    if (get == nullptr) stand_in::fail("a thread has not registered with the trees");
    return *get();
  }

  std::vector<TransItem*> items_with(unsigned flag) {
    std::vector<TransItem*> found;
    for (size_t index = 0; index < size_; ++index) {
      if (items_[index].has_flag(flag)) found.push_back(&items_[index]);
    }
    return found;
  }

  bool lock(const std::vector<TransItem*>& writes) {
    for (TransItem* const item : writes) {
      stand_in::maybe_yield(writes.size());
      if (!item->owner->lock(*item, *this)) return false;
      item->flags |= TransItem::kLocked;
    }
    return true;
  }

  bool take_timestamp_and_validate() {
    stand_in::maybe_yield();
    tid_unique_ = __sync_fetch_and_add(&sync_util::sync_logger::local_replica_id, 1);
    const std::vector<TransItem*> reads = items_with(TransItem::kRead);
    return std::all_of(reads.begin(), reads.end(), [&](TransItem* item) {
      stand_in::maybe_yield(reads.size());
      return item->owner->check(*item, *this);
    });
  }

  void install_and_log(const std::vector<TransItem*>& writes) {
    std::vector<stand_in::Write> logged;
    for (TransItem* const item : writes) {
      stand_in::maybe_yield(writes.size());
      item->owner->install(*item, *this);
      logged.push_back(item->owner->describe(*item));
    }
    stand_in::maybe_yield();
    stand_in::log_transaction(uint64_t{10} * tid_unique_, logged);
  }

  const int thread_id_ = TThread::id;
  bool is_running_ = false;
  std::deque<TransItem> items_;
  // The items of this transaction are the first ones.
  size_t size_ = 0;
  std::map<versioned_str_struct*, TransItem*> by_row_;
  std::deque<std::string> inserted_keys_;
};

struct Sto {
  static void start_transaction() {
    if (TThread::txn == nullptr) TThread::txn = new Transaction;
    TThread::txn->start();
  }

  static bool in_progress() { return TThread::txn != nullptr && TThread::txn->is_running(); }

  static void silent_abort() {
    if (in_progress()) TThread::txn->stop(/*has_committed=*/false);
  }

  [[noreturn]] static void abort() {
    silent_abort();
    throw Transaction::Abort();
  }

  static TransItem& new_item(const TObject* owner, int) {
    return TThread::txn->add_item(owner, nullptr);
  }

  static TransItem& item(const TObject* owner, versioned_str_struct* row) {
    return TThread::txn->find_or_add_item(owner, row);
  }
};

#endif
