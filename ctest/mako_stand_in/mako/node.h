// The root of the stand-in's tree, as a search that reads single nodes sees it. It is the only
// leaf, so only the real Mako exercises internodes and layers.
#ifndef MAKO_RAFT_STAND_IN_NODE_H
#define MAKO_RAFT_STAND_IN_NODE_H

#include <mutex>
#include <string>
#include <string_view>

#include "probes.h"
#include "rows.h"

namespace stand_in {

template <class Tree>
struct NodeOf {
  using leaf_type = NodeOf;
  using internode_type = NodeOf;

  struct key_type {
    key_type() = default;
    key_type(const char* data, int size) : text(data, size) {}
    void shift_by(int) { fail("the stand-in has no layers"); }

    std::string_view text;
  };

  struct Version {
    bool is_root() const { return true; }
    bool isleaf() const { return true; }
    bool deleted() const { return false; }
  };

  struct Value {
    versioned_str_struct* value() const { return row; }
    const NodeOf* layer() const { fail("the stand-in has no layers"); }

    versioned_str_struct* row;
  };

  struct bound_type {
    struct Position {
      int p;
    };

    static Position lower(const key_type& key, const NodeOf& leaf) {
      const std::lock_guard<std::mutex> guard(leaf.tree->mutex_);
      const auto found = leaf.tree->nodes_.find(std::string(key.text));
      if (found == leaf.tree->nodes_.end()) return {-1};
      lv_[0].row = found->second->row;
      return {0};
    }

    static int upper(const key_type&, const NodeOf&) { fail("the stand-in has no internodes"); }
  };

  Version stable() const { return {}; }
  const NodeOf* maybe_parent() const { return this; }
  int ksuf_matches(int, const key_type&) const { return 1; }
  void prefetch_full() const {}

  // Some searches meet a concurrent change.
  bool has_changed(Version) const {
    static thread_local unsigned searches = 0;
    maybe_yield(/*rounds=*/16);
    return ++searches % 7 == 0;
  }

  // The result of this thread's last search.
  static inline thread_local Value lv_[1];
  static constexpr const NodeOf* child_[1] = {};

  const Tree* tree;
};

}  // namespace stand_in

#endif
