// Takes the calls of other shards, with one helper thread for each of their workers.
#ifndef MAKO_RAFT_DATABASE_SHARDS_SERVER_H
#define MAKO_RAFT_DATABASE_SHARDS_SERVER_H

#include <atomic>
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

class Server {
 public:
  Server(abstract_db& database, const Gate& gate, Epoch& epoch, Schema& schema,
         std::deque<Partition>& partitions)
      : gate_(gate), epoch_(epoch), schema_(schema) {
    for (uint32_t index = 0; index < (epoch.cluster().shards() - 1) * partitions_; ++index) {
      const uint32_t partition = index % partitions_;
      Slot& slot = slots_.emplace_back(database, gate, epoch, static_cast<int>(partitions_ + index),
                                       partition, partitions[partition].retired_versions());
      slot.thread = std::thread([this, &slot] { run_helper(slot); });
    }
    epoch.cluster().set_accepts_channels(true);
    acceptor_ = std::thread([this] { accept(); });
  }

  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  ~Server() { stop(); }

  // Ends the threads. `wait_until_idle` can still be called.
  void stop() {
    if (has_ended_.exchange(true)) return;
    epoch_.cluster().set_accepts_channels(false);
    acceptor_.join();
    for (Slot& slot : slots_) {
      assign(slot, nullptr);
      slot.thread.join();
    }
  }

  // See Helper::wait_until_idle.
  void wait_until_idle() {
    for (Slot& slot : slots_) slot.helper.wait_until_idle();
  }

 private:
  static constexpr const char* kFewerPartitions = "it has fewer partitions than this shard";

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
  };

  static void assign(Slot& slot, std::shared_ptr<Connection> connection) {
    const std::lock_guard<std::mutex> guard(slot.mutex);
    if (slot.connection) slot.connection->shut_down();
    slot.connection = std::move(connection);
    slot.assigned.notify_one();
  }

  void run_helper(Slot& slot) {
    slot.executor.attach();
    std::unique_lock<std::mutex> lock(slot.mutex);
    for (;;) {
      slot.assigned.wait(lock, [&] { return has_ended_ || slot.connection; });
      if (has_ended_) return;
      const std::shared_ptr<Connection> connection = slot.connection;
      lock.unlock();
      if (await_greeting(*connection)) slot.helper.serve(*connection);
      lock.lock();
      if (slot.connection == connection) slot.connection.reset();
    }
  }

  Slot& slot_of(uint32_t shard, uint32_t partition) {
    return slots_[(shard - (shard > epoch_.cluster().shard() ? 1 : 0)) * partitions_ + partition];
  }

  // The tag of a channel is its worker's partition, so this thread waits for no caller.
  void accept() {
    while (Channel channel = epoch_.cluster().accept_channel()) {
      const uint32_t shard = channel.shard();
      const uint32_t partition = channel.tag();
      auto connection = std::make_shared<Connection>(std::move(channel));
      if (partition < partitions_) {
        assign(slot_of(shard, partition), std::move(connection));
        continue;
      }
      try {
        connection->send({Kind::kRefused, kFewerPartitions});
      } catch (const ChannelError&) {
        continue;  // The worker reports its own failure.
      }
    }
  }

  // A worker whose greeting is refused repeats it on the same channel.
  bool await_greeting(Connection& connection) {
    try {
      for (;;) {
        if (greet(connection, connection.receive_first(Wait::kUntilClosed))) return true;
      }
    } catch (const std::runtime_error&) {
      return false;
    }
  }

  // Returns whether the greeting is accepted.
  bool greet(Connection& connection, const Message& hello) {
    if (hello.kind != Kind::kHello) throw CallError("a message is out of turn");
    ByteReader fields(hello.fields);
    const auto greeting = fields.number<Greeting>();
    const Message reply = answer(greeting, connection.epoch(), fields);
    connection.send(reply);
    return reply.kind == Kind::kDone;
  }

  Message answer(const Greeting& greeting, uint64_t epoch, ByteReader rest) {
    if (const char* const objection = objection_to(greeting, epoch))
      return {Kind::kRefused, objection};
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

  const char* objection_to(const Greeting& greeting, uint64_t epoch) const {
    const Cluster& cluster = epoch_.cluster();
    if (greeting.protocol != Greeting::kProtocol) return "it has another version of the headers";
    if (greeting.to_shard != cluster.shard() || greeting.from_shard == cluster.shard() ||
        greeting.from_shard >= cluster.shards()) {
      return "it is another shard; compare Mako's file with the cluster file";
    }
    if (greeting.partition >= partitions_) return kFewerPartitions;
    if (!gate_.is_open() || greeting.epoch != epoch || !cluster.is_running(epoch)) {
      return "it does not execute this epoch";
    }
    return nullptr;
  }

  const Gate& gate_;
  Epoch& epoch_;
  Schema& schema_;
  const uint32_t partitions_ = mako_raft_partitions();
  std::atomic<bool> has_ended_{false};
  std::deque<Slot> slots_;
  std::thread acceptor_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_SERVER_H
