// Finds one of Mako's rows without a transaction, which would return only a copy of its value.
#ifndef MAKO_RAFT_DATABASE_ROW_LOOKUP_H
#define MAKO_RAFT_DATABASE_ROW_LOOKUP_H

#include <mako.hh>
#include <string_view>

#include "versions.h"

namespace mako_raft::detail {

using Tree = mbta_ordered_index::mbta_type;

// An explicit instantiation may name a private member, which saves an edit of Mako.
Tree& tree_of(mbta_ordered_index& table);
template <Tree mbta_ordered_index::*kTree>
struct TreeAccess {
  friend Tree& tree_of(mbta_ordered_index& table) { return table.*kTree; }
};
template struct TreeAccess<&mbta_ordered_index::mbta>;

struct RowLookup : Tree {
  // Returns null for an absent row. The caller must keep other threads from changing or erasing it.
  static StoredRow* find(abstract_ordered_index& table, std::string_view key) {
    Tree& tree = tree_of(static_cast<mbta_ordered_index&>(table));
    auto& thread = *mythreadinfo.ti;
    // Other threads may split the nodes on the way.
    thread.rcu_start();
    unlocked_cursor_type cursor(tree.*&RowLookup::table_,
                                lcdf::Str(key.data(), static_cast<int>(key.size())));
    StoredRow* const row = cursor.find_unlocked(thread) ? cursor.value() : nullptr;
    thread.rcu_stop();
    return row;
  }
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_ROW_LOOKUP_H
