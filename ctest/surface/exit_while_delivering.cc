// A program that ends by exit(), or by returning from main, while logs are submitted and delivered.
// Its callbacks use static objects, some of which they build themselves: none may be called when
// the first of them is gone.

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <atomic>
#include <string>
#include <thread>

#include "mako_raft.h"
#include "mako_raft/raft_main_helper.h"

namespace {

const int kCalledTooLate = 70;
const int kShutdownFailed = 71;
const int kNotSetUp = 72;
// Not a power of two: long after the callbacks' first calls.
const int kLateCall = 3000;
const int kEnough = 5000;

std::atomic<int> calls{0};
std::string way;

// Its end takes as long as that of a large table, while other threads go on.
struct Table {
  std::atomic<bool> is_alive{true};
  ~Table() {
    is_alive = false;
    usleep(50000);
  }
  void use() const {
    if (!is_alive) _exit(kCalledTooLate);
  }
};

Table table;

struct Closer {
  bool is_on = false;
  ~Closer() {
    if (!is_on) return;
    pre_shutdown_step();
    if (shutdown_paxos() == 1) _exit(kShutdownFailed);
  }
} closer;

void apply(const char *, int) {
  static const Table own;
  own.use();
  table.use();
  const int call = ++calls;
  if (call >= kLateCall && way != "another thread" && way != "two threads") {
    static const Table late;
    late.use();
  }
  if (call == kEnough && way == "callback") exit(0);
  if (call >= kEnough && way == "two threads") {
    usleep(20000);
    table.use();
  }
}

void submit_for_ever(uint32_t partition) {
  const char log[300] = "log";
  for (;;) add_log_to_nc(log, sizeof log, partition);
}

std::string write_file(const std::string &directory) {
  std::string path = directory + "/one.yml";
  FILE *file = fopen(path.c_str(), "w");
  if (file == nullptr) _exit(kNotSetUp);
  fprintf(file,
          "site:\n  server:\n    - [\"s0:21800\"]\n    - [\"s1:21801\"]\nprocess:\n  s0: "
          "localhost\n  s1: localhost\n");
  fprintf(file, "host:\n  localhost: 127.%d.%d.8\n", 16 + (getpid() >> 8) % 200, getpid() & 255);
  fclose(file);
  return path;
}

}  // namespace

int main(int argc, char **arguments) {
  if (argc != 2) return kNotSetUp;
  way = arguments[1];
  char directory[] = "/tmp/mako-raft-exit-XXXXXX";
  if (mkdtemp(directory) == nullptr) return kNotSetUp;
  std::string path = write_file(directory);
  char program[] = "", file[] = "-f";
  char *argv[] = {program, file, &path[0]};
  const bool is_set_up = setup(3, argv).size() == 2;
  remove(path.c_str());
  rmdir(directory);
  if (!is_set_up) return kNotSetUp;
  for (const uint32_t partition : {0, 1}) register_for_leader(apply, partition);
  register_leader_election_callback([](int) { table.use(); });
  mako_raft_set_log_sink(
      [](void *, int32_t, const char *, const char *message) {
        table.use();
        fprintf(stderr, "%s\n", message);
      },
      nullptr, nullptr);
  if (setup2() != 0) return kNotSetUp;
  for (const uint32_t partition : {0, 1}) std::thread(submit_for_ever, partition).detach();
  while (calls < kEnough) usleep(1000);
  if (way == "atexit") {
    atexit([] {
      if (shutdown_paxos() == 1) _exit(kShutdownFailed);
    });
  }
  closer.is_on = way == "destructor";
  if (way == "another thread") std::thread([] { exit(0); }).detach();
  if (way == "two threads") {
    for (int thread = 0; thread < 2; ++thread) std::thread([] { exit(0); }).detach();
  }
  if (way == "another thread" || way == "two threads" || way == "callback") sleep(20);
  return 0;
}
