// A search in Masstree that reads one node at a time, and prefetches the next.
//
// A plain search waits for memory at each node. Several of these take turns, so their waits
// overlap. One that meets a concurrent change just gives up, so only a row that it finds is
// certain.
#ifndef MAKO_RAFT_DATABASE_DESCENT_H
#define MAKO_RAFT_DATABASE_DESCENT_H

#include <mako.hh>
#include <string_view>

#include "versions.h"

namespace mako_raft::detail {

// It needs an RcuScope. `Node` is Masstree's node_base.
template <class Node>
class Descent {
 public:
  // It has ended without a row.
  Descent() = default;
  Descent(const Node* root, std::string_view key)
      : node_(root), key_(key.data(), static_cast<int>(key.size())) {}

  bool has_ended() const { return node_ == nullptr; }
  // The key had this row at some moment of the search. Null proves nothing.
  StoredRow* row() const { return row_; }

  void step() {
    const Node* const node = node_;
    const auto version = node->stable();
    const Node* next = nullptr;
    StoredRow* row = nullptr;
    if (seeks_root_ && !version.is_root()) {
      // The pointer to a layer is not updated when its root splits.
      if (const Node* const parent = node->maybe_parent(); parent != node) next = parent;
    } else if (version.isleaf()) {
      next = search(static_cast<const Leaf&>(*node), row);
      seeks_root_ = true;
    } else {
      const auto& internode = static_cast<const Internode&>(*node);
      next = internode.child_[Internode::bound_type::upper(key_, internode)];
      seeks_root_ = false;
    }
    const bool is_valid = !version.deleted() && !node->has_changed(version);
    node_ = is_valid ? next : nullptr;
    row_ = is_valid ? row : nullptr;
    if (node_ != nullptr) node_->prefetch_full();
  }

 private:
  using Leaf = typename Node::leaf_type;
  using Internode = typename Node::internode_type;

  // Returns the next layer, if the key continues there.
  const Node* search(const Leaf& leaf, StoredRow*& row) {
    const int slot = Leaf::bound_type::lower(key_, leaf).p;
    if (slot < 0) return nullptr;
    const auto value = leaf.lv_[slot];
    const int match = leaf.ksuf_matches(slot, key_);
    if (match > 0) row = value.value();
    if (match >= 0) return nullptr;
    key_.shift_by(-match);
    return value.layer();
  }

  const Node* node_ = nullptr;
  typename Node::key_type key_;
  bool seeks_root_ = true;
  StoredRow* row_ = nullptr;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_DESCENT_H
