// The connection between a worker and its helper in another shard.
#ifndef MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H
#define MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H

#include <chrono>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <utility>

#include "../../cluster.h"
#include "messages.h"

namespace mako_raft::detail {

// The other side has gone or has not answered, or the epoch has ended.
struct CallError : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// The library notices a dead or frozen shard long before this.
constexpr std::chrono::milliseconds kCallTimeout(10'000);

// How long a thread waits for a message.
enum class Wait : uint8_t {
  // While the epoch runs, and at most for kCallTimeout.
  kForAnswer,
  kWhileEpochRuns,
  kUntilClosed,
};

// The methods throw std::runtime_error.
class Connection {
 public:
  Connection() = default;
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  virtual ~Connection() = default;

  virtual uint64_t epoch() const = 0;
  // If it throws, the other side does not get the message.
  virtual void send(const Message& message) = 0;
  // Leaves the clock alone, because the sender has not been admitted yet.
  virtual Message receive_first(Wait wait) = 0;
  // Wakes the thread that waits on it. Any thread may call it.
  virtual void shut_down() const = 0;

  // Raises this process's clock to the sender's, so every later timestamp is above those of the
  // rows that the sender has read or locked.
  Message receive(Wait wait) {
    Message message = receive_first(wait);
    continue_after(message.sender_clock);
    return message;
  }
};

class ChannelConnection final : public Connection {
 public:
  explicit ChannelConnection(Channel channel) : channel_(std::move(channel)) {}

  uint64_t epoch() const override { return channel_.epoch(); }

  void send(const Message& message) override {
    const std::string bytes = message.encode();
    channel_.send(bytes.data(), bytes.size(), kCallTimeout);
  }

  Message receive_first(Wait wait) override {
    if (wait == Wait::kUntilClosed) return Message::decode(channel_.next_call());
    const auto timeout = wait == Wait::kForAnswer ? kCallTimeout : std::chrono::milliseconds::max();
    return Message::decode(channel_.receive(timeout));
  }

  void shut_down() const override { channel_.close(); }

 private:
  const Channel channel_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H
