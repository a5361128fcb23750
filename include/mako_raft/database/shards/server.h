// Takes the calls of other shards, with one helper thread for each of their workers.
#ifndef MAKO_RAFT_DATABASE_SHARDS_SERVER_H
#define MAKO_RAFT_DATABASE_SHARDS_SERVER_H

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>

#include "../executor.h"
#include "../partition.h"
#include "../schema.h"
#include "connection.h"
#include "helper.h"

namespace mako_raft::detail {

// A follower listens too, so that a port that is taken shows at the start and not in a failover.
class Server {
 public:
  Server(abstract_db& database, const Gate& gate, Epoch& epoch, Schema& schema,
         std::deque<Partition>& partitions)
      : gate_(gate), epoch_(epoch), schema_(schema) {
    const CallAddress address(epoch.cluster().shard(),
                              BenchmarkConfig::getInstance().getPaxosProcName());
    try {
      listener_ = Connection::listen(address);
    } catch (const CallError& error) {
      throw std::runtime_error("cannot listen for other shards at " + address.text() + ": " +
                               error.what());
    }
    for (uint32_t index = 0; index < (epoch.cluster().shards() - 1) * partitions_; ++index) {
      const uint32_t partition = index % partitions_;
      Slot& slot = slots_.emplace_back(database, gate, epoch, static_cast<int>(partitions_ + index),
                                       partition, partitions[partition].retired_versions());
      slot.thread = std::thread([this, &slot] { run_helper(slot); });
    }
    acceptor_ = std::thread([this] { accept(); });
  }

  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  ~Server() { stop(); }

  // Ends the threads. `wait_until_idle` can still be called.
  void stop() {
    if (has_ended_.exchange(true)) return;
    listener_->shut_down();
    acceptor_.join();
    for (Slot& slot : slots_) {
      assign(slot, nullptr, 0);
      slot.thread.join();
    }
  }

  // See Helper::wait_until_idle.
  void wait_until_idle() {
    for (Slot& slot : slots_) slot.helper.wait_until_idle();
  }

 private:
  struct Slot {
    Slot(abstract_db& database, const Gate& gate, Epoch& current, int thread_id, uint32_t partition,
         RetiredVersions& retired)
        : executor(thread_id, partition, &retired), helper(database, gate, current, partition) {}

    Executor executor;
    Helper helper;
    std::thread thread;
    std::mutex mutex;
    std::condition_variable assigned;
    // The worker's newest connection, until it has ended.
    std::shared_ptr<Connection> connection;
    uint64_t epoch = 0;
  };

  static void assign(Slot& slot, std::shared_ptr<Connection> connection, uint64_t epoch) {
    const std::lock_guard<std::mutex> guard(slot.mutex);
    if (slot.connection) slot.connection->shut_down();
    slot.connection = std::move(connection);
    slot.epoch = epoch;
    slot.assigned.notify_one();
  }

  void run_helper(Slot& slot) {
    slot.executor.attach();
    std::unique_lock<std::mutex> lock(slot.mutex);
    for (;;) {
      slot.assigned.wait(lock, [&] { return has_ended_ || slot.connection; });
      if (has_ended_) return;
      const std::shared_ptr<Connection> connection = slot.connection;
      const uint64_t epoch = slot.epoch;
      lock.unlock();
      slot.helper.serve(*connection, epoch);
      lock.lock();
      if (slot.connection == connection) slot.connection.reset();
    }
  }

  void accept() {
    while (!has_ended_) {
      try {
        greet(listener_->accept());
      } catch (const std::runtime_error&) {
        // A worker reports its own failure. If descriptors have run out, do not spin.
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
      }
    }
  }

  void greet(std::shared_ptr<Connection> connection) {
    const Patience patience(epoch_.cluster(), epoch_.number(), std::chrono::milliseconds(200));
    const Message hello = connection->receive_first(patience);
    if (hello.kind != Kind::kHello) return;
    ByteReader fields(hello.fields);
    const auto greeting = fields.number<Greeting>();
    const Message reply = answer(greeting, fields);
    connection->send(reply, patience);
    if (reply.kind != Kind::kDone) return;
    const uint32_t other = greeting.from_shard - (greeting.from_shard > greeting.to_shard ? 1 : 0);
    assign(slots_[other * partitions_ + greeting.partition], std::move(connection), greeting.epoch);
  }

  Message answer(const Greeting& greeting, ByteReader rest) {
    if (const char* const objection = objection_to(greeting)) return {Kind::kRefused, objection};
    // Version 0.4.0 does not name its tables.
    if (rest.at_end()) return {Kind::kDone};
    rest.number<uint32_t>();
    try {
      if (!schema_.admit(greeting.from_shard, decode_names(rest))) {
        return {Kind::kRefused, "it has not recorded the new tables yet"};
      }
    } catch (const TableMismatch& mismatch) {
      return {Kind::kTablesDiffer, mismatch.what()};
    }
    return Message{Kind::kDone}.add_number(kCallVersion);
  }

  const char* objection_to(const Greeting& greeting) const {
    const Cluster& cluster = epoch_.cluster();
    if (greeting.protocol != Greeting::kProtocol) return "it has another version of the headers";
    if (greeting.to_shard != cluster.shard() || greeting.from_shard == cluster.shard() ||
        greeting.from_shard >= cluster.shards()) {
      return "it is another shard; compare Mako's file with the cluster file";
    }
    if (greeting.partition >= partitions_) return "it has fewer partitions than this shard";
    if (!gate_.is_open() || !cluster.is_running(greeting.epoch)) {
      return "it does not execute this epoch";
    }
    return nullptr;
  }

  const Gate& gate_;
  Epoch& epoch_;
  Schema& schema_;
  const uint32_t partitions_ = mako_raft_partitions();
  std::unique_ptr<Connection> listener_;
  std::atomic<bool> has_ended_{false};
  std::deque<Slot> slots_;
  std::thread acceptor_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_SERVER_H
