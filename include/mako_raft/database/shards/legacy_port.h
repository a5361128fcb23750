// The port on which version 0.4.0 takes calls, without authentication or encryption. It is used
// only in an epoch in which some leader has no channels. Each message follows its length.
#ifndef MAKO_RAFT_DATABASE_SHARDS_LEGACY_PORT_H
#define MAKO_RAFT_DATABASE_SHARDS_LEGACY_PORT_H

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <functional>
#include <mako.hh>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>

#include "../../cluster.h"
#include "connection.h"
#include "messages.h"

namespace mako_raft::detail {

// Where a process takes calls: at its address in Mako's file, with this added to the port.
struct CallAddress {
  static constexpr int kPortOffset = 50;

  CallAddress(uint32_t shard, const std::string& process) {
    if (BenchmarkConfig::getInstance().getConfig() == nullptr) {
      throw CallError(
          "without Mako's file, calls between shards need level 10 on every leader; remove "
          "raft.level_max, and upgrade the replicas of version 0.4.0");
    }
    const auto address = BenchmarkConfig::getInstance().getConfig()->shard(
        static_cast<int>(shard), mako::convertCluster(process));
    host = address.host;
    port = std::to_string(std::stoi(address.port) + kPortOffset);
  }

  std::string text() const { return host + ':' + port; }

  // With `is_wildcard`, it is the address for all interfaces.
  std::shared_ptr<addrinfo> resolve(bool is_wildcard = false) const {
    addrinfo hints{};
    hints.ai_socktype = SOCK_STREAM;
    hints.ai_flags = is_wildcard ? AI_PASSIVE : 0;
    addrinfo* found = nullptr;
    const int error =
        getaddrinfo(is_wildcard ? nullptr : host.c_str(), port.c_str(), &hints, &found);
    if (error != 0) throw CallError(gai_strerror(error));
    return {found, &freeaddrinfo};
  }

  std::string host;
  std::string port;
};

// A TCP socket that does not block.
class LegacySocket {
 public:
  static constexpr int kFlags = SOCK_NONBLOCK | SOCK_CLOEXEC;

  explicit LegacySocket(int descriptor) : descriptor_(descriptor) {
    if (descriptor_ < 0) throw CallError(std::strerror(errno));
    const int on = 1;
    setsockopt(descriptor_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  LegacySocket(const LegacySocket&) = delete;
  LegacySocket& operator=(const LegacySocket&) = delete;
  ~LegacySocket() { close(descriptor_); }

  int descriptor() const { return descriptor_; }

  bool await(short event, int timeout_ms) const {
    pollfd wanted = {descriptor_, event, 0};
    return poll(&wanted, 1, timeout_ms) > 0;
  }

 private:
  const int descriptor_;
};

class LegacyConnection final : public Connection {
 public:
  LegacyConnection(int descriptor, const Cluster& cluster)
      : socket_(descriptor), cluster_(cluster), epoch_(cluster.epoch()) {}

  // If the connection fails later, so does its first message.
  static std::unique_ptr<Connection> dial(const Cluster& cluster, uint32_t shard) {
    const std::shared_ptr<addrinfo> to = CallAddress(shard, cluster.leader(shard).name).resolve();
    const int descriptor = socket(to->ai_family, SOCK_STREAM | LegacySocket::kFlags, 0);
    auto connection = std::make_unique<LegacyConnection>(descriptor, cluster);
    if (connect(descriptor, to->ai_addr, to->ai_addrlen) != 0) {
      if (errno != EINPROGRESS) throw CallError(std::strerror(errno));
      connection->await(POLLOUT, Wait::kForAnswer, Clock::now() + kCallTimeout);
    }
    return connection;
  }

  uint64_t epoch() const override { return epoch_; }

  void send(const Message& message) override {
    const std::string body = message.encode();
    std::string bytes;
    append_number(bytes, static_cast<uint32_t>(body.size()));
    bytes += body;
    const Clock::time_point deadline = Clock::now() + kCallTimeout;
    for (size_t sent = 0; sent < bytes.size();) {
      const ssize_t count =
          ::send(socket_.descriptor(), bytes.data() + sent, bytes.size() - sent, MSG_NOSIGNAL);
      if (count < 0 && errno != EAGAIN && errno != EINTR) throw CallError(std::strerror(errno));
      if (count < 0) await(POLLOUT, Wait::kForAnswer, deadline);
      sent += count < 0 ? 0 : count;
    }
  }

  Message receive_first(Wait wait) override { return receive_within(wait, kCallTimeout); }

  Message receive_within(Wait wait, std::chrono::milliseconds timeout) {
    const Clock::time_point deadline = Clock::now() + timeout;
    uint32_t length = 0;
    fill(sizeof length, wait, deadline);
    std::memcpy(&length, received_.data(), sizeof length);
    if (length > kMaxMessageBytes) throw CallError("a message is too long");
    fill(sizeof length + length, wait, deadline);
    Message message = Message::decode(std::string_view(received_).substr(sizeof length, length));
    received_.erase(0, sizeof length + length);
    return message;
  }

  void shut_down() const override { shutdown(socket_.descriptor(), SHUT_RDWR); }

 private:
  using Clock = std::chrono::steady_clock;

  static constexpr int kCheckMs = 2;

  void await(short event, Wait wait, Clock::time_point deadline) const {
    while (!socket_.await(event, wait == Wait::kUntilClosed ? -1 : kCheckMs)) {
      if (wait == Wait::kUntilClosed) continue;
      if (!cluster_.is_running(epoch_)) throw CallError("the epoch has ended");
      if (wait == Wait::kForAnswer && Clock::now() > deadline)
        throw CallError("it does not answer");
    }
  }

  void fill(size_t size, Wait wait, Clock::time_point deadline) {
    std::array<char, 16'384> piece;
    while (received_.size() < size) {
      await(POLLIN, wait, deadline);
      const ssize_t count = recv(socket_.descriptor(), piece.data(), piece.size(), 0);
      if (count == 0) throw CallError("it has closed the connection");
      if (count < 0 && errno != EAGAIN && errno != EINTR) throw CallError(std::strerror(errno));
      if (count > 0) received_.append(piece.data(), count);
    }
  }

  const LegacySocket socket_;
  const Cluster& cluster_;
  const uint64_t epoch_;
  std::string received_;
};

// Listens for as long as it exists, and passes on each connection with its first message.
class LegacyListener {
 public:
  using Greet = std::function<void(std::shared_ptr<Connection>, const Message&)>;

  LegacyListener(const Cluster& cluster, Greet greet)
      : cluster_(cluster), greet_(std::move(greet)) {
    const CallAddress address(cluster.shard(), BenchmarkConfig::getInstance().getPaxosProcName());
    try {
      listen_at(address, false);
    } catch (const CallError& error) {
      throw CallError("cannot listen for other shards at " + address.text() + ": " + error.what());
    }
    thread_ = std::thread([this] { accept_all(); });
  }

  LegacyListener(const LegacyListener&) = delete;
  LegacyListener& operator=(const LegacyListener&) = delete;

  ~LegacyListener() {
    has_ended_ = true;
    shutdown(socket_->descriptor(), SHUT_RDWR);
    thread_.join();
  }

 private:
  // Listens on all interfaces if the address is not one of this machine, as behind a NAT.
  void listen_at(const CallAddress& address, bool is_wildcard) {
    const std::shared_ptr<addrinfo> at = address.resolve(is_wildcard);
    const int descriptor = socket(at->ai_family, SOCK_STREAM | LegacySocket::kFlags, 0);
    socket_ = std::make_unique<LegacySocket>(descriptor);
    const int on = 1;
    setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(descriptor, at->ai_addr, at->ai_addrlen) == 0 && listen(descriptor, SOMAXCONN) == 0) {
      return;
    }
    if (errno != EADDRNOTAVAIL || is_wildcard) throw CallError(std::strerror(errno));
    listen_at(address, true);
  }

  void accept_all() {
    while (!has_ended_) {
      try {
        socket_->await(POLLIN, -1);
        const int descriptor =
            accept4(socket_->descriptor(), nullptr, nullptr, LegacySocket::kFlags);
        const auto connection = std::make_shared<LegacyConnection>(descriptor, cluster_);
        greet_(connection,
               connection->receive_within(Wait::kForAnswer, std::chrono::milliseconds(200)));
      } catch (const std::runtime_error&) {
        // A worker reports its own failure. If descriptors have run out, do not spin.
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
      }
    }
  }

  const Cluster& cluster_;
  const Greet greet_;
  std::unique_ptr<LegacySocket> socket_;
  std::atomic<bool> has_ended_{false};
  std::thread thread_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_LEGACY_PORT_H
