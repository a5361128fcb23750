// Executes transactions on a mako_raft::Database. See docs/mako.md.
#ifndef MAKO_RAFT_WORKER_H
#define MAKO_RAFT_WORKER_H

#include <cstddef>
#include <exception>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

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

  std::optional<std::string> get(Table& table, const std::string& key) {
    count(key, 0);
    if (const auto own = writes_.find({&table, key}); own != writes_.end()) {
      if (!own->second) return std::nullopt;
      return own->second->substr(0, own->second->size() - mako::EXTRA_BITS_FOR_VALUE);
    }
    std::string value;
    const bool exists = table.get(handle_, key, value);
    // Mako reports this conflict without an exception.
    if (TThread::transget_without_throw) throw abstract_db::abstract_abort_exception();
    if (!exists) return std::nullopt;
    return value;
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

  explicit Txn(void* handle) : handle_(handle) {}

  void count(const std::string& key, size_t value_bytes) {
    if (key.empty() || key.size() > kMaxKeyBytes) {
      throw std::invalid_argument("a key must have 1 to 1,000 bytes");
    }
    bytes_ += key.size() + value_bytes;
    operations_ += 1 + key.size() / 16;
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
  std::map<std::pair<Table*, std::string>, std::optional<std::string>> writes_;
  size_t operations_ = 0;
  size_t bytes_ = 0;
};

// Makes its thread a worker. Create one on each worker thread after Database::start, on followers
// too, and keep it for as long as the thread runs. An idle worker holds nothing up.
class Worker {
 public:
  explicit Worker(Database& database) : database_(database) { database_.thread_init(false); }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;
  ~Worker() { database_.thread_end(); }

  // Calls function(Txn&) and commits, and retries both after a conflict. The transaction is not
  // durable yet; check Database::outcome. Returns no receipt if this replica is not executing
  // transactions.
  //
  // If the function throws any other exception, nothing is written, and the exception is rethrown
  // if the reads before it were consistent. The function must not wait for an outcome or block for
  // long, because no later transaction of any worker becomes durable meanwhile.
  template <class Function>
  std::optional<Receipt> execute(const Function& function) {
    while (database_.try_enter()) {
      arena_.reset();
      Txn txn(database_.new_txn(0, arena_, nullptr));
      try {
        const std::exception_ptr error = attempt(function, txn);
        if (!error) txn.pass_writes_to_mako();
        database_.commit_txn(txn.handle_);
        if (error) std::rethrow_exception(error);
        return Database::last_receipt();
      } catch (const abstract_db::abstract_abort_exception&) {
        database_.abort_txn(txn.handle_);
        // The other transaction may be waiting for this core.
        std::this_thread::yield();
      }
    }
    return std::nullopt;
  }

 private:
  // A conflict is rethrown. Any other exception is returned.
  template <class Function>
  static std::exception_ptr attempt(const Function& function, Txn& txn) {
    try {
      function(txn);
      return nullptr;
    } catch (const abstract_db::abstract_abort_exception&) {
      throw;
    } catch (...) {
      return std::current_exception();
    }
  }

  Database& database_;
  str_arena arena_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_WORKER_H
