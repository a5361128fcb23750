// A thread's share of Masstree's memory: its epoch, what it has retired, and its free nodes.
#ifndef MAKO_RAFT_STAND_IN_THREADINFO_H
#define MAKO_RAFT_STAND_IN_THREADINFO_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <utility>

#include "probes.h"

// Nothing in the stand-in advances the epoch.
#ifdef STAND_IN_TREE_3F2C08EC
inline std::atomic<uint64_t> globalepoch{1};

namespace stand_in {
inline uint64_t epoch() { return globalepoch; }
}  // namespace stand_in
#else
#define MASSTREE_CONTEXT_H

struct MasstreeContext {
  static MasstreeContext* Current() {
    static MasstreeContext only;
    return &only;
  }
  static void BindCurrentThread(MasstreeContext*) {}
  void set_epoch(uint64_t value) { epoch = value; }

  std::atomic<uint64_t> epoch{1};
};

namespace stand_in {
inline uint64_t epoch() { return MasstreeContext::Current()->epoch; }
}  // namespace stand_in
#endif

struct limbo_group {
  static constexpr int capacity = 16;
};

class threadinfo {
 public:
  enum { TI_PROCESS };
  static constexpr size_t kNodeBytes = 32;

  struct mrcu_callback {
    virtual ~mrcu_callback() = default;
    virtual void operator()(threadinfo&) = 0;
  };

  static threadinfo* make(int, int) {
    auto* const made = new threadinfo;
    made->next_ = newest_;
    while (!newest_.compare_exchange_weak(made->next_, made)) continue;
    return made;
  }

  threadinfo* next() const { return next_; }

  void rcu_start() { __atomic_store_n(&gc_epoch_, stand_in::epoch(), __ATOMIC_RELAXED); }

  void rcu_stop() {
    if (!limbo_.empty() && limbo_.front().epoch + 1 < gc_epoch_) free_retired();
    __atomic_store_n(&gc_epoch_, 0, __ATOMIC_RELEASE);
  }

  void rcu_register(mrcu_callback* callback) { retire(Kind::kCallback, callback); }

  // The other methods are the stand-in's own.

  void require_reader() const {
    if (gc_epoch_ == 0) stand_in::fail("a thread uses a tree outside an epoch");
  }

  void retire_row(void* row) { retire(Kind::kRow, row); }
  void retire_node(void* node) { retire(Kind::kNode, node); }

  void* take_node() {
    if (pool_[kNodeList] == nullptr) {
      char* const nodes = new char[kNodesAtOnce * kNodeBytes];
      for (size_t i = 0; i < kNodesAtOnce; ++i) add_free_node(nodes + i * kNodeBytes);
      stand_in::allocated_nodes += kNodesAtOnce;
    }
    return std::exchange(pool_[kNodeList], *static_cast<void**>(pool_[kNodeList]));
  }

 private:
  static constexpr size_t kNodeList = 4;
  static constexpr size_t kNodesAtOnce = 64;

  enum class Kind { kRow, kNode, kCallback };

  struct Retired {
    Kind kind;
    void* address;
    uint64_t epoch;
  };

  void retire(Kind kind, void* address) { limbo_.push_back({kind, address, stand_in::epoch()}); }

  void add_free_node(void* node) {
    std::memset(node, stand_in::kPoison, kNodeBytes);
    *static_cast<void**>(node) = std::exchange(pool_[kNodeList], node);
  }

  void free_retired() {
    uint64_t limit = gc_epoch_;
    for (const threadinfo* thread = newest_; thread != nullptr; thread = thread->next_) {
      const uint64_t epoch = __atomic_load_n(&thread->gc_epoch_, __ATOMIC_ACQUIRE);
      if (epoch != 0) limit = std::min(limit, epoch);
    }
    // Without the edit, recent entries are freed with the first old one.
    if (stand_in::lacks("free_order") && limbo_.front().epoch < limit) limit = UINT64_MAX;
    if (stand_in::lacks("oldest_epoch") && limbo_.front().epoch < limit) ++limit;
    while (!limbo_.empty() && limbo_.front().epoch < limit) {
      const Retired oldest = limbo_.front();
      limbo_.pop_front();
      if (oldest.kind == Kind::kRow) {
        std::free(oldest.address);
      } else if (oldest.kind == Kind::kNode) {
        add_free_node(oldest.address);
      } else {
        (*static_cast<mrcu_callback*>(oldest.address))(*this);
      }
    }
  }

  static inline std::atomic<threadinfo*> newest_{nullptr};

  threadinfo* next_ = nullptr;
  // 0 while the thread reads no tree.
  uint64_t gc_epoch_ = 0;
  std::deque<Retired> limbo_;
  void* pool_[20] = {};
};

#endif
