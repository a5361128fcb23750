// The cluster epoch that this process executes, and how far it can promise.
#ifndef MAKO_RAFT_DATABASE_SHARDS_EPOCH_H
#define MAKO_RAFT_DATABASE_SHARDS_EPOCH_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <mutex>
#include <set>

#include "../../cluster.h"
#include "../timestamps.h"

namespace mako_raft::detail {

class Epoch {
 public:
  // While it exists, the promises stay below every timestamp that is taken afterwards.
  class Hold {
   public:
    explicit Hold(Epoch& epoch) : epoch_(epoch) {
      const std::lock_guard<std::mutex> guard(epoch_.mutex_);
      position_ = epoch_.holds_.insert(latest_timestamp());
    }
    Hold(const Hold&) = delete;
    Hold& operator=(const Hold&) = delete;
    ~Hold() {
      const std::lock_guard<std::mutex> guard(epoch_.mutex_);
      epoch_.holds_.erase(position_);
    }

   private:
    Epoch& epoch_;
    std::multiset<uint64_t>::iterator position_;
  };

  // False for a single shard.
  const Cluster& cluster() const { return cluster_; }

  // Call it in the start callback.
  void begin() { number_ = cluster_.epoch(); }
  uint64_t number() const { return number_; }
  bool is_running() const { return cluster_.is_running(number_); }

  // For a partition whose worker is between two transactions. It is 0 once the epoch has ended,
  // because transactions are then left unfinished.
  uint64_t promisable() {
    if (!cluster_) return latest_timestamp();
    continue_after(cluster_.clock());
    const uint64_t latest = latest_timestamp();
    const std::lock_guard<std::mutex> guard(mutex_);
    if (!is_running()) return 0;
    return holds_.empty() ? latest : std::min(latest, *holds_.begin());
  }

 private:
  const Cluster cluster_;
  std::atomic<uint64_t> number_{0};
  std::mutex mutex_;
  std::multiset<uint64_t> holds_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_EPOCH_H
