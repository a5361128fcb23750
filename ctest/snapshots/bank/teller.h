// One worker's transfers in a cluster, by the rules of docs/cluster.md.
#ifndef BANK_TELLER_H
#define BANK_TELLER_H

#include <mako_raft/cluster.h>

#include <vector>

#include "calls.h"
#include "partition.h"

// A transfer whose account is locked is skipped.
class Teller {
 public:
  Teller(uint32_t id, Partition* partition, Ledger* ledger, const mako_raft::Cluster* cluster,
         size_t padding)
      : id_(id), partition_(*partition), ledger_(*ledger), cluster_(*cluster), padding_(padding) {}

  // `to` is an account of `shard`, which may be this one.
  void transfer(uint32_t from, uint32_t shard, uint32_t to, int64_t amount) {
    const uint64_t epoch = cluster_.epoch();
    if (!cluster_.is_running(epoch) || !ledger_.try_lock(from)) return;
    if (shard != cluster_.shard() && epoch > 0) {
      pay_other_shard(from, shard, epoch, {Message::kLock, to, amount, 0});
    } else if (ledger_.try_lock(to)) {
      partition_.execute(from, to, amount);
      ledger_.unlock(to);
    }
    ledger_.unlock(from);
  }

 private:
  void pay_other_shard(uint32_t from, uint32_t shard, uint64_t epoch, Message message) {
    mako_raft::Channel& channel = channels_[shard];
    bool may_hold_lock = false;
    try {
      if (channel.epoch() != epoch) channel = cluster_.open_channel(shard, epoch, id_);
      message.send(channel);
      may_hold_lock = true;
      message = Message::decode(channel.receive(kCallTimeout));
      if (message.kind == Message::kRefused) return;
      message.kind = Message::kInstall;
      message.timestamp = partition_.pay(from, message.amount, message.timestamp);
      message.send(channel, padding_);
      if (Message::decode(channel.receive(kCallTimeout)).kind == Message::kDone) return;
    } catch (const mako_raft::ChannelError&) {
      channel = mako_raft::Channel();
    }
    if (may_hold_lock) cluster_.call_failed(epoch);
  }

  const uint32_t id_;
  Partition& partition_;
  Ledger& ledger_;
  const mako_raft::Cluster& cluster_;
  const size_t padding_;
  std::vector<mako_raft::Channel> channels_{cluster_.shards()};
};

#endif  // BANK_TELLER_H
