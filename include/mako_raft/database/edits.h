// Finds out which of the edits in docs/mako.md this Mako has. Most would be missed only after a
// failover, when the data is already wrong.
#ifndef MAKO_RAFT_DATABASE_EDITS_H
#define MAKO_RAFT_DATABASE_EDITS_H

#include <cstdint>
#include <future>
#include <mako.hh>
#include <string>
#include <utility>

#include "batch.h"
#include "row_lookup.h"
#include "tables.h"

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

  // Those of version 0.3.0 are enough for TPC-C, without undo or wide timestamps.
  bool has_begun_new_edits() const {
    return has_wide_node || has_wide_counter || has_wide_transaction || declares_reclaim;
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
  Tables::attach_thread(kUndoThread);
  TThread::enable_multiverison();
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
  set_reclaim(&reclaim_versions, 0);

  const auto version_before = RowLookup::find(table, key)->version();
  run(true);
  edits.versions_deletes = RowLookup::find(table, key)->version() != version_before;

  edits.exposes_batch = pending_batch != nullptr;
  if (edits.exposes_batch) pending_batch->resetMemory();
}

// Call it before any other transaction. It also installs reclaim_versions.
inline Edits find_edits(mbta_wrapper& database) {
  Edits edits;
  mako::Node node{};
  --node.timestamp;  // wraps to its maximum
  const uint64_t highest_counter = node.timestamp;
  edits.has_wide_node = highest_counter > kWideLimit / kTimestampStep;
  edits.has_wide_counter = sizeof(Counter) == sizeof(uint64_t);
  edits.has_wide_transaction = sizeof TThread::txn->tid_unique_ == sizeof(uint64_t);
  // On a thread of its own, because Mako keeps a transaction's state in thread-local variables.
  std::async(std::launch::async, [&] { observe_transactions(database, edits); }).get();
  return edits;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_EDITS_H
