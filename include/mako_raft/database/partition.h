// What the leader holds for one worker: its pending batch, and what an undo may need.
#ifndef MAKO_RAFT_DATABASE_PARTITION_H
#define MAKO_RAFT_DATABASE_PARTITION_H

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "../failover.h"
#include "batch.h"
#include "gate.h"
#include "retired_versions.h"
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

  Partition(uint32_t id, Epoch& epoch, Gate& gate) : id_(id), epoch_(epoch), gate_(gate) {}

  // Those of the worker's transactions and its helpers'. Needs no lock.
  RetiredVersions& retired_versions() { return retired_; }

  // Flushes now, or else leaves that to the holder of the lock. Call it without the lock.
  void request_flush() {
    is_flush_due_ = true;
    flush_if_due();
  }

  // Call it after unlocking, so that no request is missed. A stop flushes by itself.
  void flush_if_due() {
    while (is_flush_due_ && try_lock()) {
      const std::lock_guard<std::mutex> guard(*this, std::adopt_lock);
      if (!gate_.is_open()) return;
      flush();
    }
  }

  // The worker has committed a transaction.
  void note_receipt(uint64_t timestamp) { newest_receipt_ = timestamp; }

  // Null once the worker's thread is about to end, which destroys the batch.
  void set_batch(StringAllocator* batch) { batch_ = batch; }

  // Each flush calls it after the batch, on the worker's thread or another. It may submit a log.
  void set_flush_hook(std::function<void()> hook) { flush_hook_ = std::move(hook); }

  // Submits the batch, and lets the watermark pass everything that other workers have executed.
  void flush() {
    is_flush_due_ = false;
    submit_batch(batch_, id_);
    // Outcomes are announced when a log is delivered, so a read needs one too.
    const uint64_t receipt = std::exchange(newest_receipt_, 0);
    if (receipt > std::max(newest_batch_.load(), submitted_) && gate_.is_open()) {
      submit_empty_batch(receipt, id_);
    }
    if (flush_hook_) flush_hook_();
    // The last promises of an epoch may have been lost.
    if (std::exchange(flushed_epoch_, epoch_.number()) != epoch_.number()) submitted_ = 0;
    const uint64_t latest = epoch_.promisable();
    if (latest > submitted_ && promise(id_, latest)) submitted_ = latest;
  }

  // Sees every batch on its way to the library, whether or not it is accepted. In a cluster,
  // where a batch promises nothing, helpers call it without the lock.
  void note_batch(std::string_view batch, uint64_t newest_timestamp) {
    if (!epoch_.cluster()) submitted_ = newest_timestamp;
    newest_batch_ = newest_timestamp;
    KeptBatch kept = {newest_timestamp, std::string(batch)};
    const std::lock_guard<std::mutex> guard(kept_mutex_);
    gate_.add_pending(batch.size());
    kept_.push_back(std::move(kept));
  }

  // Frees what is kept for the transactions up to `stable`, below which no undo goes. A view
  // pins no batches, which would stop the workers. Returns whether anything remains. Needs no lock.
  bool release(uint64_t stable, Pin& pin) {
    std::unique_lock<std::mutex> lock(kept_mutex_);
    for (; !kept_.empty() && kept_.front().newest_timestamp <= stable; kept_.pop_front()) {
      gate_.remove_pending(kept_.front().bytes.size());
    }
    const bool has_batches = !kept_.empty();
    lock.unlock();
    return retired_.free_up_to(stable, pin) || has_batches;
  }

  // Needs no lock.
  std::deque<KeptBatch> take_kept_batches() {
    const std::lock_guard<std::mutex> guard(kept_mutex_);
    for (const KeptBatch& batch : kept_) gate_.remove_pending(batch.bytes.size());
    return std::exchange(kept_, {});
  }

 private:
  const uint32_t id_;
  Epoch& epoch_;
  Gate& gate_;
  std::atomic<bool> is_flush_due_{false};
  StringAllocator* batch_ = nullptr;
  std::function<void()> flush_hook_;
  // The newest timestamp of a batch or a promise.
  uint64_t submitted_ = 0;
  std::atomic<uint64_t> newest_batch_{0};
  // Since the last flush.
  uint64_t newest_receipt_ = 0;
  uint64_t flushed_epoch_ = 0;
  std::mutex kept_mutex_;
  std::deque<KeptBatch> kept_;
  RetiredVersions retired_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_PARTITION_H
