// The time by which keys expire. One replica with a wrong clock must not expire them all.
#pragma once

#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <future>
#include <random>
#include <system_error>

#include "bytes.h"
#include "event_loop.h"

namespace kv {

// Every second, each replica asks the others for their clocks, in UDP datagrams to their addresses
// for clients. The shard's time is the median, so a new leader has the same as its predecessor.
// Nothing of this enters a log, and a replica that does not answer merely has no vote.
class ShardClock {
 public:
  // In milliseconds since 1970. Any thread may call it.
  static int64_t now() {
    const int64_t own = read(CLOCK_REALTIME), offset = shard_offset_.load();
    if (offset == kUnknown) return own;
    const int64_t shard = read(CLOCK_BOOTTIME) + offset;
    return std::abs(own - shard) <= kMaxSkewMs ? own : shard;
  }

  // Answers at the address of the TCP socket `listener`.
  ShardClock(EventLoop& loop, int listener)
      : socket_(bind_beside(listener)),
        readable_(loop.base(), socket_.get(), EV_READ | EV_PERSIST, [this](short) { receive(); }),
        timer_(loop.base(), -1, 0, [this](short) {
          decide();
          if (is_leader_) become_ready();
          ask();
        }) {
    readable_.start();
  }

  // Until the others have had one round to answer, this replica must not execute anything.
  bool is_ready() const { return is_ready_; }
  void when_ready(std::function<void()> ready) { ready_ = std::move(ready); }

  // The other replicas, as HOST:PORT. A replica may lead before their addresses have arrived, so
  // one that knows none also waits for a round.
  void update(std::vector<std::string> peers, bool is_leader) {
    std::sort(peers.begin(), peers.end());
    if (peers == peers_ && is_leader == is_leader_) return;
    peers_ = std::move(peers);
    is_leader_ = is_leader;
    ask();
  }

 private:
  static constexpr int64_t kUnknown = INT64_MIN;
  // Twice the time for an answer, so that a slow one cannot make a good clock look wrong.
  static constexpr int64_t kMaxSkewMs = 2000;
  static constexpr std::chrono::milliseconds kRound{1000};
  static constexpr int kRoundsPerWarning = 60;
  // A datagram is its kind, a random number that a forger cannot know, and the sender's clock.
  static constexpr size_t kDatagramBytes = 17;
  static constexpr char kQuestion = '?', kAnswer = '!';

  static int64_t read(clockid_t clock) {
    timespec time{};
    clock_gettime(clock, &time);
    return int64_t{time.tv_sec} * 1000 + time.tv_nsec / 1'000'000;
  }

  static std::string datagram(char kind, uint64_t number) {
    return kind + encode_number(number, 8) + encode_number(read(CLOCK_REALTIME), 8);
  }

  static int bind_beside(int listener) {
    sockaddr_storage storage{};
    auto* const address = reinterpret_cast<sockaddr*>(&storage);
    socklen_t length = sizeof storage;
    getsockname(listener, address, &length);
    const int udp = socket(storage.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (udp >= 0 && bind(udp, address, length) == 0) return udp;
    const int error = errno;
    if (udp >= 0) close(udp);
    throw std::system_error(error, std::generic_category(), "cannot bind the port for UDP too");
  }

  // It blocks while a name is looked up.
  static void send_question(int udp, const std::string& peer, uint64_t number) {
    addrinfo hints{}, *found = nullptr;
    socklen_t length = sizeof hints.ai_family;
    getsockopt(udp, SOL_SOCKET, SO_DOMAIN, &hints.ai_family, &length);
    hints.ai_socktype = SOCK_DGRAM;
    hints.ai_flags = AI_V4MAPPED;
    const size_t colon = peer.rfind(':');
    const std::string host = peer.substr(0, colon), port = peer.substr(colon + 1);
    if (getaddrinfo(host.c_str(), port.c_str(), &hints, &found) != 0) return;
    const std::string question = datagram(kQuestion, number);
    sendto(udp, question.data(), question.size(), 0, found->ai_addr, found->ai_addrlen);
    freeaddrinfo(found);
  }

  void ask() {
    timer_.stop();
    timer_.start(kRound);
    questions_.clear();
    offsets_.clear();
    asked_at_ = read(CLOCK_BOOTTIME);
    const auto has_ended = [](const std::future<void>& task) {
      return task.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
    };
    senders_.erase(std::remove_if(senders_.begin(), senders_.end(), has_ended), senders_.end());
    for (const std::string& peer : peers_) {
      const uint64_t number = uint64_t{random_()} << 32 | random_();
      questions_.push_back(number);
      senders_.push_back(
          std::async(std::launch::async, send_question, socket_.get(), peer, number));
    }
  }

  void receive() {
    char bytes[kDatagramBytes + 1];
    sockaddr_storage storage{};
    auto* const sender = reinterpret_cast<sockaddr*>(&storage);
    socklen_t length = sizeof storage;
    const ssize_t count = recvfrom(socket_.get(), bytes, sizeof bytes, 0, sender, &length);
    if (count != static_cast<ssize_t>(kDatagramBytes)) return;
    Reader reader({bytes + 1, kDatagramBytes - 1});
    const uint64_t number = reader.number(8), clock = reader.number(8);
    if (bytes[0] == kQuestion) {
      const std::string answer = datagram(kAnswer, number);
      sendto(socket_.get(), answer.data(), answer.size(), 0, sender, length);
      return;
    }
    const auto question = std::find(questions_.begin(), questions_.end(), number);
    const int64_t round_trip = read(CLOCK_BOOTTIME) - asked_at_;
    if (question == questions_.end() || round_trip > kRound.count() || clock >> 62 != 0) return;
    questions_.erase(question);
    offsets_.push_back(static_cast<int64_t>(clock) - (asked_at_ + round_trip / 2));
    if (questions_.empty()) decide();
  }

  // Ends the round, unless it has ended or had nobody to ask.
  void decide() {
    if (questions_.empty() && offsets_.empty()) return;
    const int64_t own = read(CLOCK_REALTIME) - read(CLOCK_BOOTTIME);
    if (!offsets_.empty()) {
      offsets_.push_back(own);
      shard_offset_ = median(offsets_, shard_offset_);
    }
    warn(own);
    questions_.clear();
    offsets_.clear();
    become_ready();
  }

  void become_ready() {
    if (!std::exchange(is_ready_, true) && ready_) ready_();
  }

  // In a tie, the former time continues. Without one, the earlier time expires fewer keys.
  static int64_t median(std::vector<int64_t> offsets, int64_t former) {
    std::sort(offsets.begin(), offsets.end());
    const int64_t lower = offsets[(offsets.size() - 1) / 2], upper = offsets[offsets.size() / 2];
    return former != kUnknown && std::abs(upper - former) < std::abs(lower - former) ? upper
                                                                                     : lower;
  }

  void warn(int64_t own) {
    const int64_t shard = shard_offset_, skew = shard == kUnknown ? 0 : own - shard;
    silent_rounds_ = offsets_.empty() ? silent_rounds_ + 1 : 0;
    if (silent_rounds_ == kRoundsPerWarning) {
      std::fputs(
          "kv_server: no other replica tells its time, so a wrong clock would expire keys. Allow "
          "UDP between the replicas' addresses for clients\n",
          stderr);
    }
    skewed_rounds_ = std::abs(skew) > kMaxSkewMs ? skewed_rounds_ + 1 : 0;
    if (skewed_rounds_ % kRoundsPerWarning == 1) {
      std::fprintf(stderr,
                   "kv_server: this machine's clock is about %" PRId64
                   " s %s the shard's time, by which keys expire. Synchronize the clocks\n",
                   std::abs(skew) / 1000, skew > 0 ? "ahead of" : "behind");
    }
  }

  // An offset is a time of day minus CLOCK_BOOTTIME, which nobody can set.
  inline static std::atomic<int64_t> shard_offset_{kUnknown};

  const Descriptor socket_;
  Event readable_, timer_;
  std::function<void()> ready_;
  std::vector<std::string> peers_;
  bool is_leader_ = false, is_ready_ = false;
  int64_t silent_rounds_ = 0, skewed_rounds_ = 0;
  std::random_device random_;
  // The present round: its start, the numbers that still lack an answer, and the answers.
  int64_t asked_at_ = 0;
  std::vector<uint64_t> questions_;
  std::vector<int64_t> offsets_;
  // They use the socket, and are awaited before it is closed.
  std::vector<std::future<void>> senders_;
};

}  // namespace kv
