// One worker for each partition, and one thread that acknowledges transfers. In a cluster, a helper
// serves the workers of the other shards.
#ifndef BANK_WORKERS_H
#define BANK_WORKERS_H

#include <atomic>
#include <chrono>
#include <random>
#include <thread>

#include "../host/knobs.h"
#include "helper.h"
#include "partition.h"
#include "teller.h"

class Workers {
 public:
  Workers(Ledger* ledger, const Knobs* knobs) : ledger_(ledger), knobs_(*knobs) {
    const uint32_t count = mako_raft_partitions();
    for (uint32_t id = 0; id < count; ++id) {
      partitions_.emplace_back(id, knobs_["log_bytes"], ledger);
    }
    for (uint32_t id = 0; id < count; ++id) threads_.emplace_back([this, id] { work(id); });
    threads_.emplace_back([this] { acknowledge(); });
  }

  void start(bool is_takeover) {
    std::random_device random;
    for (Partition& partition : partitions_) {
      const uint64_t session = std::uniform_int_distribution<uint64_t>(1)(random);
      partition.begin_session(session, is_takeover, cluster_.epoch());
    }
    helper_.start();
    gate_.open();
    // The opening balances need no load.
    if (cluster_.epoch() == 0) cluster_.finish_load();
  }

  void stop() {
    gate_.close();
    helper_.stop();
  }

  bool is_in_cluster() const { return static_cast<bool>(cluster_); }
  Service& service() { return service_; }

  // Lets the calling thread act as the partition's worker.
  template <class Action>
  void act(size_t partition, const Action& action) {
    require(gate_.enter(), "the gate is shut down");
    action(partitions_.at(partition));
    gate_.leave();
  }

  // Returns once no worker acts on the earlier values of the knobs.
  void finish_rounds() {
    for (std::mutex& mutex : rounds_) const std::lock_guard<std::mutex> round(mutex);
  }

  void join() {
    gate_.shut_down();
    is_ending_ = true;
    for (std::thread& thread : threads_) thread.join();
    helper_.join();
  }

 private:
  enum { kTransfersPerLog = 7 };

  void wait_for_tick() const { std::this_thread::sleep_for(std::chrono::milliseconds(tick_ms_)); }

  // A busy worker nearly always holds a batch. Every third partition is idle, and only promises.
  // Only promises move the watermark of a cluster, so there every worker makes one in each tick.
  void work(uint32_t id) {
    Partition& partition = partitions_[id];
    Teller teller(id, &partition, ledger_, &cluster_, knobs_["call_padding"]);
    std::minstd_rand random(std::random_device{}());
    if (!gate_.enter()) return;
    for (; gate_.checkpoint([&] { partition.submit_batch(); }); wait_for_tick()) {
      const std::lock_guard<std::mutex> round(rounds_[id]);
      if (id < knobs_["scripted"]) continue;
      const int64_t rate = id % 3 == 2 ? 0 : knobs_["rate"];
      if (rate > 0 && random() % 100 == 0 && knobs_["markers"]) partition.submit_marker();
      const double mean = static_cast<double>(rate * kTransfersPerLog * tick_ms_) / 1000;
      int left = rate == 0 ? 0 : std::poisson_distribution<int>(mean)(random);
      for (; left > 0; --left) {
        // Most transfers use a few accounts, so that they depend on each other. The other rows
        // change rarely, so that a wrong value is not overwritten at once.
        const uint32_t accounts = random() % 8 == 0 ? kAccounts : 16;
        const uint32_t from = random() % accounts;
        const uint32_t to = (from + 1 + random() % (accounts - 1)) % accounts;
        const auto amount = static_cast<int64_t>(1 + random() % 100);
        if (cluster_) {
          const bool is_local = static_cast<int64_t>(random() % 100) >= knobs_["cross_percent"];
          const uint32_t step = is_local ? 0 : 1 + random() % (cluster_.shards() - 1);
          teller.transfer(from, (cluster_.shard() + step) % cluster_.shards(), to, amount);
        } else if (partition.execute(from, to, amount) == kTransfersPerLog) {
          partition.submit_batch();
        }
      }
      if (rate == 0 || cluster_ || knobs_["eager"]) {
        partition.submit_batch();
        partition.promise(cluster_.clock());
      }
    }
  }

  // It trusts the watermark at all times, also after this host has been deposed.
  void acknowledge() {
    for (; !is_ending_; wait_for_tick()) {
      for (Partition& partition : partitions_) partition.acknowledge(&service_);
    }
  }

  Ledger* const ledger_;
  const Knobs& knobs_;
  const int64_t tick_ms_ = knobs_["tick_ms"];
  const mako_raft::Cluster cluster_;
  Helper helper_{ledger_, &cluster_, static_cast<size_t>(knobs_["reply_padding"])};
  Service service_;
  mako_raft::WorkerGate gate_;
  std::deque<Partition> partitions_;
  std::vector<std::mutex> rounds_{mako_raft_partitions()};
  std::vector<std::thread> threads_;
  std::atomic<bool> is_ending_{false};
};

#endif  // BANK_WORKERS_H
