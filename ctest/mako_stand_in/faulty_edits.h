// Tests that the check at the start names each edit that is missing, or was made wrongly by hand.
#ifndef MAKO_RAFT_STAND_IN_FAULTY_EDITS_H
#define MAKO_RAFT_STAND_IN_FAULTY_EDITS_H

#include <mako_raft/database/edits.h>

#include <string>
#include <utility>

#include "checks.h"
#include "mako/layer.h"
#include "offline_shard.h"

namespace faulty_edits {

using namespace mako_raft::detail;

inline Edits edits_without(const char* part) {
  stand_in::lacking = part;
  Edits edits = stand_in::OfflineShard::set_up_process();
  edits.removal.probe("gc_layer", &locks_the_new_root_of_a_layer<stand_in::Layer>);
  stand_in::lacking = nullptr;
  return edits;
}

inline bool contains(const std::string& text, const char* part) {
  return text.find(part) != std::string::npos;
}

inline void a_faulty_edit_is_refused_by_name() {
  const std::pair<const char*, const char*> cases[] = {
      {"gc_layer", "gc_layer"},
      {"oldest_epoch", "kvthread.cc"},
      {"else", "the else between"},
      {"late_reclaim", "the call of reclaim"},
      {"leaf_permutation", "the last key in the leaf"},
      {"root_unlock", "in->unlock()"},
      {"child_unlock", "child->unlock()"},
      {"late_child_unlock", "child->unlock()"},
      {"child_lock", "child->try_lock()"},
      {"early_child_lock", "child->try_lock()"},
      {"nonblocking_child_lock", "gc_layer, which now spins"},
      {"test_in_try_lock", "nodeversion.hh"},
  };
  for (const auto& [part, name] : cases) {
    const std::string missing = edits_without(part).missing();
    CHECK(contains(missing, name) && !contains(missing, ";"));
  }
}

template <class Type, int kBits>
struct NodeWith {
  Type timestamp : kBits;
  int16_t data_size;
  char* data;
};

inline void a_timestamp_needs_exactly_48_unsigned_bits() {
  CHECK((is_wide_node<NodeWith<uint64_t, 48>>()));
  CHECK((!is_wide_node<NodeWith<uint64_t, 64>>()));
  CHECK((!is_wide_node<NodeWith<int64_t, 48>>()));
}

inline void run_all() {
  a_faulty_edit_is_refused_by_name();
  a_timestamp_needs_exactly_48_unsigned_bits();
  const Edits all = edits_without(nullptr);
  CHECK(all.missing().empty());
}

}  // namespace faulty_edits

#endif
