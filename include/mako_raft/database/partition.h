// What the leader holds for one worker: its pending batch, and the batches that an undo may need.
#ifndef MAKO_RAFT_DATABASE_PARTITION_H
#define MAKO_RAFT_DATABASE_PARTITION_H

#include <atomic>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "../failover.h"
#include "batch.h"
#include "shards/epoch.h"

namespace mako_raft::detail {

// The worker locks it for the whole of each transaction. Whoever else gets the lock therefore finds
// the worker between two transactions, and can submit for it. Its methods need the lock, unless
// they say otherwise.
class alignas(64) Partition : public std::mutex {
 public:
  struct KeptBatch {
    uint64_t newest_timestamp;
    std::string bytes;
  };

  Partition(uint32_t id, Epoch& epoch) : id_(id), epoch_(epoch) {}

  // The worker was busy when its timer came, and should flush after its transaction. Needs no lock.
  void request_flush() { is_flush_due_.store(true, std::memory_order_relaxed); }
  bool is_flush_due() const { return is_flush_due_.load(std::memory_order_relaxed); }

  // Null once the worker's thread is about to end, which destroys the batch.
  void set_batch(StringAllocator* batch) { batch_ = batch; }

  // Submits the batch, and lets the watermark pass everything that other workers have executed.
  void flush() {
    is_flush_due_.store(false, std::memory_order_relaxed);
    submit_batch(batch_, id_);
    // The last promises of an epoch may have been lost.
    if (std::exchange(flushed_epoch_, epoch_.number()) != epoch_.number()) submitted_ = 0;
    const uint64_t latest = epoch_.promisable();
    if (latest > submitted_ && promise(id_, latest)) submitted_ = latest;
  }

  // Sees every batch on its way to the library, whether or not it is accepted. In a cluster,
  // where a batch promises nothing, helpers call it without the lock.
  void note_batch(std::string_view batch, uint64_t newest_timestamp, bool keeps_it) {
    if (!epoch_.cluster()) submitted_ = newest_timestamp;
    const uint64_t stable = watermark();
    const std::lock_guard<std::mutex> guard(kept_mutex_);
    while (!kept_.empty() && kept_.front().newest_timestamp <= stable) kept_.pop_front();
    if (keeps_it) kept_.push_back({newest_timestamp, std::string(batch)});
  }

  // Needs no lock.
  std::deque<KeptBatch> take_kept_batches() {
    const std::lock_guard<std::mutex> guard(kept_mutex_);
    return std::exchange(kept_, {});
  }

 private:
  const uint32_t id_;
  Epoch& epoch_;
  std::atomic<bool> is_flush_due_{false};
  StringAllocator* batch_ = nullptr;
  // The newest timestamp of a batch or a promise.
  uint64_t submitted_ = 0;
  uint64_t flushed_epoch_ = 0;
  std::mutex kept_mutex_;
  std::deque<KeptBatch> kept_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_PARTITION_H
