// Executes the payee's half of the transfers that workers of other shards make.
#ifndef BANK_HELPER_H
#define BANK_HELPER_H

#include <mako_raft/cluster.h>

#include <atomic>
#include <condition_variable>
#include <cstdlib>
#include <set>
#include <thread>

#include "calls.h"
#include "partition.h"

class Helper {
 public:
  // The driver names the replica's own address. Other shards may call before its first start.
  Helper(Ledger* ledger, const mako_raft::Cluster* cluster) : ledger_(ledger), cluster_(*cluster) {
    if (!cluster_) return;
    const char* const variable = std::getenv("REPLICA_ADDRESS");
    require(variable != nullptr, "REPLICA_ADDRESS is not set");
    const std::string address = variable;
    const size_t colon = address.find(':');
    socket_.listen(call_address(address.substr(0, colon), std::stoi(address.substr(colon + 1))));
    thread_ = std::thread([this] { serve(); });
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

  void join() {
    is_ending_ = true;
    if (thread_.joinable()) thread_.join();
  }

 private:
  void serve() {
    Message message{};
    sockaddr_in caller{};
    while (!is_ending_) {
      if (!socket_.receive(100, &message, &caller)) continue;
      message.kind = execute(&message) ? Message::kDone : Message::kRefused;
      socket_.send(message, caller);
    }
  }

  bool execute(Message* call) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (call->epoch != epoch_ || !cluster_.is_running(epoch_)) return false;
    if (call->kind == Message::kLock) {
      return takes_locks_ && ledger_->try_lock(call->account, &call->timestamp) &&
             locked_.insert(call->account).second;
    }
    if (locked_.erase(call->account) == 0) return false;
    // The lock holds the promises back until the log is submitted.
    const std::string log =
        encode_log({ledger_->receive(call->account, call->amount, call->timestamp)}, 0);
    add_log_to_nc(log.data(), static_cast<int>(log.size()),
                  call->partition % mako_raft_partitions());
    ledger_->unlock(call->account);
    unlocked_.notify_all();
    return true;
  }

  Ledger* const ledger_;
  const mako_raft::Cluster& cluster_;
  Socket socket_;
  std::mutex mutex_;
  std::condition_variable unlocked_;
  uint64_t epoch_ = 0;
  bool takes_locks_ = false;
  std::set<uint32_t> locked_;
  std::atomic<bool> is_ending_{false};
  std::thread thread_;
};

#endif  // BANK_HELPER_H
