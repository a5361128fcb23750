// Withdraws the callbacks of a shared object when dlclose unloads it. For the other C++ headers.
#ifndef MAKO_RAFT_UNLOADING_H
#define MAKO_RAFT_UNLOADING_H

#include "../mako_raft.h"

namespace mako_raft {
namespace detail {

// Call it before registering a callback, so that dlclose withdraws the callback before it destroys
// the static objects that exist by then. It is hidden because each shared object needs its own.
__attribute__((visibility("hidden"))) inline void withdraw_when_unloaded() {
  struct Withdrawal {
    ~Withdrawal() {
      if (mako_raft_withdraw_module(this) == MAKO_RAFT_UNFINISHED) {
        mako_raft_log(/*level=*/1, mako_raft_last_error());
      }
    }
  };
  static const Withdrawal withdrawal{};
  (void)withdrawal;
}

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_UNLOADING_H
