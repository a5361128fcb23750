#include "server.h"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include "discovery.h"

namespace kv {
namespace {

bool is_loopback(const sockaddr* address) {
  if (address->sa_family == AF_INET) {
    return ntohl(reinterpret_cast<const sockaddr_in*>(address)->sin_addr.s_addr) >> 24 ==
           IN_LOOPBACKNET;
  }
  const in6_addr& ip = reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr;
  return IN6_IS_ADDR_LOOPBACK(&ip) ||
         (IN6_IS_ADDR_V4MAPPED(&ip) && ip.s6_addr[12] == IN_LOOPBACKNET);
}

std::vector<std::string> other_replicas(const Topology& topology) {
  std::vector<std::string> all = topology.shards[topology.own_shard].followers;
  if (!topology.leader().empty()) all.push_back(topology.leader());
  all.erase(std::remove(all.begin(), all.end(), topology.own_address), all.end());
  return all;
}

}  // namespace

Owned<evconnlistener> listen_at(EventLoop& loop, const std::string& host, const std::string& port,
                                Reach reach) {
  const std::string failure = "cannot listen for clients on " + host + ':' + port + ": ";
  addrinfo* found = nullptr;
  const int error = getaddrinfo(host.c_str(), port.c_str(), nullptr, &found);
  if (error != 0) throw std::runtime_error(failure + gai_strerror(error));
  const Owned<addrinfo> address(found, freeaddrinfo);
  if (reach == Reach::kLoopback && !is_loopback(address->ai_addr)) {
    throw std::runtime_error(failure +
                             "other machines could read and change every key; give --password-file "
                             "FILE, or --no-password if the network is trusted");
  }
  const unsigned flags = LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC | LEV_OPT_REUSEABLE;
  evconnlistener* const listener =
      evconnlistener_new_bind(loop.base(), nullptr, nullptr, flags, SOMAXCONN, address->ai_addr,
                              static_cast<int>(address->ai_addrlen));
  if (!listener) throw std::runtime_error(failure + std::strerror(errno));
  return own(listener, evconnlistener_free);
}

Server::Server(Service service, Owned<evconnlistener> listener, ShardClock& clock,
               size_t max_clients)
    : service_(std::move(service)),
      listener_(std::move(listener)),
      clock_(clock),
      max_clients_(max_clients),
      sweeper_(service_.loop, service_.store, service_.topology) {
  const auto accepted = [](evconnlistener*, int socket, sockaddr*, int, void* self) noexcept {
    static_cast<Server*>(self)->accept(socket);
  };
  evconnlistener_set_cb(listener_.get(), accepted, this);
  clock_.when_ready([this] { update_topology(); });
  service_.store.watch([this](Topology topology) {
    reported_ = std::move(topology);
    reported_.own_address = service_.topology.own_address;
    clock_.update(other_replicas(reported_), reported_.is_leader);
    update_topology();
  });
}

void Server::update_topology() {
  Topology topology = reported_;
  // Requests wait for the shard's time as they do for an election.
  if (topology.is_leader && !clock_.is_ready()) {
    topology.is_leader = false;
    topology.shards[topology.own_shard].leader.clear();
  }
  if (topology.hides_leader() && !service_.topology.hides_leader()) {
    std::fprintf(stderr, "kv_server: %s\n", hidden_leader_text(topology).c_str());
  }
  service_.topology = std::move(topology);
  for (const auto& [socket, connection] : connections_) connection->advance();
}

void Server::finish() {
  listener_.reset();
  clock_.when_ready(nullptr);
  service_.topology = {};
  service_.loop.run_posted();
  for (const auto& [socket, connection] : connections_) connection->finish();
  bool is_late = false;
  Event timer(service_.loop.base(), -1, 0, [&](short) { is_late = true; });
  timer.start(std::chrono::seconds(1));
  while (!connections_.empty() && !is_late) service_.loop.run_once();
}

void Server::accept(int socket) {
  if (connections_.size() >= max_clients_) {
    const std::string error = resp::error("ERR max number of clients reached");
    send(socket, error.data(), error.size(), MSG_NOSIGNAL);
    close(socket);
    return;
  }
  const int on = 1, idle_seconds = 300;
  setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
  setsockopt(socket, IPPROTO_TCP, TCP_KEEPIDLE, &idle_seconds, sizeof idle_seconds);
  setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  connections_[socket] = std::make_shared<Connection>(
      service_, socket, [this, socket] { connections_.erase(socket); });
}

}  // namespace kv
