// For a FailoverHost whose transactions span several shards. See docs/cluster.md.
// Header-only C++11 over the C ABI; it declares none of Mako's names.
#ifndef MAKO_RAFT_CLUSTER_H
#define MAKO_RAFT_CLUSTER_H

#include <cstdint>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>

#include "channel.h"
#include "failover.h"

namespace mako_raft {

// The process that leads one shard in a cluster epoch.
struct ShardLeader {
  std::string name;
  std::string host;
  // The port on which it replicates.
  uint16_t port;
};

namespace detail {

// Frees the list, and returns its texts by the names of their members.
inline std::map<std::string, std::string> take_published(mako_raft_published* list) {
  const std::unique_ptr<mako_raft_published, void (*)(mako_raft_published*)> owner(
      list, &mako_raft_published_free);
  std::map<std::string, std::string> texts;
  for (size_t i = 0; owner && i < owner->count; ++i) texts[owner->members[i]] = owner->texts[i];
  return texts;
}

}  // namespace detail

// Any thread may use it, also after the shutdown. Only opening and accepting a channel wait.
class Cluster {
 public:
  // The cluster of the default shard. Create it after `setup`.
  Cluster() : Cluster(mako_raft_get_cluster()) {}
  // Takes the result of mako_raft_shard_get_cluster.
  explicit Cluster(mako_raft_cluster* handle) : handle_(handle, &mako_raft_cluster_free) {}

  // False unless raft.cluster is set.
  explicit operator bool() const { return handle_ != nullptr; }

  // The number of this shard: its position in the cluster file, from 0.
  uint32_t shard() const { return mako_raft_cluster_shard(handle_.get()); }
  uint32_t shards() const { return mako_raft_cluster_shards(handle_.get()); }

  // The epoch of the host's last start, which every call to another shard must carry. Read it in
  // start_executing. Epoch 0 is the initial load, and has no such calls.
  uint64_t epoch() const { return mako_raft_cluster_epoch(handle_.get()); }
  // The leader in that epoch. Throws std::out_of_range in epoch 0, and for an unknown shard.
  ShardLeader leader(uint32_t shard) const {
    mako_raft_cluster_leader found;
    if (!mako_raft_cluster_get_leader(handle_.get(), shard, &found)) {
      throw std::out_of_range("shard " + std::to_string(shard) + " has no leader in this epoch");
    }
    return ShardLeader{found.name, found.host, found.port};
  }

  // What the connected voters of another shard have published, by name. It is empty on a learner.
  std::map<std::string, std::string> published(uint32_t shard) const {
    return detail::take_published(mako_raft_cluster_get_published(handle_.get(), shard));
  }

  // Whether transactions of `epoch` can still be completed. Once it is false, stop_executing must
  // not wait for other shards any more: it wakes the workers that do, and frees the locks that
  // other shards hold here.
  bool is_running(uint64_t epoch) const {
    return mako_raft_cluster_is_running(handle_.get(), epoch);
  }

  // The highest timestamp that any shard is known to have used. Raise the host's clock to it before
  // each promise, or an idle shard holds back the others.
  uint64_t clock() const { return mako_raft_cluster_clock(handle_.get()); }

  // Reports that a call to another shard has failed, so its effect is unknown. This ends `epoch` in
  // all shards, and is ignored if the epoch has already ended. Call it before the worker parks or
  // promises.
  void call_failed(uint64_t epoch) const { mako_raft_cluster_call_failed(handle_.get(), epoch); }

  // Reports that the initial load has been submitted, or that there is none. Call it after every
  // start in epoch 0.
  void finish_load() const { mako_raft_cluster_finish_load(handle_.get()); }

  // Reports that the database has more than an initial load. Call it from apply and load. If the
  // shard has not joined the cluster, its data is that of a single shard, and this replica does not
  // lead. It does nothing without a cluster.
  void note_transactions() const { mako_raft_cluster_note_transactions(handle_.get()); }

  // Declares that this host finds its data even after `mako-raft restore --grow` has added shards.
  // Call it before the replica starts. It does nothing without a cluster.
  void allow_growth() const { mako_raft_cluster_allow_growth(handle_.get()); }

  // Declares whether this host accepts channels. Call it with true before the host's first start.
  // With false, it also makes accept_channel return.
  void set_accepts_channels(bool accepts) const {
    mako_raft_cluster_set_accepts_channels(handle_.get(), accepts);
  }
  // Whether the leader of `shard` accepts channels from this host in the epoch of its last start.
  bool accepts_channels(uint32_t shard) const {
    return mako_raft_cluster_accepts_channels(handle_.get(), shard);
  }

  // Waits for the next channel from another shard. It is empty if this host accepts none, or the
  // replica has shut down.
  Channel accept_channel() const {
    return Channel(mako_raft_cluster_accept_channel(handle_.get()));
  }

  // Opens a channel to the leader of `shard` in `epoch`. The other host learns `tag`, which may be
  // the number of the worker. A ChannelError has no effect in that shard.
  Channel open_channel(uint32_t shard, uint64_t epoch, uint32_t tag) const {
    mako_raft_channel* channel = nullptr;
    ChannelError::check(mako_raft_cluster_open_channel(handle_.get(), shard, epoch, tag, &channel));
    return Channel(channel);
  }

 private:
  std::unique_ptr<mako_raft_cluster, void (*)(mako_raft_cluster*)> handle_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_CLUSTER_H
