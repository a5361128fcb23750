// The interface of both emulators.
//
//   PROGRAM HOSTS
//
// Creates HOSTS network namespaces, and prints their paths on one line. The IPv4 address x.x.x.N
// belongs to host N, counted from 1. The namespaces have no names, so they disappear with the last
// process that uses them.
//
// Each line of standard input configures one direction of one link, and is answered with "ok":
//
//   FROM TO ROUND_TRIP_MS MBIT_PER_S LOSS_PERCENT
//
// The direction delays packets by half the round trip. A rate of 0 is unlimited. The emulator exits
// at the end of its input.
#ifndef WAN_EMULATOR_H
#define WAN_EMULATOR_H

#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <sstream>
#include <vector>

#include "failure.h"

inline size_t parse_hosts(int argc, char** argv) {
  constexpr size_t kMaxHosts = 6;
  const size_t hosts = argc == 2 ? std::strtoul(argv[1], nullptr, 10) : 0;
  if (hosts < 2 || hosts > kMaxHosts) {
    fail("expected the number of hosts, from 2 to " + std::to_string(kMaxHosts));
  }
  return hosts;
}

// Moves this process into a new network namespace, and prints its path.
inline void enter_new_namespace() {
  checked(unshare(CLONE_NEWNET), "create a network namespace");
  const int name_space = checked(open("/proc/self/ns/net", O_RDONLY), "open the namespace");
  std::cout << "/proc/" << getpid() << "/fd/" << name_space << ' ';
}

// Configures one of `links`, which are indexed by from * hosts + to. Returns false at the end of
// the input. Reads single bytes, so that poll sees the next line.
template <class Link>
bool read_command(size_t hosts, std::vector<Link>* links) {
  std::string line;
  for (char next = 0; next != '\n'; line += next) {
    if (read(STDIN_FILENO, &next, 1) != 1) return false;
  }
  std::istringstream words(line);
  size_t from = 0, to = 0;
  double round_trip_ms = 0, mbit_per_s = 0, loss_percent = 0;
  if (!(words >> from >> to >> round_trip_ms >> mbit_per_s >> loss_percent) || from < 1 ||
      from > hosts || to < 1 || to > hosts || round_trip_ms < 0 || mbit_per_s < 0 ||
      loss_percent < 0 || loss_percent > 100) {
    line.pop_back();
    fail("expected FROM TO ROUND_TRIP_MS MBIT_PER_S LOSS_PERCENT, not \"" + line + '"');
  }
  const std::chrono::nanoseconds delay(static_cast<int64_t>(round_trip_ms * 1e6 / 2));
  (*links)[(from - 1) * hosts + to - 1].configure(delay, mbit_per_s, loss_percent);
  std::cout << "ok\n" << std::flush;
  return true;
}

#endif  // WAN_EMULATOR_H
