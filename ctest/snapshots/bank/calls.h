// The calls between shards: one datagram in each direction, which is never repeated.
#ifndef BANK_CALLS_H
#define BANK_CALLS_H

#include <arpa/inet.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdint>
#include <string>

#include "../host/violation.h"

struct Message {
  enum Kind : uint64_t { kLock, kInstall, kDone, kRefused };

  Kind kind;
  uint64_t epoch;
  uint64_t number;  // Tells a reply from those to earlier calls.
  uint32_t partition;
  uint32_t account;
  int64_t amount;
  uint64_t timestamp;  // Of an install. In the reply to a lock, it is the helper's clock.
};

// Where the process that replicates at this address takes calls.
inline sockaddr_in call_address(const std::string& host, int port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(static_cast<uint16_t>(port));
  require(inet_pton(AF_INET, host.c_str(), &address.sin_addr) == 1, "a host is not an address");
  return address;
}

class Socket {
 public:
  Socket() = default;
  Socket(const Socket&) = delete;
  Socket& operator=(const Socket&) = delete;
  ~Socket() { close(descriptor_); }

  void listen(const sockaddr_in& address) const {
    const auto* generic = reinterpret_cast<const sockaddr*>(&address);
    require(bind(descriptor_, generic, sizeof address) == 0, "the port for calls is taken");
  }

  // A message that cannot be sent is lost, like any other.
  void send(const Message& message, const sockaddr_in& to) const {
    const auto* generic = reinterpret_cast<const sockaddr*>(&to);
    sendto(descriptor_, &message, sizeof message, MSG_DONTWAIT, generic, sizeof to);
  }

  bool receive(int timeout_ms, Message* message, sockaddr_in* from) const {
    pollfd readable{descriptor_, POLLIN, 0};
    socklen_t length = sizeof *from;
    return poll(&readable, 1, timeout_ms) == 1 &&
           recvfrom(descriptor_, message, sizeof *message, MSG_DONTWAIT,
                    reinterpret_cast<sockaddr*>(from), &length) == sizeof *message;
  }

 private:
  const int descriptor_ = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
};

#endif  // BANK_CALLS_H
