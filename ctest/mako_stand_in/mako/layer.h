// A model of the locks that Masstree takes when a layer's root gives way to its only child.
#ifndef MAKO_RAFT_STAND_IN_LAYER_H
#define MAKO_RAFT_STAND_IN_LAYER_H

#include <mako_raft/database/script.h>

#include <utility>

#include "probes.h"

namespace stand_in {

struct NodeWord {
  bool locked() const { return is_locked; }
  bool splitting() const { return is_replaced; }
  bool is_root() const { return is_promoted; }

  template <class Fence>
  void lock(const NodeWord&, Fence wait) {
    while (std::exchange(is_locked, true)) wait();
  }
  bool try_lock() { return !std::exchange(is_locked, true) || lacks("test_in_try_lock"); }
  void unlock() { is_locked = false; }

  bool is_locked = false;
  bool is_replaced = false;
  bool is_promoted = false;
};

class Layer {
 public:
  using Script = mako_raft::detail::Script;
  using Node = mako_raft::detail::ScriptedLock<NodeWord>;

  std::pair<Node*, Node*> leave_layer_with_one_child() { return {&root_, &child_}; }

  void collect_layers() {
    lock(owner_);
    for (lock(root_); !take_child(); lock(root_)) {
      if (!lacks("root_unlock")) root_.unlock();
    }
    child_.is_promoted = true;
    if (lacks("late_child_unlock")) child_.unlock();
    root_.is_replaced = true;
    if (!lacks("child_unlock") && !lacks("gc_layer")) child_.unlock();
    root_.unlock();
    owner_.unlock();
  }

 private:
  void lock(Node& node) { node.lock(node, script_.note(Script::Event::kLock)); }

  bool take_child() {
    if (lacks("child_lock") || lacks("gc_layer")) return true;
    if (lacks("early_child_lock")) child_.is_promoted = true;
    if (!lacks("nonblocking_child_lock")) return child_.try_lock();
    child_.lock();
    return true;
  }

  Script script_;
  Node owner_;
  Node root_;
  Node child_;
};

}  // namespace stand_in

#endif
