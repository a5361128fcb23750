// The state that a thread needs to run Mako's transactions.
#ifndef MAKO_RAFT_DATABASE_EXECUTOR_H
#define MAKO_RAFT_DATABASE_EXECUTOR_H

#include <cstdint>
#include <mako.hh>
#include <memory>
#include <new>
#include <utility>
#include <vector>

#include "rcu.h"
#include "read_set.h"
#include "retired_versions.h"

namespace mako_raft::detail {

// Mako writes a thread's id into the locks that it holds. Workers and helpers have the lower ones.
constexpr int kLoaderThreadId = MAX_THREADS - 2;
constexpr int kOtherThreadId = MAX_THREADS - 1;

// This replaces Mako's thread_init, which opens a port for each worker and cannot be repeated. Mako
// never frees this state, so it passes from one thread to the next.
class Executor {
 public:
  // `retired` gets the versions that its transactions replace.
  Executor(int id, uint32_t partition, RetiredVersions* retired)
      : id_(id), partition_(partition), retired_(retired) {}
  Executor(const Executor&) = delete;
  Executor& operator=(const Executor&) = delete;

  // That of this thread. One that is not a worker, a helper or a loader gets its own.
  static Executor& current() {
    if (attached_ == nullptr) {
      static thread_local Executor own(kOtherThreadId, 0, nullptr);
      own.attach();
    }
    return *attached_;
  }

  // Makes it that of this thread.
  void attach() {
    detach();
    const BenchmarkConfig& settings = BenchmarkConfig::getInstance();
    TThread::set_id(id_);
    TThread::set_pid(static_cast<int>(partition_));
    TThread::set_is_micro(settings.getIsMicro());
    TThread::set_shard_index(static_cast<int>(settings.getShardIndex()));
    TThread::set_nshards(static_cast<int>(settings.getNshards()));
    TThread::set_warehouses(settings.getConfig() != nullptr
                                ? settings.getConfig()->warehouses
                                : static_cast<int>(settings.getNthreads()));
    TThread::isHomeWarehouse = true;
    TThread::enable_multiverison();
    exchange_with_thread();
    MakoTree::thread_init();
    attached_ = this;
  }

  // Call it between two transactions, before another thread attaches this thread's executor.
  static void detach() {
    if (attached_ != nullptr) std::exchange(attached_, nullptr)->exchange_with_thread();
  }

  // Call it before each transaction.
  void reset() {
    reads_.clear();
    for (TransItem* const item : items_with_keys_) {
      std::destroy_at(item);
      new (item) TransItem();
    }
    items_with_keys_.clear();
  }

  ReadSet& reads() { return reads_; }

  // Mako copies the key of an update into its item, and reuses the item without destroying it.
  void free_key_later(TransItem& item) { items_with_keys_.push_back(&item); }

  // Replaces Mako's reclamation, which can free the version that an undo needs. Mako calls it with
  // the Node of each new version.
  static void retire_previous_version(StoredRow* row, mako::Node* link) {
    if (RetiredVersions* const retired = current().retired_) retired->add_previous(*row, link);
  }

 private:
  void exchange_with_thread() {
    std::swap(transaction_, TThread::txn);
    std::swap(thread_, MakoTree::mythreadinfo.ti);
  }

  static inline thread_local Executor* attached_ = nullptr;

  const int id_;
  const uint32_t partition_;
  RetiredVersions* const retired_;
  // While it is attached, these are what the thread had before.
  Transaction* transaction_ = nullptr;
  threadinfo* thread_ = Rcu::make_thread();
  ReadSet reads_;
  std::vector<TransItem*> items_with_keys_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_EXECUTOR_H
