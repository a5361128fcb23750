// The replies with which clients of Redis Cluster find the leader. One shard has all slots.
#pragma once

#include <string>

#include "store.h"

namespace kv {

int slot_of(std::string_view key);
std::string info_reply(const Topology& topology);
std::string command_reply();
// These two need a topology with a leader.
std::string slots_reply(const Topology& topology);
std::string moved_reply(const Topology& topology, const Transaction& transaction);

}  // namespace kv
