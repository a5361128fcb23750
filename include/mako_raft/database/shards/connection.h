// A TCP connection between two shards, on which no thread waits for longer than its epoch lasts.
#ifndef MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H
#define MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <mako.hh>
#include <memory>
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

// Where a process takes calls: at its address in Mako's file, with this added to the port.
struct CallAddress {
  static constexpr int kPortOffset = 50;

  CallAddress(uint32_t shard, const std::string& process) {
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

// Says how long a thread waits for the other side.
class Patience {
 public:
  // Until the connection is closed.
  Patience() = default;
  // For a limited time, and only while `epoch` runs.
  Patience(const Cluster& cluster, uint64_t epoch, std::chrono::milliseconds limit = kCallLimit)
      : cluster_(&cluster), epoch_(epoch), deadline_(std::chrono::steady_clock::now() + limit) {}

  Patience without_limit() const {
    Patience patience = *this;
    patience.deadline_ = std::chrono::steady_clock::time_point::max();
    return patience;
  }

  void wait(int descriptor, short event) const {
    pollfd wanted = {descriptor, event, 0};
    while (poll(&wanted, 1, cluster_ != nullptr ? kCheckMs : -1) <= 0) {
      if (cluster_ == nullptr) continue;
      if (!cluster_->is_running(epoch_)) throw CallError("the epoch has ended");
      if (std::chrono::steady_clock::now() > deadline_) throw CallError("it does not answer");
    }
  }

 private:
  // The library notices a dead or frozen shard long before this. It is for a blocked port.
  static constexpr std::chrono::seconds kCallLimit{10};
  static constexpr int kCheckMs = 2;

  const Cluster* cluster_ = nullptr;
  uint64_t epoch_ = 0;
  std::chrono::steady_clock::time_point deadline_;
};

// The methods throw CallError.
class Connection {
 public:
  // Takes a socket that does not block.
  explicit Connection(int descriptor) : descriptor_(descriptor) {
    if (descriptor_ < 0) throw CallError(std::strerror(errno));
    const int on = 1;
    setsockopt(descriptor_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  ~Connection() { close(descriptor_); }

  static std::unique_ptr<Connection> dial(const CallAddress& address, const Patience& patience) {
    const std::shared_ptr<addrinfo> to = address.resolve();
    auto connection = std::make_unique<Connection>(socket(to->ai_family, kSocketType, 0));
    if (connect(connection->descriptor_, to->ai_addr, to->ai_addrlen) != 0) {
      if (errno != EINPROGRESS) throw CallError(std::strerror(errno));
      // If it fails, so does the first message.
      patience.wait(connection->descriptor_, POLLOUT);
    }
    return connection;
  }

  // Listens on all interfaces if the address is not one of this machine, as behind a NAT.
  static std::unique_ptr<Connection> listen(const CallAddress& address, bool is_wildcard = false) {
    const std::shared_ptr<addrinfo> at = address.resolve(is_wildcard);
    auto listener = std::make_unique<Connection>(socket(at->ai_family, kSocketType, 0));
    const int on = 1;
    setsockopt(listener->descriptor_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(listener->descriptor_, at->ai_addr, at->ai_addrlen) == 0 &&
        ::listen(listener->descriptor_, SOMAXCONN) == 0) {
      return listener;
    }
    if (errno == EADDRNOTAVAIL && !is_wildcard) return listen(address, true);
    throw CallError(std::strerror(errno));
  }

  std::unique_ptr<Connection> accept() const {
    Patience().wait(descriptor_, POLLIN);
    return std::make_unique<Connection>(
        accept4(descriptor_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
  }

  void send(const Message& message, const Patience& patience) const {
    const std::string bytes = message.encode();
    for (size_t sent = 0; sent < bytes.size();) {
      const ssize_t count =
          ::send(descriptor_, bytes.data() + sent, bytes.size() - sent, MSG_NOSIGNAL);
      if (count < 0 && errno != EAGAIN && errno != EINTR) throw CallError(std::strerror(errno));
      if (count < 0) patience.wait(descriptor_, POLLOUT);
      sent += count < 0 ? 0 : count;
    }
  }

  // Raises this process's clock to the sender's, so every later timestamp is above those of the
  // rows that the sender has read or locked.
  Message receive(const Patience& patience) {
    Message message = receive_first(patience);
    continue_after(message.sender_clock);
    return message;
  }

  // Leaves the clock alone, because the sender may be any program.
  Message receive_first(const Patience& patience) {
    uint32_t length = 0;
    fill(sizeof length, patience);
    std::memcpy(&length, received_.data(), sizeof length);
    if (length > kMaxMessageBytes) throw CallError("a message is too long");
    fill(sizeof length + length, patience);
    Message message = Message::decode(std::string_view(received_).substr(sizeof length, length));
    received_.erase(0, sizeof length + length);
    return message;
  }

  // Wakes the thread that waits on it. Any thread may call it.
  void shut_down() const { shutdown(descriptor_, SHUT_RDWR); }

 private:
  static constexpr int kSocketType = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;

  void fill(size_t size, const Patience& patience) {
    std::array<char, 16'384> piece;
    while (received_.size() < size) {
      patience.wait(descriptor_, POLLIN);
      const ssize_t count = recv(descriptor_, piece.data(), piece.size(), 0);
      if (count == 0) throw CallError("it has closed the connection");
      if (count < 0 && errno != EAGAIN && errno != EINTR) throw CallError(std::strerror(errno));
      if (count > 0) received_.append(piece.data(), count);
    }
  }

  const int descriptor_;
  std::string received_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_SHARDS_CONNECTION_H
