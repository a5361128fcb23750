// Times the syncs of the threads that write the Raft log. It replaces fdatasync, also for the
// shared library, so only one source file of a program may include it.
#ifndef WAN_SYNC_TIMER_H
#define WAN_SYNC_TIMER_H

#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <ostream>

static std::atomic<int64_t> log_syncs{0}, longest_log_sync_us{0};

extern "C" int fdatasync(int file) {
  thread_local char thread_name[16] = {};
  if (thread_name[0] == '\0') prctl(PR_GET_NAME, thread_name);
  const auto start = std::chrono::steady_clock::now();
  const int result = static_cast<int>(syscall(SYS_fdatasync, file));
  if (std::strstr(thread_name, "-log") != nullptr) {
    const int64_t us = (std::chrono::steady_clock::now() - start) / std::chrono::microseconds(1);
    if (us > longest_log_sync_us) longest_log_sync_us = us;
    ++log_syncs;
  }
  return result;
}

// Prints the number of all syncs, and the duration of the longest since the previous call.
static void print_syncs(std::ostream& out) {
  out << " syncs=" << log_syncs << " longest_sync_us=" << longest_log_sync_us.exchange(0);
}

#endif  // WAN_SYNC_TIMER_H
