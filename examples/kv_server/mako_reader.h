// Answers the commands that only read from a view of Mako. Only mako_*.cc include this file.
#pragma once

#include <mako_raft/view.h>

#include <string>
#include <vector>

#include "batch.h"

namespace kv {

// Returns the replies to the first transactions of the batch. It stops at one that meets an overdue
// key, a key of another shard or a limit, which needs a worker. `tables` has that of each shard.
std::vector<std::string> read_from(const mako_raft::View& view,
                                   const std::vector<mako_raft::Table*>& tables,
                                   const Batch& batch);

}  // namespace kv
