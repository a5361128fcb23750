// The replies with which clients of Redis Cluster find the leaders.
#pragma once

#include <string>

#include "store.h"

namespace kv {

int slot_of(std::string_view key);
// The shards have equal ranges of slots, in their order. Stored keys depend on this.
size_t shard_of(int slot, size_t shards);
std::string info_reply(const Topology& topology);
std::string command_reply();
std::string cluster_info_reply(const Topology& topology);
// These two need the leaders of all shards.
std::string slots_reply(const Topology& topology);
std::string nodes_reply(const Topology& topology);
std::string hidden_leader_text(const Topology& topology);
std::string asking_reply(const Topology& topology);
// Needs the leader of this shard. A leader sends the client back to itself with ASK, to which only
// a client that has read that reply answers with ASKING.
std::string redirect(const Topology& topology, const Transaction& transaction);

}  // namespace kv
