// Finds out which of the edits in docs/mako.md this Mako has. Most would be missed only after a
// failover, when the data is already wrong.
#ifndef MAKO_RAFT_DATABASE_EDITS_H
#define MAKO_RAFT_DATABASE_EDITS_H

#include <cstdint>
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

struct Edits {
  bool exposes_batch = false;
  // The others are new since version 0.3.0.
  bool has_wide_node = false;
  bool has_wide_counter = false;
  bool has_wide_transaction = false;
  bool declares_reclaim = false;
  bool calls_reclaim = false;
  bool versions_deletes = false;
  // The last three are new since version 0.4.0.
  bool guards_empty_leaves = false;
  bool frees_in_order = false;
  std::vector<std::string> missing_removal_edits = {};

  // Those of version 0.3.0 are enough for TPC-C, without undo or wide timestamps.
  bool has_begun_new_edits() const {
    return has_wide_node || has_wide_counter || has_wide_transaction || declares_reclaim;
  }

  // Masstree removes empty layers while it frees memory.
  bool allows_freeing() const { return frees_in_order && missing_removal_edits.empty(); }
  // Purging empties leaves and frees rows all the time.
  bool allows_purging() const { return calls_reclaim && guards_empty_leaves && allows_freeing(); }

  // A build with only the edits of an earlier release keeps running.
  std::vector<std::string> warnings() const {
    const auto warning = [](const std::string& edit, const std::string& consequence) {
      return "Mako lacks the edit of " + edit + " that docs/mako.md describes, so " + consequence +
             ", and deleted rows are not purged. Make the edit and rebuild";
    };
    std::vector<std::string> texts;
    if (!calls_reclaim) {
      texts.emplace_back(
          "Mako has only the edits of version 0.3.0, so a deposed leader must reload, and the "
          "shard stops after 420 million transactions; see docs/mako.md");
    }
    if (!guards_empty_leaves) {
      texts.push_back(warning("masstree/masstree_struct.hh",
                              "concurrent inserts can LOSE A DURABLE ROW or crash the leader"));
    }
    if (!frees_in_order) {
      texts.push_back(warning("masstree/kvthread.cc", "aborted inserts leak their memory"));
    }
    for (const std::string& edit : missing_removal_edits) {
      texts.push_back(warning(edit, "it is not safe to remove keys"));
    }
    return texts;
  }

  // Empty if none is missing.
  std::string missing(bool needs_new_edits) const {
    const std::pair<bool, const char*> edits[] = {
        {exposes_batch, "the assignment of pending_batch in sto/Transaction.cc"},
        {has_wide_node || !needs_new_edits, "the 48 bits of Node::timestamp in lib/common.h"},
        {has_wide_counter || !needs_new_edits, "the 64-bit local_replica_id in sto/sync_util.hh"},
        {has_wide_transaction || !needs_new_edits, "the 64-bit tid_unique_ in sto/Transaction.hh"},
        {declares_reclaim || !needs_new_edits, "the member reclaim in sto/multiversion.hh"},
        {calls_reclaim || !needs_new_edits, "the call of reclaim in sto/multiversion.hh"},
        {versions_deletes || !needs_new_edits,
         "the new version after a delete in sto/MassTrans.hh"},
    };
    std::string names;
    for (const auto& [is_made, name] : edits) {
      if (!is_made) names += (names.empty() ? "" : "; ") + std::string(name);
    }
    return names;
  }
};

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
  static bool was_reclaim_called = false;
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

  was_reclaim_called = false;
  edits.declares_reclaim =
      set_reclaim([](StoredRow*, mako::Node*) { was_reclaim_called = true; }, 0);
  run(false);
  run(false);
  edits.calls_reclaim = was_reclaim_called;

  const auto word = [&] {
    const RcuScope reading;
    return Observation::word_of(*Tree(table).find(key));
  };
  const uint64_t word_before = word();
  run(true);
  edits.versions_deletes = word() != word_before;
  set_reclaim(&Executor::retire_previous_version, 0);
  rows_own_old_versions = !edits.calls_reclaim;

  edits.exposes_batch = pending_batch != nullptr;
  if (edits.exposes_batch) pending_batch->resetMemory();
}

// Without the guard, an empty leaf compares a key with whatever its first slot held last, and a
// lookup then stays in a leaf that has been split.
inline bool guards_empty_leaves(mbta_wrapper& database) {
  mbta_ordered_index table("probe", kFirstTable, &database);
  const Tree tree(table);
  const RcuScope reading;
  for (const char* const key : {"z", "a"}) tree.insert(key, make_row("value", 0));
  for (const char* const key : {"z", "a"}) tree.erase(key);
  return tree.is_beyond_its_leaf("m");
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
  return true;
}

// Call it before any other transaction. It also installs Executor::retire_previous_version, and
// lets Masstree free memory if that is safe.
inline Edits find_edits(mbta_wrapper& database) {
  Edits edits;
  mako::Node node{};
  --node.timestamp;  // wraps to its maximum
  const uint64_t highest_counter = node.timestamp;
  edits.has_wide_node = highest_counter > kWideLimit / kTimestampStep;
  edits.has_wide_counter = sizeof(Counter) == sizeof(uint64_t);
  edits.has_wide_transaction = sizeof TThread::txn->tid_unique_ == sizeof(uint64_t);
  Rcu::let_masstree_free(true);
  edits.frees_in_order = frees_in_order();
  edits.missing_removal_edits = find_missing_removal_edits();
  Rcu::let_masstree_free(edits.allows_freeing());
  // On a thread of its own, because Mako keeps a transaction's state in thread-local variables.
  std::async(std::launch::async, [&] {
    observe_transactions(database, edits);
    edits.guards_empty_leaves = guards_empty_leaves(database);
  }).get();
  return edits;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_EDITS_H
