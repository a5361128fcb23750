// Accepts clients, and keeps their connections.
#pragma once

#include <event2/listener.h>

#include <map>
#include <memory>
#include <string>

#include "connection.h"
#include "shard_clock.h"
#include "sweeper.h"

namespace kv {

enum class Reach : uint8_t { kLoopback, kAnywhere };

// Binds the port. Clients wait there until a Server accepts them.
Owned<evconnlistener> listen_at(EventLoop& loop, const std::string& host, const std::string& port,
                                Reach reach);

class Server {
 public:
  Server(Service service, Owned<evconnlistener> listener, ShardClock& clock, size_t max_clients);

  // Sends the last replies, for at most a second. Call it after the store has shut down.
  void finish();

 private:
  void accept(int socket);
  void update_topology();

  Service service_;
  Owned<evconnlistener> listener_;
  ShardClock& clock_;
  // As the store has reported it.
  Topology reported_;
  const size_t max_clients_;
  std::map<int, std::shared_ptr<Connection>> connections_;
  Sweeper sweeper_;
};

}  // namespace kv
