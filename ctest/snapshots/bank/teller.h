// One worker's transfers in a cluster, by the rules of docs/cluster.md.
#ifndef BANK_TELLER_H
#define BANK_TELLER_H

#include <mako_raft/cluster.h>

#include <chrono>

#include "calls.h"
#include "partition.h"

// A transfer whose account is locked is skipped.
class Teller {
 public:
  Teller(uint32_t id, Partition* partition, Ledger* ledger, const mako_raft::Cluster* cluster)
      : id_(id), partition_(*partition), ledger_(*ledger), cluster_(*cluster) {}

  // `to` is an account of `shard`, which may be this one.
  void transfer(uint32_t from, uint32_t shard, uint32_t to, int64_t amount) {
    const uint64_t epoch = cluster_.epoch();
    if (!cluster_.is_running(epoch) || !ledger_.try_lock(from)) return;
    if (shard != cluster_.shard() && epoch > 0) {
      pay_other_shard(from, cluster_.leader(shard), {Message::kLock, epoch, 0, id_, to, amount, 0});
    } else if (ledger_.try_lock(to)) {
      partition_.execute(from, to, amount);
      ledger_.unlock(to);
    }
    ledger_.unlock(from);
  }

 private:
  enum class Reply { kDone, kRefused, kNone };

  void pay_other_shard(uint32_t from, const mako_raft::ShardLeader& leader, Message message) {
    const sockaddr_in address = call_address(leader.host, leader.port);
    Reply reply = call(address, &message);
    if (reply == Reply::kRefused) return;
    if (reply == Reply::kDone) {
      message.kind = Message::kInstall;
      message.timestamp = partition_.pay(from, message.amount, message.timestamp);
      reply = call(address, &message);
    }
    if (reply != Reply::kDone) cluster_.call_failed(message.epoch);
  }

  // Does not wait for a dead or frozen shard once the epoch has ended.
  Reply call(const sockaddr_in& address, Message* message) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(10);
    message->number = ++calls_;
    socket_.send(*message, address);
    while (cluster_.is_running(message->epoch) && std::chrono::steady_clock::now() < deadline) {
      Message reply{};
      sockaddr_in from{};
      if (!socket_.receive(1, &reply, &from) || reply.number != calls_) continue;
      *message = reply;
      return reply.kind == Message::kDone ? Reply::kDone : Reply::kRefused;
    }
    return Reply::kNone;
  }

  const uint32_t id_;
  Partition& partition_;
  Ledger& ledger_;
  const mako_raft::Cluster& cluster_;
  Socket socket_;
  uint64_t calls_ = 0;
};

#endif  // BANK_TELLER_H
