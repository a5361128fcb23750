// Executes the payee's half of the transfers that workers of other shards make.
#ifndef BANK_HELPER_H
#define BANK_HELPER_H

#include <mako_raft/cluster.h>

#include <condition_variable>
#include <future>
#include <list>
#include <set>
#include <thread>

#include "calls.h"
#include "partition.h"

class Helper {
 public:
  // Other shards may call before its first start.
  Helper(Ledger* ledger, const mako_raft::Cluster* cluster, size_t padding)
      : ledger_(ledger), cluster_(*cluster), padding_(padding) {
    if (!cluster_) return;
    cluster_.set_accepts_channels(true);
    thread_ = std::thread([this] { accept(); });
  }

  void start() {
    const std::lock_guard<std::mutex> lock(mutex_);
    epoch_ = cluster_.epoch();
    takes_locks_ = true;
  }

  // Finishes the transfers that hold locks, for as long as they can be finished.
  void stop() {
    std::unique_lock<std::mutex> lock(mutex_);
    takes_locks_ = false;
    while (!locked_.empty() && cluster_.is_running(epoch_)) {
      unlocked_.wait_for(lock, std::chrono::milliseconds(1));
    }
    for (const uint32_t account : std::exchange(locked_, {})) ledger_->unlock(account);
  }

  // Call it after the library's shutdown, which closes all channels.
  void join() {
    if (thread_.joinable()) thread_.join();
  }

 private:
  void accept() {
    std::list<std::future<void>> servers;
    while (mako_raft::Channel channel = cluster_.accept_channel()) {
      servers.remove_if([](const std::future<void>& server) {
        return server.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
      });
      servers.push_back(std::async(std::launch::async, &Helper::serve, this, std::move(channel)));
    }
  }

  void serve(const mako_raft::Channel& channel) {
    bool holds_lock = false;
    try {
      for (;;) {
        Message message = Message::decode(channel.next_call());
        const bool is_done = execute(channel, &message);
        holds_lock = is_done && message.kind == Message::kLock;
        const size_t padding = message.kind == Message::kInstall ? padding_ : 0;
        message.kind = is_done ? Message::kDone : Message::kRefused;
        message.send(channel, padding);
      }
    } catch (const mako_raft::ChannelError&) {
      if (holds_lock) cluster_.call_failed(channel.epoch());
    }
  }

  bool execute(const mako_raft::Channel& channel, Message* call) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (channel.epoch() != epoch_ || !cluster_.is_running(epoch_)) return false;
    if (call->kind == Message::kLock) {
      return takes_locks_ && ledger_->try_lock(call->account, &call->timestamp) &&
             locked_.insert(call->account).second;
    }
    if (locked_.erase(call->account) == 0) return false;
    // The lock holds the promises back until the log is submitted.
    const std::string log =
        encode_log({ledger_->receive(call->account, call->amount, call->timestamp)}, 0);
    add_log_to_nc(log.data(), static_cast<int>(log.size()), channel.tag() % mako_raft_partitions());
    ledger_->unlock(call->account);
    unlocked_.notify_all();
    return true;
  }

  Ledger* const ledger_;
  const mako_raft::Cluster& cluster_;
  const size_t padding_;
  std::mutex mutex_;
  std::condition_variable unlocked_;
  uint64_t epoch_ = 0;
  bool takes_locks_ = false;
  std::set<uint32_t> locked_;
  std::thread thread_;
};

#endif  // BANK_HELPER_H
