// Delays packets without copying them: they wait in a netfilter queue of the kernel. This takes
// much less CPU time than link_emulator, but there is no rate limit and no loss, and the delay of a
// packet varies by up to one tick.
//
// emulator.h describes the interface. After the namespaces of the hosts, this program prints that
// of a router. The caller must join the hosts to the router, and send what it forwards to queue 0.
#include <arpa/inet.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nfnetlink_queue.h>
#include <linux/netlink.h>
#include <netinet/ip.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <deque>

#include "emulator.h"

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::nanoseconds;

constexpr std::chrono::milliseconds kTick{1};
// The most packets that one system call receives or releases.
constexpr size_t kBatch = 256;
constexpr uint32_t kQueuePackets = 1 << 20;
constexpr int kSocketBufferBytes = 64 << 20;

// The part of a packet that the kernel copies, in network byte order.
struct Headers {
  iphdr ip;
  uint32_t ports;
  uint32_t sequence;
};

struct Packet {
  uint32_t id;
  Headers headers;
};

template <class Value>
std::string bytes_of(const Value& value) {
  return {reinterpret_cast<const char*>(&value), sizeof value};
}

template <class Value>
std::string attribute(uint16_t type, const Value& value) {
  std::string bytes = bytes_of(nlattr{sizeof(nlattr) + sizeof value, type}) + bytes_of(value);
  bytes.resize(NLA_ALIGN(bytes.size()));
  return bytes;
}

std::string request(uint8_t type, const std::string& attributes) {
  nlmsghdr header{};
  header.nlmsg_len = NLMSG_LENGTH(sizeof(nfgenmsg) + attributes.size());
  header.nlmsg_type = NFNL_SUBSYS_QUEUE << 8 | type;
  header.nlmsg_flags = NLM_F_REQUEST;
  return bytes_of(header) + bytes_of(nfgenmsg{}) + attributes;
}

// Netfilter queue 0 of the current network namespace.
class Queue {
 public:
  Queue() : socket_(checked(socket(AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER), "open netfilter")) {
    // In a user namespace, only the first option is allowed.
    for (const int option : {SO_RCVBUF, SO_RCVBUFFORCE}) {
      setsockopt(socket_, SOL_SOCKET, option, &kSocketBufferBytes, sizeof kSocketBufferBytes);
    }
    const nfqnl_msg_config_params copy{htonl(sizeof(Headers)), NFQNL_COPY_PACKET};
    // Without this flag, the kernel would cut each packet of up to 64 KB into segments.
    const uint32_t flags = htonl(NFQA_CFG_F_GSO);
    tell(request(NFQNL_MSG_CONFIG,
                 attribute(NFQA_CFG_CMD, nfqnl_msg_config_cmd{NFQNL_CFG_CMD_BIND, 0, 0}) +
                     attribute(NFQA_CFG_PARAMS, copy) +
                     attribute(NFQA_CFG_QUEUE_MAXLEN, htonl(kQueuePackets)) +
                     attribute(NFQA_CFG_FLAGS, flags) + attribute(NFQA_CFG_MASK, flags)));
    for (size_t i = 0; i < kBatch; ++i) {
      places_[i] = {&messages_[i], sizeof(Message)};
      arrivals_[i].msg_hdr.msg_iov = &places_[i];
      arrivals_[i].msg_hdr.msg_iovlen = 1;
    }
  }

  // Returns up to a batch of new packets, without waiting.
  std::vector<Packet> receive() {
    const int count = recvmmsg(socket_, arrivals_, kBatch, MSG_DONTWAIT, nullptr);
    if (count < 0 && errno == EAGAIN) return {};
    if (count < 0 && errno == ENOBUFS) fail("packets were lost; raise net.core.rmem_max");
    std::vector<Packet> packets(checked(count, "read the netfilter queue"));
    std::transform(messages_, messages_ + count, packets.begin(), parse);
    return packets;
  }

  void release(const std::vector<uint32_t>& ids) const {
    std::string verdicts;
    for (const uint32_t id : ids) {
      const nfqnl_msg_verdict_hdr verdict{htonl(NF_ACCEPT), id};
      verdicts += request(NFQNL_MSG_VERDICT, attribute(NFQA_VERDICT_HDR, verdict));
    }
    if (!verdicts.empty()) tell(verdicts);
  }

 private:
  struct Message {
    nlmsghdr header;
    char body[240];
  };

  static Packet parse(const Message& message) {
    if (message.header.nlmsg_type == NLMSG_ERROR) {
      int error = 0;
      std::memcpy(&error, message.body, sizeof error);
      fail(std::string("the netfilter queue refused a request: ") + std::strerror(-error));
    }
    if (message.header.nlmsg_len > sizeof message) fail("a netfilter message is too long");
    Packet packet{};
    for (size_t at = sizeof(nfgenmsg); NLMSG_LENGTH(at) < message.header.nlmsg_len;) {
      nlattr field{};
      std::memcpy(&field, message.body + at, sizeof field);
      const char* value = message.body + at + sizeof field;
      if (field.nla_type == NFQA_PACKET_HDR) std::memcpy(&packet.id, value, sizeof packet.id);
      if (field.nla_type == NFQA_PAYLOAD) {
        std::memcpy(&packet.headers, value,
                    std::min(sizeof(Headers), field.nla_len - sizeof field));
      }
      at += NLA_ALIGN(field.nla_len);
    }
    return packet;
  }

  void tell(const std::string& requests) const {
    checked(send(socket_, requests.data(), requests.size(), 0), "write to the netfilter queue");
  }

  const int socket_;
  Message messages_[kBatch] = {};
  iovec places_[kBatch] = {};
  mmsghdr arrivals_[kBatch] = {};
};

// One direction between two hosts.
class Link {
 public:
  void configure(nanoseconds delay, double mbit_per_s, double loss_percent) {
    if (mbit_per_s > 0 || loss_percent > 0) fail("only link_emulator has rate limits and loss");
    // On average, a packet waits half a tick to be seen, and half a tick after it is due.
    delay_ = delay - kTick;
  }

  // Two cores can queue the packets of one connection out of order, which TCP would take for a
  // loss. The new packet therefore overtakes recent ones with a higher sequence number.
  void push(const Packet& packet, Clock::time_point now) {
    held_.push_back({packet, now + delay_});
    Packet* place = &held_.back().packet;
    for (size_t back = 2; back <= std::min(held_.size(), kBatch); ++back) {
      Packet& earlier = held_[held_.size() - back].packet;
      if (earlier.headers.ports != packet.headers.ports) continue;
      const uint32_t lead = ntohl(earlier.headers.sequence) - ntohl(packet.headers.sequence);
      if (static_cast<int32_t>(lead) <= 0) break;
      std::swap(earlier, *place);
      place = &earlier;
    }
  }

  void pop_due(Clock::time_point now, std::vector<uint32_t>* batch) {
    while (!held_.empty() && held_.front().due <= now && batch->size() < kBatch) {
      batch->push_back(held_.front().packet.id);
      held_.pop_front();
    }
  }

 private:
  struct Held {
    Packet packet;
    Clock::time_point due;
  };

  nanoseconds delay_{0};
  std::deque<Held> held_;
};

size_t host_of(uint32_t address) { return (ntohl(address) & 0xff) - size_t{1}; }

}  // namespace

int main(int argc, char** argv) {
  const size_t hosts = parse_hosts(argc, argv);
  for (size_t host = 0; host < hosts; ++host) enter_new_namespace();
  enter_new_namespace();  // The router's.
  Queue queue;
  std::cout << '\n' << std::flush;

  std::vector<Link> links(hosts * hosts);
  for (std::vector<uint32_t> due;; due.clear()) {
    const Clock::time_point now = Clock::now();
    const std::vector<Packet> arrived = queue.receive();
    for (const Packet& packet : arrived) {
      const size_t from = host_of(packet.headers.ip.saddr), to = host_of(packet.headers.ip.daddr);
      if (from >= hosts || to >= hosts) fail("the router forwards packets of an unknown host");
      links[from * hosts + to].push(packet, now);
    }
    for (Link& link : links) link.pop_due(now, &due);
    queue.release(due);
    if (arrived.size() == kBatch || due.size() == kBatch) continue;

    pollfd input{STDIN_FILENO, POLLIN, 0};
    const timespec wait{0, std::max(nanoseconds(0), now + kTick - Clock::now()).count()};
    if (ppoll(&input, 1, &wait, nullptr) > 0 && !read_command(hosts, &links)) return 0;
  }
}
