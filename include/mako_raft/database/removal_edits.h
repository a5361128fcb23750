// Finds out whether Masstree has the edits in docs/mako-edits.md that make it safe to remove keys.
#ifndef MAKO_RAFT_DATABASE_REMOVAL_EDITS_H
#define MAKO_RAFT_DATABASE_REMOVAL_EDITS_H

#include <mako.hh>
#include <string>
#include <vector>

#include "script.h"

// The tests' stand-in for Mako has no Masstree.
#ifdef MASSTREE_HH
#include "scratch_tree.h"
#endif

namespace mako_raft::detail {

// An edit that has been made in part or in the wrong place, which is worse than none.
struct FaultyEdit {
  const char* correction;
};

inline void require_edit(bool is_right, const char* correction) {
  if (!is_right) throw FaultyEdit{correction};
}

struct RemovalEdits {
  // The functions and files that behave as in stock Mako.
  std::vector<std::string> missing;
  // What the first faulty edit lacks, or empty.
  std::string faulty;

  // `is_made` may throw FaultyEdit. No probe runs after that, because it could crash on the same
  // fault or blame another edit.
  void probe(const std::string& place, bool (*is_made)()) {
    if (!faulty.empty()) return;
    try {
      if (!is_made()) missing.push_back(place);
    } catch (const FaultyEdit& edit) {
      faulty = edit.correction + (" in " + place);
    } catch (const Script::Stuck&) {
      faulty = "the exact edit of " + place + ", which now spins for ever";
    }
  }
};

// Stock Mako has no such method. Pass 0, which prefers this overload.
template <class Word>
auto check_try_lock(Word word, int) -> decltype(void(word.try_lock())) {
  require_edit(word.try_lock() && word.locked() && !word.try_lock() && word.locked(),
               "a working try_lock (masstree/nodeversion.hh) for the call");
}
template <class Word>
void check_try_lock(Word, long) {}

// A layer's root is replaced by its only child, which a writer holds until the second attempt.
template <class Scratch>
bool locks_the_new_root_of_a_layer() {
  constexpr const char* kAttempt = "the statement with child->try_lock() before make_layer_root";
  constexpr const char* kRelease = "child->unlock() after mark_split";
  Scratch tree;
  const auto nodes = tree.leave_layer_with_one_child();
  auto& root = *nodes.first;
  auto& child = *nodes.second;
  check_try_lock(child, 0);

  bool has_retried = false;
  child.lock();
  // The first two locks are those of the leaf above the layer and of the root.
  Script::current().interrupt(Script::Event::kLock, 2, [&] {
    has_retried = true;
    require_edit(!root.locked(), "in->unlock() after a failed try_lock");
    require_edit(child.locked() && !child.is_root(), kAttempt);
    child.unlock();
    Script::current().interrupt(Script::Event::kUnlock, 0,
                                [&] { require_edit(root.splitting(), kRelease); });
  });
  tree.collect_layers();
  if (has_retried) {
    require_edit(!child.locked(), kRelease);
  } else {
    // Stock Mako ignores the writer's lock, but does not release it.
    require_edit(child.locked(), kAttempt);
  }
  return has_retried;
}

// A probe comes after those of the functions that it relies on.
inline RemovalEdits find_removal_edits() {
  RemovalEdits edits;
#ifdef MASSTREE_HH
  edits.probe("find_next in masstree/masstree_scan.hh", [] {
    require_edit(ScratchTree().scans_all_leaves(), "helper.found() directly after helper.advance");
    return ScratchTree().scans_back_through_an_empty_layer();
  });
  edits.probe("collapse in masstree/masstree_remove.hh",
              [] { return holds_at_each_read(&ScratchTree::inserts_during_a_collapse); });
  edits.probe("make in masstree/masstree_remove.hh",
              [] { return ScratchTree().collects_layers_from_a_lasting_node(); });
  edits.probe("gc_layer in masstree/masstree_remove.hh",
              &locks_the_new_root_of_a_layer<ScratchTree>);
  edits.probe("find_locked in masstree/masstree_get.hh",
              [] { return ScratchTree().unlocks_a_removed_layer(); });
  edits.probe("the internode in masstree/masstree_struct.hh", [] {
    require_edit(ScratchTree().finds_the_last_key_of_an_internode(), "the index of the last key");
    return holds_at_each_read(&ScratchTree::inserts_while_a_layer_shrinks);
  });
#endif
  return edits;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_REMOVAL_EDITS_H
