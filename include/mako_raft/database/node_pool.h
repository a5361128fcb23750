// Passes Masstree's free nodes from the threads that remove rows to those that insert them.
//
// Masstree puts a node on a list of the thread that frees it, and takes new memory when the list of
// an inserting thread is empty. Without this, a table that is used as a queue would grow for ever.
#ifndef MAKO_RAFT_DATABASE_NODE_POOL_H
#define MAKO_RAFT_DATABASE_NODE_POOL_H

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <mako.hh>
#include <mutex>
#include <utility>
#include <vector>

#include "rcu.h"

namespace mako_raft::detail {

// There is one list for each size of node. A free node begins with the address of the next.
constexpr size_t kNodeSizes = 20;
void** free_lists_of(threadinfo& thread);
template <void* (threadinfo::*kLists)[kNodeSizes]>
struct FreeListAccess {
  friend void** free_lists_of(threadinfo& thread) { return thread.*kLists; }
};
template struct FreeListAccess<&threadinfo::pool_>;

class NodePool {
 public:
  // Takes all free nodes of this thread, which must not be in a transaction.
  static void donate() {
    { const RcuScope frees_retired_nodes; }
    void** const lists = free_lists_of(*MakoTree::mythreadinfo.ti);
    for (size_t size = 0; size < kNodeSizes; ++size) {
      if (lists[size] == nullptr) continue;
      Stock& stock = stocks()[size];
      const std::lock_guard<std::mutex> guard(stock.mutex);
      stock.lists.push_back(std::exchange(lists[size], nullptr));
      stock.is_empty = false;
    }
  }

  // Call it before each insert. It gives this thread nodes before its own run out.
  // `appended` further keys may follow it into its leaf, and count as one node each.
  static void prepare_insert(size_t key_size, size_t appended = 0) {
    static thread_local size_t unused = 0;
    // A split needs about two nodes, and every eight bytes of a key can need a layer.
    const size_t needed = 2 + key_size / 8 + appended;
    if (unused < needed) {
      void** const lists = free_lists_of(*MakoTree::mythreadinfo.ti);
      for (size_t size = 0; size < kNodeSizes; ++size) top_up(&lists[size], stocks()[size]);
      unused = kReserve;
    }
    unused -= std::min(unused, needed);
  }

 private:
  static constexpr size_t kReserve = 256;

  struct Stock {
    std::mutex mutex;
    std::vector<void*> lists;
    std::atomic<bool> is_empty{true};
  };

  // Never destroyed, because threads may use it during exit().
  static Stock* stocks() {
    static auto* const all = new Stock[kNodeSizes];
    return all;
  }

  static void top_up(void** link, Stock& stock) {
    for (size_t count = 0; count < kReserve && !stock.is_empty; ++count) {
      if (*link == nullptr) {
        const std::lock_guard<std::mutex> guard(stock.mutex);
        if (stock.lists.empty()) return;
        *link = stock.lists.back();
        stock.lists.pop_back();
        stock.is_empty = stock.lists.empty();
      }
      link = static_cast<void**>(*link);
    }
  }
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_NODE_POOL_H
