// The store on a mako_raft::Shard.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "event_loop.h"
#include "store.h"

namespace kv {

// Starts the replica `process`, whose clients connect to `address`. The loop must outlive the
// store.
std::unique_ptr<Store> start_shard_store(EventLoop& loop, const std::string& process,
                                         const std::vector<std::string>& files,
                                         const std::string& address);

}  // namespace kv
