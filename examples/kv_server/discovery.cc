#include "discovery.h"

#include <cinttypes>
#include <cstdio>

namespace kv {
namespace {

constexpr int kSlots = 16'384;

int first_slot(size_t shard, size_t shards) {
  return static_cast<int>((shard * kSlots + shards - 1) / shards);
}

std::string id_of(const std::string& address) {
  char id[41];
  std::snprintf(id, sizeof id, "%040" PRIx64, hash_bytes(address));
  return id;
}

std::string node_reply(const std::string& address) {
  const size_t colon = address.rfind(':');
  return resp::array(3) + resp::bulk(address.substr(0, colon)) +
         resp::integer(parse_integer(address.substr(colon + 1)).value_or(0)) +
         resp::bulk(id_of(address));
}

}  // namespace

// The CRC-16 (XMODEM) of the key, or of its hash tag in braces.
int slot_of(std::string_view key) {
  const size_t open = key.find('{'), close = key.find('}', open);
  if (close != key.npos && close > open + 1) key = key.substr(open + 1, close - open - 1);
  unsigned crc = 0;
  for (const unsigned char byte : key) {
    crc ^= byte << 8;
    for (int bit = 0; bit < 8; ++bit) crc = crc << 1 ^ (crc & 0x8000 ? 0x1021 : 0);
  }
  return static_cast<int>(crc % kSlots);
}

size_t shard_of(int slot, size_t shards) { return slot * shards / kSlots; }

std::string info_reply(const Topology& topology) {
  return resp::bulk(std::string("# Server\r\nserver_name:kv_server\r\nredis_version:7.0.0\r\n"
                                "redis_mode:cluster\r\n\r\n# Persistence\r\nloading:0\r\n\r\n"
                                "# Cluster\r\ncluster_enabled:1\r\n\r\n"
                                "# Replication\r\nrole:") +
                    (topology.is_leader ? "master" : "slave") + "\r\n");
}

std::string command_reply() {
  std::string entries;
  size_t count = 0;
  for (const Command& command : all_commands()) {
    if (command.kind == Command::kInternal) continue;
    ++count;
    entries += resp::array(7) + resp::bulk(command.name) + resp::integer(command.arity);
    entries += resp::array(command.kind == Command::kWrite || command.kind == Command::kRead);
    if (command.kind == Command::kWrite) entries += "+write\r\n";
    if (command.kind == Command::kRead) entries += "+readonly\r\n";
    entries += resp::integer(command.last_key != 0) + resp::integer(command.last_key) +
               resp::integer(command.key_step) + resp::array(0);
  }
  return resp::array(count) + entries;
}

// Requests wait through an election, so the state is "ok" even then. Some clients give up
// otherwise.
std::string cluster_info_reply(const Topology& topology) {
  size_t nodes = 0;
  for (const Replicas& shard : topology.shards)
    nodes += !shard.leader.empty() + shard.followers.size();
  return resp::bulk("cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_known_nodes:" +
                    std::to_string(nodes) +
                    "\r\ncluster_size:" + std::to_string(topology.shards.size()) + "\r\n");
}

std::string nodes_reply(const Topology& topology) {
  const size_t shards = topology.shards.size();
  std::string text;
  for (size_t shard = 0; shard < shards; ++shard) {
    const Replicas& replicas = topology.shards[shard];
    const auto add_node = [&](const std::string& address, const std::string& role) {
      text.append(id_of(address)).append(" ").append(address).append("@0 ");
      text.append(address == topology.own_address ? "myself," : "").append(role);
      text.append(" 0 0 ").append(std::to_string(shard + 1)).append(" connected");
    };
    add_node(replicas.leader, "master -");
    text += ' ' + std::to_string(first_slot(shard, shards)) + '-' +
            std::to_string(first_slot(shard + 1, shards) - 1) + '\n';
    for (const std::string& follower : replicas.followers) {
      add_node(follower, "slave " + id_of(replicas.leader));
      text += '\n';
    }
  }
  return resp::bulk(text);
}

std::string hidden_leader_text(const Topology& topology) {
  return "the leader has the same address for clients as this replica, " + topology.own_address +
         "; give each replica its own with --bind or --announce";
}

std::string slots_reply(const Topology& topology) {
  const size_t shards = topology.shards.size();
  std::string reply = resp::array(shards);
  for (size_t shard = 0; shard < shards; ++shard) {
    const Replicas& replicas = topology.shards[shard];
    reply += resp::array(3 + replicas.followers.size()) + resp::integer(first_slot(shard, shards)) +
             resp::integer(first_slot(shard + 1, shards) - 1) + node_reply(replicas.leader);
    for (const std::string& follower : replicas.followers) reply += node_reply(follower);
  }
  return reply;
}

std::string asking_reply(const Topology&) { return resp::kOk; }

std::string redirect(const Topology& topology, const Transaction& transaction) {
  if (topology.hides_leader())
    return resp::error("ERR not executed: " + hidden_leader_text(topology));
  // A request without keys, such as SCAN, stays in this shard.
  int slot = first_slot(topology.own_shard, topology.shards.size());
  for (const Request& request : transaction.requests) {
    if (find_command(request[0])->last_key == 0) continue;
    slot = slot_of(request[1]);
    break;
  }
  if (topology.is_leader)
    return resp::error("ASK " + std::to_string(slot) + ' ' + topology.leader());
  // Any leader accepts the keys, but their own needs no calls to another shard.
  const std::string& owner = topology.shards[shard_of(slot, topology.shards.size())].leader;
  return resp::error("MOVED " + std::to_string(slot) + ' ' +
                     (owner.empty() ? topology.leader() : owner));
}

}  // namespace kv
