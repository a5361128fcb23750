// What exists once in a process: the settings of the library and of Mako, and the request to exit.
#ifndef MAKO_RAFT_DATABASE_PROCESS_H
#define MAKO_RAFT_DATABASE_PROCESS_H

#include <semaphore.h>
#include <signal.h>

#include <chrono>
#include <cstdint>
#include <ctime>
#include <mako.hh>
#include <stdexcept>
#include <string>
#include <vector>

#include "../../mako_raft.h"
#include "../cluster.h"
#include "executor.h"

namespace mako_raft::detail {

// Wakes the main thread when the process should end.
class ExitRequest {
 public:
  static void listen(bool to_signals) {
    sem_init(&requested_, 0, 0);
    if (to_signals) handle_signals();
  }

  static void handle_signals() {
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

  // Returns whether the request has come.
  static bool wait_for(std::chrono::nanoseconds timeout) {
    timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    const auto nanoseconds = end.tv_nsec + timeout.count();
    end = {end.tv_sec + nanoseconds / std::nano::den, nanoseconds % std::nano::den};
    return sem_clockwait(&requested_, CLOCK_MONOTONIC, &end) == 0;
  }

 private:
  static inline sem_t requested_;
};

// Mako's settings have several shards, but not as a cluster with a process for each replica.
// The library is still set up when this is thrown.
struct NotACluster : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// Makes Mako the shard that the cluster file says.
inline void take_place_in_cluster(BenchmarkConfig& settings) {
  const Cluster cluster;
  const std::string shards = std::to_string(settings.getNshards());
  if (!cluster) {
    if (settings.getNshards() == 1 && settings.getShardIndex() == 0) return;
    throw NotACluster("Mako's file has " + shards +
                      " shards, but raft.cluster is not set; see docs/mako.md");
  }
  if (settings.getNshards() != cluster.shards()) {
    throw std::runtime_error("Mako's file has " + shards + " shards, but the cluster file has " +
                             std::to_string(cluster.shards()));
  }
  if (settings.getShardIndex() != 0 && settings.getShardIndex() != cluster.shard()) {
    throw std::runtime_error("--shard-index is " + std::to_string(settings.getShardIndex()) +
                             ", but the cluster file makes this shard " +
                             std::to_string(cluster.shard()));
  }
  if (cluster.shards() * mako::NUM_TABLES_PER_SHARD > INT16_MAX) {
    throw std::runtime_error("Mako has too few table ids for " + shards + " shards");
  }
  settings.setShardIndex(cluster.shard());
}

// Each worker and each helper needs one of Mako's thread ids. `source` gave the number of workers.
inline void check_thread_ids(BenchmarkConfig& settings, const std::string& source) {
  const size_t workers_max = kLoaderThreadId / settings.getNshards();
  if (settings.getNthreads() > workers_max) {
    throw std::runtime_error(source + " is " + std::to_string(settings.getNthreads()) +
                             ", but Mako has thread ids for at most " +
                             std::to_string(workers_max) + " workers in each shard");
  }
}

struct ReplicaFiles {
  std::string process;
  std::vector<std::string> files;
};

inline void read_shard_files(const ReplicaFiles& replica) {
  std::vector<std::string> words = {"mako", "-b", "-P", replica.process};
  for (const std::string& file : replica.files) words.insert(words.end(), {"-f", file});
  std::vector<char*> arguments;
  arguments.reserve(words.size());
  for (std::string& word : words) arguments.push_back(word.data());
  if (::setup(static_cast<int>(arguments.size()), arguments.data()).empty()) {
    throw std::runtime_error("the replication settings were refused; see the message above");
  }
  // Mako writes a timestamp for each worker into an array of this size, without a check.
  constexpr uint32_t kMaxWorkers = 80;
  if (mako_raft_partitions() > kMaxWorkers) {
    throw std::runtime_error("site.server has " + std::to_string(mako_raft_partitions()) +
                             " partitions, but Mako supports at most " +
                             std::to_string(kMaxWorkers));
  }
}

// Fills in Mako's settings from the shard's files. Mako needs its own file and the name of the
// process only for TPC-C and its RPCs, and aborts on all but four names, so it gets neither.
inline void set_up_library(BenchmarkConfig& settings, const ReplicaFiles& replica) {
  read_shard_files(replica);
  const Cluster cluster;
  settings.setNthreads(mako_raft_partitions());
  settings.setNshards(cluster ? cluster.shards() : 1);
  take_place_in_cluster(settings);
  check_thread_ids(settings, "the number of partitions in site.server");
}

// Older trees, such as 3f2c08ec, have no such mode. Pass 0, which prefers this overload.
template <class Configuration>
auto has_several_local_shards(const Configuration& mako, int) -> decltype(mako.multi_shard_mode) {
  return mako.multi_shard_mode;
}
template <class Configuration>
bool has_several_local_shards(const Configuration&, long) {
  return false;
}

// For an application that has filled in Mako's settings.
inline void set_up_library(BenchmarkConfig& settings) {
  if (settings.getConfig() == nullptr) throw std::runtime_error("--shard-config is missing");
  read_shard_files({settings.getPaxosProcName(), settings.getPaxosConfigFile()});

  if (has_several_local_shards(*settings.getConfig(), 0)) {
    throw NotACluster(
        "several shards in one process are not supported, because they would share Mako's clock; "
        "start a process for each");
  }
  // Mako gives each worker the partition with its number.
  if (mako_raft_partitions() != settings.getNthreads()) {
    throw std::runtime_error("--num-threads is " + std::to_string(settings.getNthreads()) +
                             ", but it must equal the number of partitions in site.server, " +
                             std::to_string(mako_raft_partitions()));
  }
  take_place_in_cluster(settings);
  check_thread_ids(settings, "--num-threads");
}

// Sets up Mako's allocator. With several shards, Mako would also start to exchange watermarks.
inline void set_up_mako(BenchmarkConfig& settings) {
  const size_t shards = settings.getNshards();
  settings.setNshards(1);
  initWithDB();  // the empty database that it returns is not needed
  settings.setNshards(shards);
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_PROCESS_H
