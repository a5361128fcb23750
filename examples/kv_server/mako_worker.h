// Executes the commands as transactions of Mako. Only mako_*.cc include this file.
#pragma once

#include <mako_raft/worker.h>

#include <cstdint>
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
  // See Store::sweep.
  Swept sweep(uint64_t cursor);
  // Sweeps in proportion to the expiring keys that it has written, so no load outruns their
  // removal.
  void sweep_for_writes();

 private:
  bool remove_if_overdue(const std::string& key);

  mako_raft::Worker worker_;
  const std::vector<mako_raft::Table*>& tables_;
  size_t unswept_writes_ = 0;
  std::mt19937_64 random_{std::random_device{}()};
};

}  // namespace kv
