// Appends sorted keys to a leaf of Masstree, without a search from the root for each.
//
// Masstree is a trie of B-trees, or layers. Each orders its keys by a slice of eight bytes. A leaf
// keeps them in any of its slots, and readers see only the slots that its permutation lists.
#ifndef MAKO_RAFT_DATABASE_LEAF_H
#define MAKO_RAFT_DATABASE_LEAF_H

#include <cstddef>
#include <cstring>
#include <mako.hh>
#include <mutex>
#include <string_view>

#include "rcu.h"
#include "versions.h"

namespace mako_raft::detail {

struct KeyedRow {
  std::string_view key;
  StoredRow* row;
};

// Names a protected type.
struct LeafName : MakoTree {
  using Type = cursor_type::leaf_type;
};
using Leaf = LeafName::Type;

// An explicit instantiation may name a private member, which saves an edit of Mako.
inline void assign_key(Leaf& leaf, int slot, const Leaf::key_type& key);
template <void (Leaf::*kAssign)(int, const Leaf::key_type&, threadinfo&)>
struct LeafAccess {
  friend void assign_key(Leaf& leaf, int slot, const Leaf::key_type& key) {
    (leaf.*kAssign)(slot, key, *MakoTree::mythreadinfo.ti);
  }
};
template struct LeafAccess<&Leaf::assign>;

// Whether `key` belongs to the layer below the first `depth` bytes of `member`.
inline bool shares_layer(std::string_view key, std::string_view member, size_t depth) {
  constexpr size_t kSliceBytes = 8;
  if (key.size() <= depth) return false;
  for (size_t at = 0; at < depth; at += kSliceBytes) {
    if (std::memcmp(&key[at], &member[at], kSliceBytes) != 0) return false;
  }
  return true;
}

// If `leaf` ends its layer with the row `last`, this adds the rows that follow `last` for as long
// as they need neither a split nor another layer. Returns the first row that was not added.
inline const KeyedRow* append_to_leaf(Leaf& leaf, const KeyedRow* last, const KeyedRow* end) {
  const KeyedRow* next = last + 1;
  const std::lock_guard<Leaf> guard(leaf);
  Leaf::permuter_type order = leaf.permutation();
  // After a removal, a reader may still use a free slot, and the leaf may have left the tree.
  if (leaf.modstate_ != Leaf::modstate_insert || leaf.safe_next() != nullptr) return next;
  int slot = order[order.size() - 1];
  if (leaf.is_layer(slot) || leaf.lv_[slot].value() != last->row) return next;

  const size_t depth = last->key.size() - leaf.get_key(slot).length();
  for (; next != end && order.size() < Leaf::width; ++next) {
    if (!shares_layer(next->key, last->key, depth)) break;
    const Leaf::key_type rest(next->key.data() + depth, static_cast<int>(next->key.size() - depth));
    // Slot 0 holds the leaf's lower bound even while it is free.
    if (rest.ikey() <= leaf.ikey(slot) || order.back() == 0) break;
    slot = order.insert_from_back(order.size());
    assign_key(leaf, slot, rest);
    leaf.lv_[slot].value() = next->row;
    // Once for each key, because assign_key preserves only the suffixes of listed keys.
    __atomic_store_n(&leaf.permutation_, order.value(), __ATOMIC_RELEASE);
  }
  return next;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_LEAF_H
