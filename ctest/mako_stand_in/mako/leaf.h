// The leaf in which Masstree would keep a key. It is derived from the map when it is locked, and
// the keys that were appended to it enter the map when it is unlocked.
#ifndef MAKO_RAFT_STAND_IN_LEAF_H
#define MAKO_RAFT_STAND_IN_LEAF_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <iterator>
#include <new>
#include <string>
#include <string_view>

#include "node.h"
#include "rows.h"
#include "threadinfo.h"

namespace stand_in {

// The keys that have entered a tree without a search.
inline std::atomic<int64_t> appended_keys{0};

template <class Tree>
class LeafOf {
 public:
  static constexpr int width = 15;
  using base_type = NodeOf<Tree>;
  enum { modstate_insert, modstate_remove };

  // What is left of a key in the leaf's layer.
  struct key_type {
    key_type() = default;
    key_type(const char* data, int size) : text(data, size) {}

    int length() const { return static_cast<int>(text.size()); }
    std::string ikey() const { return (std::string(text) + std::string(8, '\0')).substr(0, 8); }

    std::string_view text;
  };

  // The slots are in order, and begin with the slot `first`.
  struct permuter_type {
    int size() const { return count; }
    int operator[](int position) const { return (first + position) % width; }
    int back() const { return (*this)[count]; }
    int value() const { return count; }

    int insert_from_back(int position) {
      if (position != count || count == width) fail("a key is not appended to its leaf");
      return (*this)[count++];
    }

    int first;
    int count;
  };

  struct Value {
    versioned_str_struct*& value() { return row; }
    versioned_str_struct* row;
  };

  // Valid until this thread's next call.
  static LeafOf* around(Tree& tree, const std::string& key) {
    static thread_local LeafOf leaf;
    leaf.tree_ = &tree;
    leaf.key_ = key;
    return &leaf;
  }

  // Successive calls show different states that the leaf could be in.
  void lock() {
    tree_->mutex_.lock();
    const auto& nodes = tree_->nodes_;
    const auto own = nodes.find(key_);
    const auto after = std::next(own);
    const size_t with_next = after == nodes.end() ? 0 : shared_slices(after->first);
    depth_ = std::max(with_next, own == nodes.begin() ? 0 : shared_slices(std::prev(own)->first));
    ends_layer_ = after == nodes.end() || with_next < depth_;

    ++locks_;
    modstate_ = locks_ % 11 == 0 ? modstate_remove : modstate_insert;
    first_ = locks_ % 7 == 0 ? 3 : 0;
    permutation_ = old_size_ = assigned_ = static_cast<int>(1 + locks_ % 5);
    has_next_ = !ends_layer_ && locks_ % 2 == 0;
    const auto last = ends_layer_ || has_next_ ? own : after;
    const int slot = permutation()[old_size_ - 1];
    keys_[slot].text = std::string_view(last->first).substr(depth_);
    lv_[slot].row = last->second->row;
  }

  void unlock() {
    for (int position = old_size_; position < permutation_; ++position) {
      const int slot = permutation()[position];
      tree_->nodes_.emplace(key_.substr(0, depth_).append(keys_[slot].text),
                            new (thread_->take_node()) typename Tree::Node{lv_[slot].row});
      ++appended_keys;
    }
    tree_->mutex_.unlock();
  }

  permuter_type permutation() const { return {first_, permutation_}; }
  const LeafOf* safe_next() const { return has_next_ ? this : nullptr; }
  bool is_layer(int) const { return false; }
  key_type get_key(int slot) const { return keys_[slot]; }
  std::string ikey(int slot) const { return keys_[slot].ikey(); }

  int modstate_ = modstate_insert;
  int permutation_ = 0;
  Value lv_[width] = {};

 private:
  void assign(int slot, const key_type& key, threadinfo& thread) {
    thread.require_reader();
    if (!ends_layer_) fail("a key is appended in the middle of its layer");
    if (modstate_ != modstate_insert) fail("a slot is reused without telling readers");
    if (slot == 0) fail("the lower bound of a leaf is overwritten");
    if (assigned_++ != permutation_) fail("the suffix of an unlisted key may be lost");
    if (key.ikey() <= ikey(permutation()[permutation_ - 1])) fail("a slice is out of order");
    keys_[slot] = key;
    thread_ = &thread;
  }

  // In bytes. Two keys share a layer below each common slice after which both continue.
  size_t shared_slices(const std::string& other) const {
    size_t bytes = 0;
    while (bytes + 8 < std::min(key_.size(), other.size()) &&
           key_.compare(bytes, 8, other, bytes, 8) == 0) {
      bytes += 8;
    }
    return bytes;
  }

  Tree* tree_ = nullptr;
  threadinfo* thread_ = nullptr;
  std::string key_;
  uint64_t locks_ = 0;
  size_t depth_ = 0;
  bool ends_layer_ = false;
  bool has_next_ = false;
  int first_ = 0;
  int old_size_ = 0;
  int assigned_ = 0;
  key_type keys_[width];
};

}  // namespace stand_in

#endif
