// Executes the commands as transactions of Mako. Only mako_*.cc include this file.
#pragma once

#include <mako_raft/worker.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "store.h"

namespace kv {

// After it has read this much, the rest of a batch waits for the other connections.
constexpr size_t kBatchReadBytes = 1 << 20;

size_t shard_of_row(const std::string& row_key, size_t shards);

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
  std::vector<HeldReply> execute(const Batch& batch);
  // Whether a conflict was why `execute` has returned no reply.
  bool has_lost_conflict() const { return worker_.has_lost_conflict(); }
  // Submits what has been executed. Call it before waiting for more work.
  void flush() { worker_.flush(); }
  // See Store::sweep. It waits while too many logs are pending, and has no result if this replica
  // does not execute.
  std::optional<Swept> sweep(uint64_t cursor);
  // While the sweep is behind, sweeps for a multiple of the time that `execute` has taken. Counting
  // writes would miss those of other shards, which no worker here sees. They cannot sweep for this
  // shard, because a remote scan would hold up all replies for its round trips.
  void catch_up_on_sweep();

 private:
  mako_raft::Worker worker_;
  const std::vector<mako_raft::Table*>& tables_;
  std::chrono::nanoseconds busy_time_{};
  std::mt19937_64 random_{std::random_device{}()};
};

}  // namespace kv
