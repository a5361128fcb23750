// The stand-in's tables and transactions.
#ifndef MAKO_RAFT_STAND_IN_DATABASE_H
#define MAKO_RAFT_STAND_IN_DATABASE_H

#include <cstdint>
#include <cstdlib>
#include <deque>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "batch.h"
#include "rows.h"
#include "settings.h"
#include "validation.h"

struct str_arena {
  void reset() {}
};

class mbta_ordered_index;

namespace stand_in {

struct PendingWrite {
  mbta_ordered_index* table;
  std::string key;
  // Absent for a deletion.
  std::optional<std::string> stored;
};

inline thread_local std::vector<PendingWrite> pending_writes;

inline bool is_tombstone(const std::string& stored) {
  return stored.size() == 1 + mako::EXTRA_BITS_FOR_VALUE && stored[0] == 'B';
}

}  // namespace stand_in

struct abstract_ordered_index {
  struct scan_callback {
    virtual ~scan_callback() = default;
    virtual bool invoke(const char*, size_t, const std::string&) = 0;
  };

  virtual ~abstract_ordered_index() = default;
  virtual int get_table_id() const = 0;
  virtual bool get(void*, lcdf::Str key, std::string& value, size_t = 0) = 0;
  virtual const char* put(void*, lcdf::Str key, const std::string& stored) = 0;
  virtual void remove(void*, lcdf::Str key) = 0;
  virtual void shard_scan(const std::string& from, const std::string* before, scan_callback&) = 0;
  virtual void scan(void*, const std::string& from, const std::string* before,
                    scan_callback& callback, str_arena*) {
    shard_scan(from, before, callback);
  }

  // Only a table of another shard gets these calls.
  virtual const char* insert(void*, lcdf::Str, const std::string&) { std::abort(); }
  virtual void scanRemoteOne(void*, const std::string&, const std::string&, std::string&) {
    std::abort();
  }
  virtual void rscan(void*, const std::string&, const std::string*, scan_callback&, str_arena*) {
    std::abort();
  }
  virtual const char* put_mbta(void*, lcdf::Str, bool (*)(const std::string&, const std::string&),
                               const std::string&) {
    std::abort();
  }
};

class mbta_ordered_index : public abstract_ordered_index {
 public:
  using mbta_type = stand_in::Tree;

  mbta_ordered_index(const std::string&, int id, void*, bool = false) : id_(id) {}

  int get_table_id() const override { return id_; }
  size_t size() { return mbta.rows().by_key.size(); }

  bool get(void*, lcdf::Str key, std::string& value, size_t = 0) override {
    if (!stand_in::versions.observe({this, key})) TThread::transget_without_throw = true;
    const versioned_str_struct* const row = mbta.rows().find(key);
    const std::lock_guard<std::mutex> guard(mbta.rows().mutex);
    if (row == nullptr || stand_in::is_tombstone(row->copy())) return false;
    value.assign(row->data(), row->length() - mako::EXTRA_BITS_FOR_VALUE);
    return true;
  }

  const char* put(void*, lcdf::Str key, const std::string& stored) override {
    stand_in::pending_writes.push_back({this, key, stored});
    return nullptr;
  }

  void remove(void*, lcdf::Str key) override {
    if (mbta.rows().find(key) != nullptr) stand_in::pending_writes.push_back({this, key, {}});
  }

  // Like Mako's scan, it gives up after ten hidden tombstones.
  void shard_scan(const std::string& from, const std::string* before,
                  scan_callback& callback) override {
    const auto& rows = mbta.rows().by_key;
    const auto end = before != nullptr ? rows.lower_bound(*before) : rows.end();
    int hidden = 0;
    for (auto row = rows.lower_bound(from); row != end && hidden <= 10; ++row) {
      const std::string stored = row->second->copy();
      if (TThread::keeps_versions && stand_in::is_tombstone(stored)) {
        ++hidden;
      } else if (!callback.invoke(row->first.data(), row->first.size(), stored)) {
        return;
      }
    }
  }

  void install(const std::string& key, const std::optional<std::string>& stored) {
    stand_in::Rows& rows = mbta.rows();
    const std::lock_guard<std::mutex> guard(rows.mutex);
    versioned_str_struct*& row = rows.by_key[key];
    if (row == nullptr) {
      row = versioned_str_struct::create(stored.value_or(""));
      const mako::Node node = {TThread::txn->tid_unique_, 0, nullptr};
      if (TThread::keeps_versions) stand_in::write_node(row->data(), row->length(), node);
    } else if (TThread::keeps_versions) {
      stand_in::add_version(*row, stored.value_or(mako::Encode("B")));
      const bool versions_deletes = sizeof(stand_in::Counter) == 8 && !stand_in::lacks("delete");
      if (stored || versions_deletes) ++row->version();
    } else {
      // The headers update rows in place, so this can only be an erasure.
      if (stored) std::abort();
      std::free(row);
      rows.by_key.erase(key);
    }
  }

 private:
  const int id_;
  mbta_type mbta;
};

struct abstract_db {
  struct abstract_abort_exception {};
  enum TxnProfileHint { HINT_DEFAULT };

  virtual ~abstract_db() = default;
  virtual abstract_ordered_index* get_index_by_table_id(int id) = 0;
  virtual abstract_ordered_index* open_index(const std::string& name, int shard) = 0;
  virtual void thread_init(bool is_loader, int source) = 0;
  virtual void thread_end() = 0;
  virtual void* new_txn(uint64_t, str_arena&, void*, TxnProfileHint = HINT_DEFAULT) = 0;
  virtual bool commit_txn(void*) = 0;
  virtual bool commit_txn_no_paxos(void*) = 0;
  virtual void abort_txn(void*) = 0;
  virtual void abort_txn_local(void*) = 0;
};

class mbta_wrapper : public abstract_db {
 public:
  void init() {
    const auto shards = static_cast<int>(BenchmarkConfig::getInstance().getNshards());
    for (int id = 0; id <= shards * mako::NUM_TABLES_PER_SHARD; ++id) {
      global_table_instances.push_back(&tables_.emplace_back("", id, this));
    }
  }

  abstract_ordered_index* get_index_by_table_id(int id) override {
    return global_table_instances.at(id);
  }
  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    std::map<std::string, int>& ids = opened_tables_[shard];
    const int next = shard * mako::NUM_TABLES_PER_SHARD + static_cast<int>(ids.size()) + 1;
    return global_table_instances.at(ids.emplace(name, next).first->second);
  }

  void thread_init(bool is_loader, int) override {
    TThread::keeps_versions = true;
    TThread::partition = is_loader ? 1 : started_workers_++;
  }
  void thread_end() override {}

  void* new_txn(uint64_t, str_arena&, void*, TxnProfileHint = HINT_DEFAULT) override {
    static thread_local stand_in::Transaction transaction;
    if (is_serial()) transaction_mutex_.lock();
    stand_in::pending_checks.clear();
    TThread::transget_without_throw = false;
    transaction = {};
    TThread::txn = &transaction;
    return nullptr;
  }

  bool commit_txn(void*) override {
    for (const stand_in::PendingWrite& write : stand_in::pending_writes) {
      if (!stand_in::versions.try_lock({write.table, write.key})) throw abstract_abort_exception();
    }
    if (!stand_in::pending_writes.empty()) {
      TThread::txn->tid_unique_ =
          __sync_fetch_and_add(&sync_util::sync_logger::local_replica_id, 1);
    }
    for (const auto& check : stand_in::pending_checks) {
      if (!check()) throw abstract_abort_exception();
    }
    const std::vector<stand_in::Write> writes = install();
    if (!writes.empty())
      stand_in::log_transaction(uint64_t{10} * TThread::txn->tid_unique_, writes);
    return true;
  }

  bool commit_txn_no_paxos(void*) override {
    // As in Mako, the counter catches up with the transaction by a difference of 32 bits.
    auto& counter = sync_util::sync_logger::local_replica_id;
    if (const auto lag = static_cast<int32_t>(TThread::txn->tid_unique_ - counter); lag > 0)
      counter += lag;
    install();
    return true;
  }

  void abort_txn(void*) override { end(/*has_written=*/false); }
  void abort_txn_local(void*) override { end(/*has_written=*/false); }

 protected:
  std::vector<mbta_ordered_index*> global_table_instances;

 private:
  std::vector<stand_in::Write> install() {
    std::vector<stand_in::Write> writes;
    for (const auto& [table, key, stored] : stand_in::pending_writes) {
      table->install(key, stored);
      const auto id =
          static_cast<uint16_t>(table->get_table_id() | (stored ? 0 : stand_in::kDeletion));
      writes.push_back(
          {id, key, stored ? stored->substr(0, stored->size() - mako::EXTRA_BITS_FOR_VALUE) : "B"});
    }
    end(/*has_written=*/true);
    return writes;
  }

  void end(bool has_written) {
    for (const stand_in::PendingWrite& write : std::exchange(stand_in::pending_writes, {})) {
      stand_in::versions.unlock_if_held({write.table, write.key}, has_written);
    }
    if (is_serial()) transaction_mutex_.unlock();
  }

  static bool is_serial() { return BenchmarkConfig::getInstance().getNshards() == 1; }

  std::mutex transaction_mutex_;
  std::deque<mbta_ordered_index> tables_;
  std::map<int, std::map<std::string, int>> opened_tables_;
  int started_workers_ = 0;
};

#endif
