// Executes the commands as transactions of Mako. Only mako_*.cc include this file.
#pragma once

#include <mako_raft/worker.h>

#include <cstdint>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "store.h"

namespace kv {

// A reply that must wait until its receipt is durable.
struct HeldReply {
  mako_raft::Receipt receipt;
  std::string bytes;
};

// Each worker thread has one. It never waits for an outcome.
class MakoWorker {
 public:
  // `tables` has that of each shard.
  MakoWorker(mako_raft::Database& database, const std::vector<mako_raft::Table*>& tables);

  // Executes the first transactions of the batch, in one leadership. The others have no effect.
  std::vector<HeldReply> execute(const std::vector<Transaction>& batch);
  // Whether a conflict was why `execute` has returned no reply.
  bool has_lost_conflict() const { return worker_.has_lost_conflict(); }
  // See Store::sweep. It waits while too many logs are pending, and has no result if this replica
  // does not execute.
  std::optional<Swept> sweep(uint64_t cursor);
  // Sweeps this shard in proportion to the expiring keys that it has written here. Other shards
  // sweep for themselves, because a remote scan would hold up all replies for its round trips.
  void sweep_for_writes();

 private:
  mako_raft::Worker worker_;
  const std::vector<mako_raft::Table*>& tables_;
  size_t unswept_writes_ = 0;
  std::mt19937_64 random_{std::random_device{}()};
};

}  // namespace kv
