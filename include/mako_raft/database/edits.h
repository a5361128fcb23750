// Checks that this Mako has every edit in docs/mako-edits.md, and that those that were made by
// hand are right. Most would be missed only after a failover, when the data is already wrong.
#ifndef MAKO_RAFT_DATABASE_EDITS_H
#define MAKO_RAFT_DATABASE_EDITS_H

#include <cstdint>
#include <cstring>
#include <future>
#include <mako.hh>
#include <string>
#include <utility>
#include <vector>

#include "batch.h"
#include "executor.h"
#include "rcu.h"
#include "removal_edits.h"
#include "schema.h"
#include "tree.h"

namespace mako_raft::detail {

constexpr const char* kEditAdvice =
    ". Run `mako-raft prepare-mako DIR` on Mako's tree and rebuild. If the command refuses a file "
    "that was edited by hand, restore that file first";

inline std::string describe_missing_edits(const std::string& names) {
  return "Mako lacks edits that docs/mako-edits.md describes: " + names + kEditAdvice;
}

struct Edits {
  bool exposes_batch = false;
  bool has_wide_node = false;
  bool has_wide_counter = false;
  bool has_wide_transaction = false;
  bool declares_reclaim = false;
  bool calls_reclaim = false;
  bool versions_deletes = false;
  bool guards_empty_leaves = false;
  bool frees_in_order = false;
  RemovalEdits removal = {};
  // Only a faulty edit causes these.
  bool reclaims_twice = false;
  bool misreads_leaves = false;

  // Masstree removes empty layers while it frees memory.
  bool allows_freeing() const {
    return frees_in_order && removal.missing.empty() && removal.faulty.empty();
  }

  // Empty if none is missing.
  std::string missing() const {
    const std::pair<bool, const char*> edits[] = {
        {exposes_batch, "the assignment of pending_batch in sto/Transaction.cc"},
        {has_wide_node, "the 48 unsigned bits of Node::timestamp in lib/common.h"},
        {has_wide_counter, "the 64-bit local_replica_id in sto/sync_util.hh"},
        {has_wide_transaction, "the 64-bit tid_unique_ in sto/Transaction.hh"},
        {declares_reclaim, "the member reclaim in sto/multiversion.hh"},
        {calls_reclaim, "the call of reclaim directly before lazyReclaim in sto/multiversion.hh"},
        {!reclaims_twice, "the else between reclaim and lazyReclaim in sto/multiversion.hh"},
        {versions_deletes, "the new version after a delete in sto/MassTrans.hh"},
        {guards_empty_leaves, "the test for an empty leaf in masstree/masstree_struct.hh"},
        {frees_in_order, "the order of freeing in masstree/kvthread.cc"},
        {!misreads_leaves, "the index of the last key in the leaf in masstree/masstree_struct.hh"},
        {removal.faulty.empty(), removal.faulty.c_str()},
    };
    std::string names;
    const auto add = [&](const std::string& name) { names += (names.empty() ? "" : "; ") + name; };
    for (const auto& [is_made, name] : edits) {
      if (!is_made) add(name);
    }
    for (const std::string& place : removal.missing) add("the edit of " + place);
    return names;
  }
};

// More bits would lengthen the padding of each value, which calls between shards carry.
template <class Node>
bool is_wide_node() {
  Node node{};
  --node.timestamp;  // wraps to its maximum
  return static_cast<uint64_t>(node.timestamp) == (uint64_t{1} << 48U) - 1;
}

using ReclaimFunction = void (*)(StoredRow*, mako::Node*);

// Returns whether Mako has that member. Pass 0, which prefers this overload.
template <class Values = MultiVersionValue>
auto set_reclaim(ReclaimFunction function, int) -> decltype(Values::reclaim = function, true) {
  Values::reclaim = function;
  return true;
}
inline bool set_reclaim(ReclaimFunction, ...) { return false; }

// Inserts, updates and deletes a row of a scratch table, as a worker would.
inline void observe_transactions(mbta_wrapper& database, Edits& edits) {
  // The version that each call of reclaim was given.
  static std::vector<const char*> reclaimed;
  Executor::current();
  mbta_ordered_index table("probe", kFirstTable, &database);
  const std::string key = "key";
  const std::string value = mako::Encode("value");
  str_arena arena;
  const auto run = [&](bool deletes) {
    void* const transaction = database.new_txn(0, arena, nullptr);
    deletes ? table.remove(transaction, key) : void(table.put(transaction, key, value));
    database.commit_txn(transaction);
  };

  const auto stored = [&]() -> StoredRow& {
    const RcuScope reading;
    return *Tree(table).find(key);
  };
  const auto note_reclaim = [](StoredRow* row, mako::Node* link) {
    mako::Node node;
    std::memcpy(&node, static_cast<void*>(link), sizeof node);
    // The row must show the new version already.
    if (row->data() != node.data) reclaimed.push_back(node.data);
  };

  reclaimed.clear();
  edits.declares_reclaim = set_reclaim(note_reclaim, 0);
  run(false);
  const char* const inserted = stored().data();
  // Mako counts the calls of its own lazyReclaim there.
  const int lazy_reclaims = TThread::counter();
  run(false);
  edits.calls_reclaim = reclaimed.size() == 1 && reclaimed[0] == inserted;
  edits.reclaims_twice = edits.calls_reclaim && TThread::counter() != lazy_reclaims;

  const uint64_t word_before = Observation::word_of(stored());
  run(true);
  edits.versions_deletes = Observation::word_of(stored()) != word_before;
  set_reclaim(&Executor::retire_previous_version, 0);

  edits.exposes_batch = pending_batch != nullptr;
  if (edits.exposes_batch) pending_batch->resetMemory();
}

// Without the guard, an empty leaf compares a key with whatever its first slot held last, and a
// lookup then stays in a leaf that has been split.
inline void observe_leaves(mbta_wrapper& database, Edits& edits) {
  mbta_ordered_index table("probe", kFirstTable, &database);
  const Tree tree(table);
  const RcuScope reading;
  for (const char* const key : {"z", "a"}) tree.insert(key, make_row("value", 0));
  // The last key is not in the last slot.
  edits.misreads_leaves = tree.is_beyond_its_leaf("z") || !tree.is_beyond_its_leaf("zz");
  for (const char* const key : {"z", "a"}) tree.erase(key);
  edits.guards_empty_leaves = tree.is_beyond_its_leaf("m");
}

// Masstree must free everything that is old enough and nothing else, also at the end of one of its
// blocks, and must not forget what is retired while it frees.
inline bool frees_in_order() {
  struct Retired : threadinfo::mrcu_callback {
    int calls = 0;
    Retired* next = nullptr;
    void operator()(threadinfo& thread) override {
      ++calls;
      if (next != nullptr) thread.rcu_register(next);
    }
  };
  // It is not used again, so it may keep addresses on this stack.
  threadinfo& thread = *Rcu::make_thread();
  const auto age = [] {
    for (int epoch = 0; epoch < 4; ++epoch) Rcu::advance();
  };
  const auto free_old = [&] {
    thread.rcu_start();
    thread.rcu_stop();
  };
  Retired old;
  Retired recent;
  Retired nested;
  recent.next = &nested;
  for (int count = 0; count < limbo_group::capacity; ++count) thread.rcu_register(&old);
  age();
  thread.rcu_register(&recent);
  free_old();
  if (old.calls != limbo_group::capacity || recent.calls != 0) return false;
  for (int round = 0; round < 2; ++round) {
    age();
    free_old();
    if (recent.calls != 1 || nested.calls != round) return false;
  }
  // The first of these rounds empties a block exactly at its end.
  for (const int count : {limbo_group::capacity - 2, 1}) {
    old.calls = 0;
    for (int i = 0; i < count; ++i) thread.rcu_register(&old);
    age();
    free_old();
    if (old.calls != count) return false;
  }
  // A reader may still use what was retired in its own epoch.
  Retired in_use;
  thread.rcu_register(&old);
  Rcu::advance();
  thread.rcu_register(&in_use);
  for (uint64_t lag = Rcu::epoch() - Rcu::oldest_in_use(); lag > 0; --lag) Rcu::advance();
  free_old();
  return in_use.calls == 0;
}

// Call it before any other transaction. It also installs Executor::retire_previous_version, and
// lets Masstree free memory if that is safe.
inline Edits find_edits(mbta_wrapper& database) {
  Edits edits;
  edits.has_wide_node = is_wide_node<mako::Node>();
  edits.has_wide_counter = sizeof(Counter) == sizeof(uint64_t);
  edits.has_wide_transaction = sizeof TThread::txn->tid_unique_ == sizeof(uint64_t);
  Rcu::let_masstree_free(true);
  edits.frees_in_order = frees_in_order();
  edits.removal = find_removal_edits();
  Rcu::let_masstree_free(edits.allows_freeing());
  // On a thread of its own, because Mako keeps a transaction's state in thread-local variables.
  std::async(std::launch::async, [&] {
    observe_transactions(database, edits);
    observe_leaves(database, edits);
  }).get();
  return edits;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_EDITS_H
