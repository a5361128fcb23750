// A host written against the header-only C++ interfaces of release 9b1a0a26 (0.5.0), which
// interface.sh does not list. If it stops compiling, restore the interface instead of editing it.
//
// It uses only what that release added to the interfaces in headers_3ac14c7c.cc. mako_stand_in/
// covers database.h, txn.h and worker.h.
#include <mako_raft/channel.h>
#include <mako_raft/cluster.h>
#include <mako_raft/failover.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <type_traits>

#include "check.h"

// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(function, ...) \
  static_assert(sizeof(static_cast<__VA_ARGS__>(&function)) != 0, #function)

namespace {

using mako_raft::Channel;
using mako_raft::ChannelError;
using mako_raft::Cluster;
using std::chrono::milliseconds;

// channel.h

static_assert(std::is_base_of<std::runtime_error, ChannelError>::value, "hosts catch it as one");
HAS_TYPE(ChannelError::check, void (*)(mako_raft_status));
HAS_TYPE(ChannelError::status, mako_raft_status (ChannelError::*)() const);

static_assert(std::is_constructible<Channel, mako_raft_channel*>::value, "it takes a C handle");
static_assert(std::is_move_constructible<Channel>::value, "hosts pass it to a thread");
static_assert(std::is_move_assignable<Channel>::value, "hosts replace it in each epoch");
HAS_TYPE(Channel::operator bool, bool (Channel::*)() const);
HAS_TYPE(Channel::shard, uint32_t (Channel::*)() const);
HAS_TYPE(Channel::epoch, uint64_t (Channel::*)() const);
HAS_TYPE(Channel::tag, uint32_t (Channel::*)() const);
HAS_TYPE(Channel::send, void (Channel::*)(const void*, size_t, milliseconds) const);
HAS_TYPE(Channel::receive, std::string (Channel::*)(milliseconds) const);
HAS_TYPE(Channel::next_call, std::string (Channel::*)() const);
HAS_TYPE(Channel::close, void (Channel::*)() const);

// cluster.h

HAS_TYPE(Cluster::set_accepts_channels, void (Cluster::*)(bool) const);
HAS_TYPE(Cluster::accepts_channels, bool (Cluster::*)(uint32_t) const);
HAS_TYPE(Cluster::accept_channel, Channel (Cluster::*)() const);
HAS_TYPE(Cluster::open_channel, Channel (Cluster::*)(uint32_t, uint64_t, uint32_t) const);

// failover.h

HAS_TYPE(mako_raft::replay_floor, uint64_t (*)());

template <class Call>
mako_raft_status status_of(const Call& call) {
  try {
    call();
    return MAKO_RAFT_OK;
  } catch (const ChannelError& error) {
    return error.status();
  }
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  CHECK(mako_raft::replay_floor() == 0);

  // There is no cluster before the setup.
  const Cluster cluster;
  CHECK(!cluster.accepts_channels(1) && !cluster.accept_channel());
  CHECK(status_of([&] { cluster.open_channel(1, 1, 0); }) == MAKO_RAFT_INVALID);

  const Channel channel;
  CHECK(!channel);
  CHECK(status_of([&] { channel.send("call", 4, milliseconds(0)); }) == MAKO_RAFT_INVALID);
  return 0;
}
