// A Masstree of its own, which shows on one thread the faults that the edits repair.
#ifndef MAKO_RAFT_DATABASE_SCRATCH_TREE_H
#define MAKO_RAFT_DATABASE_SCRATCH_TREE_H

#include <cstddef>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "script.h"

namespace mako_raft::detail {

// Takes the place of Masstree's threadinfo, whose names it must have.
class ScriptedThread : public Script {
 public:
  struct mrcu_callback {
    virtual ~mrcu_callback() = default;
    virtual void operator()(ScriptedThread&) = 0;
  };

  // As when a grace period has ended.
  void run_callbacks() {
    for (mrcu_callback* const callback : std::exchange(callbacks_, {})) (*callback)(*this);
  }

  const mrcu_callback* oldest_callback() const { return callbacks_.at(0); }
  bool has_retired(const void* node) const { return retired_.count(node) != 0; }

  Fence stable_fence() { return note(Event::kRead); }
  Fence lock_fence(threadcounter) { return note(Event::kLock); }
  void mark(threadcounter) {}
  kvtimestamp_t operation_timestamp() const { return 0; }
  void rcu_register(mrcu_callback* callback) { callbacks_.push_back(callback); }

  // As in Masstree's pools, new memory begins with an address.
  void* allocate(size_t size, memtag) {
    Line* const memory = blocks_.emplace_back(size / sizeof(Line) + 1).data();
    memory->first_word = this;
    return memory;
  }
  void* pool_allocate(size_t size, memtag tag) { return allocate(size, tag); }
  void deallocate(void*, size_t, memtag) {}
  void deallocate_rcu(void*, size_t, memtag) {}
  void pool_deallocate_rcu(void* node, size_t, memtag) { retired_.insert(node); }

 private:
  struct alignas(64) Line {
    // The compiler would drop a plain store before a node's constructor.
    void* volatile first_word;
  };

  std::vector<mrcu_callback*> callbacks_;
  std::set<const void*> retired_;
  std::deque<std::vector<Line>> blocks_;
};

struct ScratchParameters : Masstree::nodeparams<15, 15> {
  using value_type = uint64_t;
  using threadinfo_type = ScriptedThread;
};

}  // namespace mako_raft::detail

template <>
struct Masstree::make_nodeversion<mako_raft::detail::ScratchParameters> {
  using type = mako_raft::detail::ScriptedLock<nodeversion32>;
};

namespace mako_raft::detail {

// Each test needs a new one, and returns whether Masstree has behaved.
class ScratchTree {
 public:
  using Node = Masstree::node_base<ScratchParameters>;

  ScratchTree() { table_.initialize(thread_); }

  bool unlocks_a_removed_layer() {
    leave_empty_layer();
    const Node* const layer = first_layer();
    thread_.interrupt(Event::kLock, 0, [this] { thread_.run_callbacks(); });
    insert(kLayer + 'c');
    return !layer->locked();
  }

  bool scans_all_leaves() {
    fill_several_leaves();
    Counter counter;
    table_.scan("", true, counter, thread_);
    return counter.rows == kRowsOfSeveralLeaves;
  }

  bool finds_the_last_key_of_an_internode() {
    fill_several_leaves();
    const auto* const root = static_cast<Internode*>(root_above(table_.root()));
    const std::string last = key_of(root->ikey0_[root->size() - 1]);
    const Node::key_type key{lcdf::Str(last)};
    return root->stable_last_key_compare(key, root->stable(), thread_) == 0;
  }

  bool scans_back_through_an_empty_layer() {
    insert("z");
    leave_empty_layer();
    Counter counter;
    table_.rscan("zz", true, counter, thread_);
    return counter.rows == 1;
  }

  // The path to a key collapses, and its leaf is split, after an insert has read `reads` nodes.
  bool inserts_during_a_collapse(int reads) {
    constexpr uint64_t kBase = uint64_t{1} << 62U;
    for (uint64_t i = 0; i < 300; ++i) insert(key_of(kBase + 100 * i));
    thread_.interrupt(Event::kRead, reads, [this] {
      for (uint64_t i = 15; i < 240; ++i) erase(key_of(kBase + 100 * i));
      thread_.interrupt(Event::kRead, 0, [this] { insert(key_of(kBase + 1)); });
    });
    return finds_after_insert(key_of(kBase + 1350));
  }

  // The same when a layer loses its root.
  bool inserts_while_a_layer_shrinks(int reads) {
    leave_layer_with_one_child();
    thread_.interrupt(Event::kRead, reads, [this] {
      thread_.run_callbacks();
      insert(kLayer + key_of(1));
    });
    return finds_after_insert(kLayer + key_of(1350));
  }

  bool collects_layers_from_a_lasting_node() {
    for (uint64_t i = 0; i < 30; ++i) insert(key_of(i));
    leave_empty_layer();
    for (uint64_t i = 30; i < 300; ++i) insert(key_of(i));
    for (uint64_t i = 0; i < 300; ++i) erase(key_of(i));
    using Callback = Masstree::gc_layer_rcu_callback<Parameters>;
    return !thread_.has_retired(static_cast<const Callback*>(thread_.oldest_callback())->root_);
  }

  // Returns the layer's root and its child, which is a full leaf.
  std::pair<Node*, Node*> leave_layer_with_one_child() {
    for (uint64_t i = 0; i < 20; ++i) insert(kLayer + key_of(100 * i));
    for (uint64_t i = 15; i < 20; ++i) erase(kLayer + key_of(100 * i));
    return {first_layer(), static_cast<Internode*>(first_layer())->child_[0]};
  }

  void collect_layers() { thread_.run_callbacks(); }

 private:
  using Parameters = ScratchParameters;
  using Internode = Masstree::internode<Parameters>;
  using Event = Script::Event;

  static constexpr uint64_t kRowsOfSeveralLeaves = 50;

  struct Counter {
    uint64_t rows = 0;

    template <class Stack, class Key>
    void visit_leaf(const Stack&, const Key&, ScriptedThread&) {}

    // Without the edit, the scan may never end by itself.
    template <class Key>
    bool visit_value(const Key&, uint64_t, ScriptedThread&) {
      return ++rows <= kRowsOfSeveralLeaves;
    }
  };

  // Keys that share these eight bytes form a tree of their own.
  static inline const std::string kLayer = "a layer ";

  static std::string key_of(uint64_t number) {
    std::string key;
    for (int shift = 56; shift >= 0; shift -= 8) key += static_cast<char>(number >> shift);
    return key;
  }

  void insert(const std::string& key) {
    Masstree::tcursor<Parameters> cursor(table_, lcdf::Str(key));
    cursor.find_insert(thread_);
    cursor.value() = 1;
    cursor.finish(1, thread_);
  }

  void erase(const std::string& key) {
    Masstree::tcursor<Parameters> cursor(table_, lcdf::Str(key));
    cursor.finish(cursor.find_locked(thread_) ? -1 : 0, thread_);
  }

  bool finds_after_insert(const std::string& key) {
    insert(key);
    thread_.interrupt(Event::kRead, 0, nullptr);
    return Masstree::unlocked_tcursor<Parameters>(table_, lcdf::Str(key)).find_unlocked(thread_);
  }

  void leave_empty_layer() {
    for (const char last : {'a', 'b'}) insert(kLayer + last);
    for (const char last : {'a', 'b'}) erase(kLayer + last);
  }

  void fill_several_leaves() {
    for (uint64_t i = 0; i < kRowsOfSeveralLeaves; ++i) insert(key_of(i));
  }

  static Node* root_above(Node* node) {
    while (!node->is_root()) node = node->maybe_parent();
    return node;
  }

  Node* first_layer() const {
    const auto* const leaf = static_cast<Masstree::leaf<Parameters>*>(table_.root());
    return root_above(leaf->lv_[leaf->permutation()[0]].layer());
  }

  ScriptedThread thread_;
  Masstree::basic_table<Parameters> table_;
};

inline bool holds_at_each_read(bool (ScratchTree::*test)(int)) {
  constexpr int kReadsOfAnInsert = 8;
  for (int reads = 0; reads < kReadsOfAnInsert; ++reads) {
    if (!(ScratchTree().*test)(reads)) return false;
  }
  return true;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SCRATCH_TREE_H
