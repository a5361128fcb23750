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

Owned<evconnlistener> listen_at(EventLoop& loop, const std::string& host, const std::string& port) {
  const std::string failure = "cannot listen for clients on " + host + ':' + port + ": ";
  addrinfo* found = nullptr;
  const int error = getaddrinfo(host.c_str(), port.c_str(), nullptr, &found);
  if (error != 0) throw std::runtime_error(failure + gai_strerror(error));
  const Owned<addrinfo> address(found, freeaddrinfo);
  const unsigned flags = LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC | LEV_OPT_REUSEABLE;
  evconnlistener* const listener =
      evconnlistener_new_bind(loop.base(), nullptr, nullptr, flags, SOMAXCONN, address->ai_addr,
                              static_cast<int>(address->ai_addrlen));
  if (!listener) throw std::runtime_error(failure + std::strerror(errno));
  return own(listener, evconnlistener_free);
}

Server::Server(Service service, Owned<evconnlistener> listener, size_t max_clients)
    : service_(std::move(service)),
      listener_(std::move(listener)),
      max_clients_(max_clients),
      sweeper_(service_.loop, service_.store, service_.topology) {
  const auto accepted = [](evconnlistener*, int socket, sockaddr*, int, void* self) noexcept {
    static_cast<Server*>(self)->accept(socket);
  };
  evconnlistener_set_cb(listener_.get(), accepted, this);
  service_.store.watch([this](Topology topology) {
    topology.own_address = service_.topology.own_address;
    if (topology.hides_leader() && !service_.topology.hides_leader()) {
      std::fprintf(stderr, "kv_server: %s\n", hidden_leader_text(topology).c_str());
    }
    service_.topology = std::move(topology);
    for (const auto& [socket, connection] : connections_) connection->advance();
  });
}

void Server::finish() {
  listener_.reset();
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
