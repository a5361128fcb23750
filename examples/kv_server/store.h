// What the server needs from a replicated store. All calls and callbacks are on the event loop.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "batch.h"

namespace kv {

class EventLoop;

// The addresses for clients, as HOST:PORT.
struct Replicas {
  // Empty while no leader is known that could serve.
  std::string leader;
  std::vector<std::string> followers;
};

struct Topology {
  bool is_leader = false;
  size_t own_shard = 0;
  std::vector<Replicas> shards = std::vector<Replicas>(1);
  // The server fills this in.
  std::string own_address{};

  const std::string& leader() const { return shards[own_shard].leader; }
  // Clients that are sent to the leader would come back here.
  bool hides_leader() const { return !is_leader && !leader().empty() && leader() == own_address; }
  bool has_all_leaders() const {
    return std::none_of(shards.begin(), shards.end(),
                        [](const Replicas& shard) { return shard.leader.empty(); });
  }
};

struct Swept {
  // The next range begins here. It is 0 after the last key.
  uint64_t cursor = 0;
  size_t removed = 0;
};

// If this holds for the ranges that it has just swept, a store sweeps more in its clients' time.
// That keeps the overdue keys near a quarter of all, however many connections write.
inline bool is_sweep_behind(size_t removed, size_t ranges) {
  return 4 * removed > ranges * Keyspace::kMaxScanKeys;
}

struct Outcome {
  // For the first transactions of the batch, which are durable and linearizable.
  std::vector<std::string> replies;
  // If false, the others have certainly not taken effect, and may be passed to the store again.
  bool is_rest_unknown = false;
  // There are no replies, because the first transaction has lost conflicts for about a second.
  bool has_lost_conflicts = false;
};

class Store {
 public:
  using Done = std::function<void(const Outcome&)>;
  using SweepDone = std::function<void(const std::vector<Swept>&)>;

  virtual ~Store() = default;
  // Executes the transactions in order, and calls `done` once, in a later turn of the loop. A
  // follower answers only reads of its own shard, and none that has to remove an overdue key.
  virtual void execute(const Batch& batch, Done done) = 0;
  // Looks at about Keyspace::kMaxScanKeys keys of this shard from each cursor on, and removes the
  // overdue ones. It calls `done` in the same way, with the results for the first cursors.
  virtual void sweep(const std::vector<uint64_t>& cursors, SweepDone done) = 0;
  // Reports the topology, and then each change. If the replica fails, the store stops the loop.
  virtual void watch(std::function<void(Topology)> changed) = 0;
  // Waits for the accepted batches. Throws if the replica has failed.
  virtual void shut_down() = 0;
};

// Starts the replica `process`, whose clients connect to `address`. The loop must outlive the
// store. A program gets this function from either shard_store.cc or mako_store.cc.
std::unique_ptr<Store> start_store(EventLoop& loop, const std::string& process,
                                   const std::vector<std::string>& files,
                                   const std::string& address);

}  // namespace kv
