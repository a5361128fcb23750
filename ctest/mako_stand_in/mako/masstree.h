// An ordered map in the place of Masstree. Each key takes one node from its thread's free list.
#ifndef MAKO_RAFT_STAND_IN_MASSTREE_H
#define MAKO_RAFT_STAND_IN_MASSTREE_H

#include <cstring>
#include <iterator>
#include <map>
#include <mutex>
#include <new>
#include <string>

#include "leaf.h"
#include "rows.h"
#include "threadinfo.h"

namespace lcdf {

// Like Masstree's, it does not own its bytes.
class Str {
 public:
  Str(const char* data, int length) : data_(data), length_(length) {}
  Str(const char* text) : Str(text, static_cast<int>(std::strlen(text))) {}
  Str(const std::string& text) : Str(text.data(), static_cast<int>(text.size())) {}

  const char* data() const { return data_; }
  int length() const { return length_; }
  std::string copy() const { return {data_, static_cast<size_t>(length_)}; }

 private:
  const char* data_;
  int length_;
};

}  // namespace lcdf

namespace stand_in {

// The whole map poses as one leaf.
class Masstree {
 public:
  struct key_type {
    explicit key_type(lcdf::Str from) : text(from.copy()) {}
    lcdf::Str full_string() const { return text; }
    std::string text;
  };

  class Cursor {
   public:
    Cursor(Masstree& tree, lcdf::Str key) : tree_(tree), key_(key.copy()) {}

    bool find_unlocked(threadinfo& thread) {
      thread.require_reader();
      const std::lock_guard<std::mutex> guard(tree_.mutex_);
      const auto found = tree_.nodes_.find(key_);
      row_ = found != tree_.nodes_.end() ? found->second->row : nullptr;
      return row_ != nullptr;
    }

    versioned_str_struct* value() const { return row_; }
    const Masstree* node() const { return &tree_; }

   private:
    Masstree& tree_;
    const std::string key_;
    versioned_str_struct* row_ = nullptr;
  };

  // The tree is locked from `find_insert` until `finish`.
  class LockingCursor {
   public:
    using leaf_type = LeafOf<Masstree>;

    LockingCursor(Masstree& tree, lcdf::Str key) : tree_(tree), key_(key.copy()) {}

    bool find_insert(threadinfo& thread) {
      thread.require_reader();
      tree_.mutex_.lock();
      const auto found = tree_.nodes_.find(key_);
      row_ = found != tree_.nodes_.end() ? found->second->row : nullptr;
      return row_ != nullptr;
    }

    versioned_str_struct*& value() { return row_; }
    leaf_type* node() const { return leaf_type::around(tree_, key_); }

    // 1 inserts the key, -1 removes it, and 0 changes nothing.
    void finish(int change, threadinfo& thread) {
      const std::lock_guard<std::mutex> guard(tree_.mutex_, std::adopt_lock);
      if (change > 0) {
        if (tree_.nodes_.empty()) tree_.first_slot_ = key_;
        if (lacks("leaf_permutation")) tree_.last_slot_ = key_;
        if (!tree_.nodes_.emplace(key_, new (thread.take_node()) Node{row_}).second) {
          fail("a key is inserted twice");
        }
      } else if (change < 0) {
        thread.retire_node(tree_.nodes_.extract(key_).mapped());
      }
    }

   private:
    Masstree& tree_;
    const std::string key_;
    versioned_str_struct* row_ = nullptr;
  };

  template <class Scanner>
  void scan(lcdf::Str from, bool includes_first, Scanner& scanner, threadinfo& thread) {
    walk(from, includes_first, scanner, thread, [this](const std::string& key, bool is_included) {
      return is_included ? nodes_.lower_bound(key) : nodes_.upper_bound(key);
    });
  }

  template <class Scanner>
  void rscan(lcdf::Str from, bool includes_first, Scanner& scanner, threadinfo& thread) {
    walk(from, includes_first, scanner, thread, [this](const std::string& key, bool is_included) {
      const auto after = is_included ? nodes_.upper_bound(key) : nodes_.lower_bound(key);
      return after == nodes_.begin() ? nodes_.end() : std::prev(after);
    });
  }

  const NodeOf<Masstree>* root() const { return &root_; }
  int stable() const { return 0; }

  int stable_last_key_compare(const key_type& key, int, threadinfo&) const {
    const std::lock_guard<std::mutex> guard(mutex_);
    if (lacks("leaf_permutation")) return key.text.compare(last_slot_);
    if (!nodes_.empty()) return key.text.compare(nodes_.rbegin()->first);
    return lacks("empty_leaf") ? key.text.compare(first_slot_) : 1;
  }

  // It includes deleted rows and uncommitted inserts.
  size_t size() const {
    const std::lock_guard<std::mutex> guard(mutex_);
    return nodes_.size();
  }

 private:
  friend class LeafOf<Masstree>;
  friend struct NodeOf<Masstree>;

  struct Node {
    versioned_str_struct* row;
  };

  // The visitor runs without the lock.
  template <class Scanner, class Next>
  void walk(lcdf::Str from, bool includes_first, Scanner& scanner, threadinfo& thread,
            const Next& next) {
    key_type key(from);
    for (bool is_included = includes_first;; is_included = false) {
      thread.require_reader();
      std::unique_lock<std::mutex> lock(mutex_);
      const auto found = next(key.text, is_included);
      if (found == nodes_.end()) return;
      key.text = found->first;
      const Node* const node = found->second;
      lock.unlock();
      maybe_yield(/*rounds=*/16);
      if (!scanner.visit_value(key, node->row, thread)) return;
    }
  }

  const NodeOf<Masstree> root_{this};
  mutable std::mutex mutex_;
  std::map<std::string, Node*> nodes_;
  // It stays when the leaf is emptied.
  std::string first_slot_;
  std::string last_slot_;
};

}  // namespace stand_in

#endif
