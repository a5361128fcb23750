// Threads of the host that are cancelled (pthread_cancel) while they are in the library: they end
// soon, the process goes on, and so does everybody else. "waits": at a full queue and in
// wait_for_submit. "works": while logs are taken and delivered.

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <atomic>
#include <string>
#include <vector>

#include "mako_raft.h"
#include "mako_raft/raft_main_helper.h"

namespace {

#define CHECK(condition)                                                             \
  do {                                                                               \
    if (!(condition)) {                                                              \
      fprintf(stderr, "%s:%d: %s; last error: %s\n", __FILE__, __LINE__, #condition, \
              mako_raft_last_error());                                               \
      _exit(1);                                                                      \
    }                                                                                \
  } while (0)

std::atomic<int> unwound{0};

// A cancelled thread runs its destructors.
struct Counted {
  ~Counted() { ++unwound; }
};

void *submit_for_ever(void *) {
  const Counted counted;
  static const char log[10000] = "log";
  for (;;) add_log_to_nc(log, sizeof log, 0);
  return nullptr;
}

void *wait_for_ever(void *) {
  const Counted counted;
  for (;;) wait_for_submit(0);
  return nullptr;
}

void cancel(const std::vector<pthread_t> &threads) {
  for (const pthread_t thread : threads) CHECK(pthread_cancel(thread) == 0);
  timespec deadline;
  CHECK(clock_gettime(CLOCK_REALTIME, &deadline) == 0);
  // Far less than raft.submit_wait_ms.
  deadline.tv_sec += 10;
  for (const pthread_t thread : threads) {
    void *result = nullptr;
    CHECK(pthread_timedjoin_np(thread, &result, &deadline) == 0);
    CHECK(result == PTHREAD_CANCELED);
  }
  CHECK(unwound.exchange(0) == static_cast<int>(threads.size()));
}

pthread_t start(void *(*body)(void *)) {
  pthread_t thread;
  CHECK(pthread_create(&thread, nullptr, body, nullptr) == 0);
  return thread;
}

mako_raft_counters counters() {
  mako_raft_counters now;
  now.size = sizeof now;
  CHECK(mako_raft_get_counters(0, &now) == MAKO_RAFT_OK);
  return now;
}

void waits() {
  const std::vector<pthread_t> threads = {start(submit_for_ever), start(submit_for_ever),
                                          start(wait_for_ever)};
  while (counters().queued_bytes < 90000) usleep(1000);
  // Into the wait at the full queue.
  usleep(50000);
  cancel(threads);
}

void works() {
  for (int round = 0; round < 20; ++round) {
    const std::vector<pthread_t> threads = {start(submit_for_ever), start(submit_for_ever),
                                            start(wait_for_ever)};
    const uint64_t before = counters().delivered_own;
    while (counters().delivered_own < before + 10) usleep(100);
    cancel(threads);
  }
  // No lock stayed held.
  submit("log", 3, 0);
  wait_for_submit(0);
  CHECK(counters().refused == 0 && counters().outstanding == 0);
}

std::string write_file(const std::string &directory, bool has_peers) {
  std::string path = directory + "/shard.yml";
  FILE *file = fopen(path.c_str(), "w");
  CHECK(file != nullptr);
  fprintf(file, has_peers ? "site:\n  server:\n    - [\"s0:22000\", \"s1:22001\", \"s2:22002\"]\n"
                          : "site:\n  server:\n    - [\"s0:22000\"]\n");
  fprintf(file, "process:\n  s0: localhost\n%s", has_peers ? "  s1: p1\n  s2: p2\n" : "");
  for (const char *name : {"localhost", "p1", "p2"}) {
    fprintf(file, "%s  %s: 127.%d.%d.10\n", strcmp(name, "localhost") == 0 ? "host:\n" : "", name,
            16 + (getpid() >> 8) % 200, getpid() & 255);
  }
  fprintf(file, "raft:\n  queue_bytes: 100000\n");
  CHECK(fclose(file) == 0);
  return path;
}

}  // namespace

int main(int argc, char **arguments) {
  CHECK(argc == 2);
  const bool is_waiting = strcmp(arguments[1], "waits") == 0;
  char directory[] = "/tmp/mako-raft-cancel-XXXXXX";
  CHECK(mkdtemp(directory) != nullptr);
  std::string path = write_file(directory, is_waiting);
  char program[] = "", file[] = "-f";
  char *argv[] = {program, file, &path[0]};
  const bool is_set_up = setup(3, argv).size() == 1;
  CHECK(remove(path.c_str()) == 0 && rmdir(directory) == 0);
  CHECK(is_set_up);
  register_for_leader([](const char *, int) {}, 0);
  CHECK(setup2() == 0);
  is_waiting ? waits() : works();
  CHECK(shutdown_paxos() == (is_waiting ? 2 : 0));
  puts("passed");
  return 0;
}
