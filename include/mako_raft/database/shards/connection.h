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
  explicit Connection(Channel channel) : channel_(std::move(channel)) {}

  uint64_t epoch() const { return channel_.epoch(); }

  // If it throws, the other side does not get the message.
  void send(const Message& message) const {
    const std::string bytes = message.encode();
    channel_.send(bytes.data(), bytes.size(), kCallTimeout);
  }

  // Leaves the clock alone, because the sender has not been admitted yet.
  Message receive_first(Wait wait) const {
    if (wait == Wait::kUntilClosed) return Message::decode(channel_.next_call());
    const auto timeout = wait == Wait::kForAnswer ? kCallTimeout : std::chrono::milliseconds::max();
    return Message::decode(channel_.receive(timeout));
  }

  // Raises this process's clock to the sender's, so every later timestamp is above those of the
  // rows that the sender has read or locked.
  Message receive(Wait wait) const {
    Message message = receive_first(wait);
    continue_after(message.sender_clock);
    return message;
  }

  // Wakes the thread that waits on it. Any thread may call it.
  void shut_down() const { channel_.close(); }

 private:
  const Channel channel_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H
