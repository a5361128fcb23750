// The exception of mako_raft/shard.h.
#ifndef MAKO_RAFT_SHARD_ERROR_H
#define MAKO_RAFT_SHARD_ERROR_H

#include <stdexcept>

#include "../../mako_raft.h"

#if __cplusplus < 201703L || !defined(__cpp_exceptions)
#error "mako_raft/shard.h needs C++17 and exceptions; without them, use mako_raft.h"
#endif

namespace mako_raft {

class ShardError : public std::runtime_error {
 public:
  ShardError(mako_raft_status code, const char* text) : std::runtime_error(text), status_(code) {}

  mako_raft_status status() const noexcept { return status_; }

 private:
  mako_raft_status status_;
};

namespace detail {

inline void throw_unless_ok(mako_raft_status status) {
  if (status != MAKO_RAFT_OK) throw ShardError(status, mako_raft_last_error());
}

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_SHARD_ERROR_H
