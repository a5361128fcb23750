// Emulates a wide-area network packet by packet, also on kernels without netem. A TCP proxy cannot
// replace it, because a proxy acknowledges early and so hides the limits of TCP's window.
//
// emulator.h describes the interface. Each host has a TUN device called "wan". A link with a rate
// limit has a drop-tail queue of one round trip.
//
// To save CPU time, the devices use segmentation and checksum offload. A "packet" is therefore up
// to 64 KB, and loss drops all of it.
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <deque>
#include <iostream>
#include <memory>
#include <random>
#include <vector>

#include "emulator.h"

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::nanoseconds;

constexpr size_t kOffloadHeaderBytes = 10;  // struct virtio_net_hdr
constexpr size_t kIpHeaderBytes = 20;
// Bounds the time for which one busy host can delay the packets that are due.
constexpr int kReadsPerTurn = 16;
constexpr std::chrono::milliseconds kShortestQueue{5};
constexpr std::chrono::milliseconds kLongestWait{500};

constexpr size_t kBufferBytes = kOffloadHeaderBytes + 65536;
// A packet up to this size is copied out of its buffer. Otherwise every acknowledgement in flight
// would hold a whole buffer, and the emulator would need about twice the memory.
constexpr size_t kSmallPacketBytes = 2048;

using Buffer = std::unique_ptr<uint8_t[]>;

struct Packet {
  Buffer buffer;
  size_t length;
  Clock::time_point due;
};

// One direction between two hosts. It never reorders packets.
class Link {
 public:
  void configure(nanoseconds delay, double mbit_per_s, double loss_percent) {
    delay_ = delay;
    ns_per_byte_ = mbit_per_s > 0 ? 8000 / mbit_per_s : 0;
    loss_ = std::bernoulli_distribution(loss_percent / 100);
  }

  bool drops(Clock::time_point now, std::mt19937* random) {
    const bool is_full = idle_at_ - now > std::max<nanoseconds>(2 * delay_, kShortestQueue);
    return is_full || loss_(*random);
  }

  void push(Buffer buffer, size_t length, Clock::time_point now) {
    const double sending_ns = ns_per_byte_ * static_cast<double>(length);
    idle_at_ = std::max(now, idle_at_) + nanoseconds(static_cast<int64_t>(sending_ns));
    packets_.push_back({std::move(buffer), length, idle_at_ + delay_});
  }

  Clock::time_point next_due() const {
    return packets_.empty() ? Clock::time_point::max() : packets_.front().due;
  }

  Packet pop() {
    Packet packet = std::move(packets_.front());
    packets_.pop_front();
    return packet;
  }

 private:
  nanoseconds delay_{0};
  double ns_per_byte_ = 0;
  std::bernoulli_distribution loss_{0};
  Clock::time_point idle_at_;  // When the last queued packet has been sent.
  std::deque<Packet> packets_;
};

class Network {
 public:
  explicit Network(size_t hosts) : hosts_(hosts), links_(hosts * hosts) {
    for (size_t host = 0; host < hosts; ++host) {
      enter_new_namespace();
      inputs_.push_back({create_device(), POLLIN, 0});
    }
    std::cout << '\n' << std::flush;
    inputs_.push_back({STDIN_FILENO, POLLIN, 0});
  }

  void run() {
    for (;;) {
      const Clock::time_point next_due = deliver();
      const timespec wait{0, std::max(nanoseconds(0), next_due - Clock::now()).count()};
      if (ppoll(inputs_.data(), inputs_.size(), &wait, nullptr) <= 0) continue;
      for (size_t host = 0; host < hosts_; ++host) {
        if (inputs_[host].revents != 0) receive(host);
      }
      if (inputs_.back().revents != 0 && !read_command(hosts_, &links_)) return;
    }
  }

 private:
  static int create_device() {
    const int device = checked(open("/dev/net/tun", O_RDWR | O_NONBLOCK), "open /dev/net/tun");
    ifreq request{};
    std::memcpy(request.ifr_name, "wan", sizeof "wan");
    request.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR;
    checked(ioctl(device, TUNSETIFF, &request), "create a TUN device");
    checked(ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4), "enable offloads");
    return device;
  }

  // Delivers the packets that are due, and returns when to call again.
  Clock::time_point deliver() {
    const Clock::time_point now = Clock::now();
    Clock::time_point next_due = now + kLongestWait;
    for (size_t index = 0; index < links_.size(); ++index) {
      Link& link = links_[index];
      while (link.next_due() <= now) {
        Packet packet = link.pop();
        // The write fails if the host has taken its device down. The packet is then lost.
        (void)!write(inputs_[index % hosts_].fd, packet.buffer.get(), packet.length);
        if (packet.length > kSmallPacketBytes) spare_.push_back(std::move(packet.buffer));
      }
      next_due = std::min(next_due, link.next_due());
    }
    return next_due;
  }

  void receive(size_t from) {
    for (int reads = 0; reads < kReadsPerTurn; ++reads) {
      if (spare_.empty()) spare_.emplace_back(new uint8_t[kBufferBytes]);
      const ssize_t length = read(inputs_[from].fd, spare_.back().get(), kBufferBytes);
      if (length < static_cast<ssize_t>(kOffloadHeaderBytes + kIpHeaderBytes)) return;
      const uint8_t* ip_header = spare_.back().get() + kOffloadHeaderBytes;
      const bool is_ipv4 = ip_header[0] >> 4 == 4;
      const size_t to = ip_header[kIpHeaderBytes - 1] - size_t{1};
      if (!is_ipv4 || to >= hosts_) continue;
      Link& link = links_[from * hosts_ + to];
      const Clock::time_point now = Clock::now();
      if (link.drops(now, &random_)) continue;
      link.push(take_packet(length), length, now);
    }
  }

  // Takes the packet that was just read into the last spare buffer.
  Buffer take_packet(size_t length) {
    if (length <= kSmallPacketBytes) {
      Buffer copy(new uint8_t[length]);
      std::memcpy(copy.get(), spare_.back().get(), length);
      return copy;
    }
    Buffer buffer = std::move(spare_.back());
    spare_.pop_back();
    return buffer;
  }

  const size_t hosts_;
  std::vector<pollfd> inputs_;  // The device of each host, then standard input.
  std::vector<Link> links_;     // Indexed by from * hosts_ + to.
  std::vector<Buffer> spare_;
  std::mt19937 random_{std::random_device{}()};
};

}  // namespace

int main(int argc, char** argv) { Network(parse_hosts(argc, argv)).run(); }
