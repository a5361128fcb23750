// A connection for the host's calls to another shard. Cluster opens and accepts them. See
// docs/cluster.md. Header-only C++11 over the C ABI; it declares none of Mako's names.
#ifndef MAKO_RAFT_CHANNEL_H
#define MAKO_RAFT_CHANNEL_H

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <stdexcept>
#include <string>

#include "../mako_raft.h"

namespace mako_raft {

class ChannelError : public std::runtime_error {
 public:
  static void check(mako_raft_status status) {
    if (status != MAKO_RAFT_OK) throw ChannelError(status);
  }

  // The comment on mako_raft_channel lists the values.
  mako_raft_status status() const { return status_; }

 private:
  explicit ChannelError(mako_raft_status status)
      : std::runtime_error(mako_raft_last_error()), status_(status) {}

  mako_raft_status status_;
};

// Messages arrive whole and in order. One thread at a time sends or receives, and those methods
// throw ChannelError. The library closes a channel once every shard has left its epoch.
class Channel {
 public:
  explicit Channel(mako_raft_channel* handle = nullptr)
      : handle_(handle, &mako_raft_channel_free) {}

  explicit operator bool() const { return handle_ != nullptr; }

  // The shard at the other end.
  uint32_t shard() const { return mako_raft_channel_shard(handle_.get()); }
  uint64_t epoch() const { return mako_raft_channel_epoch(handle_.get()); }
  // The number that the caller has given it.
  uint32_t tag() const { return mako_raft_channel_tag(handle_.get()); }

  // Sends at most 16 MiB. It waits only if the connection is full, and only while the epoch runs.
  // If it throws, the other side does not get the message.
  void send(const void* data, size_t size, std::chrono::milliseconds timeout) const {
    const auto* const bytes = static_cast<const char*>(data);
    ChannelError::check(mako_raft_channel_send(handle_.get(), bytes, size, count(timeout)));
  }

  // Waits while the epoch runs. Use it for a reply, and while locks are held. After the timeout and
  // the end of the epoch, the channel is still open.
  std::string receive(std::chrono::milliseconds timeout) const {
    const char* data = nullptr;
    size_t size = 0;
    ChannelError::check(mako_raft_channel_receive(handle_.get(), count(timeout), &data, &size));
    return {data, size};
  }

  // Waits until the channel is closed. The caller may start its epoch earlier and end it later than
  // this host, and needs a refusal meanwhile.
  std::string next_call() const {
    const char* data = nullptr;
    size_t size = 0;
    ChannelError::check(mako_raft_channel_next_call(handle_.get(), &data, &size));
    return {data, size};
  }

  // Wakes the thread that waits on it. Any thread may call it.
  void close() const { mako_raft_channel_close(handle_.get()); }

 private:
  static uint64_t count(std::chrono::milliseconds timeout) {
    return timeout.count() < 0 ? 0 : static_cast<uint64_t>(timeout.count());
  }

  std::unique_ptr<mako_raft_channel, void (*)(mako_raft_channel*)> handle_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_CHANNEL_H
