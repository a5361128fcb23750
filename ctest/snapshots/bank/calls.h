// The calls between shards. Each has one reply, and is never repeated.
#ifndef BANK_CALLS_H
#define BANK_CALLS_H

#include <mako_raft/channel.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <string>
#include <vector>

#include "../host/violation.h"

constexpr std::chrono::seconds kCallTimeout{10};

struct Message {
  enum Kind : uint32_t { kLock, kInstall, kDone, kRefused };

  Kind kind;
  uint32_t account;
  int64_t amount;
  uint64_t timestamp;  // Of an install. In the reply to a lock, it is the helper's clock.
  std::array<char, 8> mark{{'B', 'A', 'N', 'K', 'C', 'A', 'L', 'L'}};  // For the tests' firewalls.

  static Message decode(const std::string& bytes) {
    Message message{};
    require(bytes.size() >= sizeof message, "a call is too short");
    std::memcpy(&message, bytes.data(), sizeof message);
    return message;
  }

  void send(const mako_raft::Channel& channel, size_t padding = 0) const {
    std::vector<char> bytes(sizeof *this + padding);
    std::memcpy(bytes.data(), this, sizeof *this);
    channel.send(bytes.data(), bytes.size(), kCallTimeout);
  }
};

#endif  // BANK_CALLS_H
