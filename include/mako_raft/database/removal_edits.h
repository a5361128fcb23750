// Finds out whether Masstree has the edits in docs/mako.md that make it safe to remove keys.
//
// Most of those faults are races. A scratch tree shows them on one thread, because Masstree asks
// its thread object for a fence before it reads or locks a node, and another thread's steps can be
// played at that moment.
#ifndef MAKO_RAFT_DATABASE_REMOVAL_EDITS_H
#define MAKO_RAFT_DATABASE_REMOVAL_EDITS_H

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mako.hh>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace mako_raft::detail {

#ifdef MASSTREE_HH

// Takes the place of Masstree's threadinfo, whose names it must have.
class ScriptedThread {
 public:
  enum class Event { kRead, kLock };

  struct mrcu_callback {
    virtual ~mrcu_callback() = default;
    virtual void operator()(ScriptedThread&) = 0;
  };

  struct Fence {
    template <class... Arguments>
    void operator()(const Arguments&...) const {}
  };

  // Calls `step` once, at the event of that kind after `skipped` others.
  void interrupt(Event event, int skipped, std::function<void()> step) {
    awaited_ = event;
    skipped_ = skipped;
    step_ = std::move(step);
  }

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

  Fence note(Event event) {
    if (step_ && event == awaited_ && skipped_-- == 0) std::exchange(step_, nullptr)();
    return {};
  }

  Event awaited_ = Event::kRead;
  int skipped_ = 0;
  std::function<void()> step_;
  std::vector<mrcu_callback*> callbacks_;
  std::set<const void*> retired_;
  std::deque<std::vector<Line>> blocks_;
};

// Each test needs a new one, and returns whether Masstree has behaved.
class ScratchTree {
 public:
  ScratchTree() { table_.initialize(thread_); }

  bool unlocks_a_removed_layer() {
    leave_empty_layer();
    const Node* const layer = first_layer();
    thread_.interrupt(Event::kLock, 0, [this] { thread_.run_callbacks(); });
    insert(kLayer + 'c');
    return !layer->locked();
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

  bool locks_the_new_root_of_a_layer() {
    leave_layer_with_one_child();
    Node* const child = static_cast<Masstree::internode<Parameters>*>(first_layer())->child_[0];
    child->lock();
    // The third lock is a second attempt at the old root.
    thread_.interrupt(Event::kLock, 2, [child] { child->unlock(); });
    thread_.run_callbacks();
    return !child->locked();
  }

  bool collects_layers_from_a_lasting_node() {
    for (uint64_t i = 0; i < 30; ++i) insert(key_of(i));
    leave_empty_layer();
    for (uint64_t i = 30; i < 300; ++i) insert(key_of(i));
    for (uint64_t i = 0; i < 300; ++i) erase(key_of(i));
    using Callback = Masstree::gc_layer_rcu_callback<Parameters>;
    return !thread_.has_retired(static_cast<const Callback*>(thread_.oldest_callback())->root_);
  }

 private:
  struct Parameters : Masstree::nodeparams<15, 15> {
    using value_type = uint64_t;
    using threadinfo_type = ScriptedThread;
  };
  using Node = Masstree::node_base<Parameters>;
  using Event = ScriptedThread::Event;

  struct Counter {
    int rows = 0;

    template <class Stack, class Key>
    void visit_leaf(const Stack&, const Key&, ScriptedThread&) {}

    // Without the edit, the scan may never end by itself.
    template <class Key>
    bool visit_value(const Key&, uint64_t, ScriptedThread&) {
      return ++rows < 2;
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

  // The child is a full leaf.
  void leave_layer_with_one_child() {
    for (uint64_t i = 0; i < 20; ++i) insert(kLayer + key_of(100 * i));
    for (uint64_t i = 15; i < 20; ++i) erase(kLayer + key_of(100 * i));
  }

  Node* first_layer() const {
    const auto* const leaf = static_cast<Masstree::leaf<Parameters>*>(table_.root());
    Node* node = leaf->lv_[leaf->permutation()[0]].layer();
    while (!node->is_root()) node = node->maybe_parent();
    return node;
  }

  ScriptedThread thread_;
  Masstree::basic_table<Parameters> table_;
};

// The functions and files that lack their edit.
inline std::vector<std::string> find_missing_removal_edits() {
  const auto holds_at_each_read = [](bool (ScratchTree::*test)(int)) {
    constexpr int kReadsOfAnInsert = 8;
    for (int reads = 0; reads < kReadsOfAnInsert; ++reads) {
      if (!(ScratchTree().*test)(reads)) return false;
    }
    return true;
  };
  const std::pair<bool, const char*> edits[] = {
      {holds_at_each_read(&ScratchTree::inserts_while_a_layer_shrinks),
       "the internode in masstree/masstree_struct.hh"},
      {ScratchTree().unlocks_a_removed_layer(), "find_locked in masstree/masstree_get.hh"},
      {ScratchTree().scans_back_through_an_empty_layer(), "find_next in masstree/masstree_scan.hh"},
      {ScratchTree().locks_the_new_root_of_a_layer(), "gc_layer in masstree/masstree_remove.hh"},
      {ScratchTree().collects_layers_from_a_lasting_node(), "make in masstree/masstree_remove.hh"},
      {holds_at_each_read(&ScratchTree::inserts_during_a_collapse),
       "collapse in masstree/masstree_remove.hh"},
  };
  std::vector<std::string> missing;
  for (const auto& [is_made, name] : edits) {
    if (!is_made) missing.emplace_back(name);
  }
  return missing;
}

#else

// The tests' stand-in for Mako has no Masstree.
inline std::vector<std::string> find_missing_removal_edits() { return {}; }

#endif

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_REMOVAL_EDITS_H
