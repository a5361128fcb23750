// What exists once in a process: the library's settings, and the request to exit.
#ifndef MAKO_RAFT_DATABASE_PROCESS_H
#define MAKO_RAFT_DATABASE_PROCESS_H

#include <semaphore.h>
#include <signal.h>

#include <mako.hh>
#include <stdexcept>
#include <string>
#include <vector>

#include "../../mako_raft.h"

namespace mako_raft::detail {

// Wakes the main thread when the process should end.
class ExitRequest {
 public:
  static void listen(bool to_signals) {
    sem_init(&requested_, 0, 0);
    if (!to_signals) return;
    struct sigaction action = {};
    action.sa_handler = [](int) { post(); };
    action.sa_flags = SA_RESTART;
    sigaction(SIGINT, &action, nullptr);
    sigaction(SIGTERM, &action, nullptr);
  }

  static void post() { sem_post(&requested_); }

  static void wait() {
    while (sem_wait(&requested_) != 0) continue;
  }

 private:
  static inline sem_t requested_;
};

inline void set_up_library(const BenchmarkConfig& settings) {
  if (settings.getConfig() == nullptr) throw std::runtime_error("--shard-config is missing");
  if (settings.getNshards() != 1 || settings.getShardIndex() != 0 ||
      settings.getConfig()->multi_shard_mode) {
    throw std::runtime_error(
        "failover across shards is not supported, but Mako is configured with several shards. "
        "Configure one shard, or build Mako without the headers of mako_raft");
  }

  std::vector<std::string> words = {"mako", "-b", "-P", settings.getPaxosProcName()};
  for (const std::string& file : settings.getPaxosConfigFile()) {
    words.insert(words.end(), {"-f", file});
  }
  std::vector<char*> arguments;
  arguments.reserve(words.size());
  for (std::string& word : words) arguments.push_back(word.data());
  if (::setup(static_cast<int>(arguments.size()), arguments.data()).empty()) {
    throw std::runtime_error("the replication settings were refused; see the message above");
  }

  // Mako gives each worker the partition with its number.
  if (mako_raft_partitions() != settings.getNthreads()) {
    throw std::runtime_error("--num-threads is " + std::to_string(settings.getNthreads()) +
                             ", but it must equal the number of partitions in site.server, " +
                             std::to_string(mako_raft_partitions()));
  }
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_PROCESS_H
