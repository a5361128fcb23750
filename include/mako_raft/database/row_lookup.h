// Finds Mako's rows and keys without a transaction, which would return only copies of the values.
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

  // Calls `visit` with each key from `from` on and its row, in order, until it returns false. It
  // sees every key that no other thread inserts or erases meanwhile.
  template <class Visit>
  static void for_each_key(abstract_ordered_index& table, std::string_view from, Visit visit) {
    Tree& tree = tree_of(static_cast<mbta_ordered_index&>(table));
    auto& thread = *mythreadinfo.ti;
    KeyScanner<Visit> scanner{visit};
    thread.rcu_start();
    (tree.*&RowLookup::table_)
        .scan(lcdf::Str(from.data(), static_cast<int>(from.size())), true, scanner, thread);
    thread.rcu_stop();
  }

 private:
  template <class Visit>
  struct KeyScanner {
    Visit& visit;

    template <class Stack, class Key, class Thread>
    void visit_leaf(const Stack&, const Key&, Thread&) {}

    template <class Key, class Thread>
    bool visit_value(const Key& key, StoredRow* row, Thread&) {
      const lcdf::Str text = key.full_string();
      return visit(std::string_view(text.data(), text.length()), row);
    }
  };
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_ROW_LOOKUP_H
