// The stand-in's constants, settings and per-thread state.
#ifndef MAKO_RAFT_STAND_IN_SETTINGS_H
#define MAKO_RAFT_STAND_IN_SETTINGS_H

#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <string>
#include <utility>
#include <vector>

#include "probes.h"

#define FAIL_NEW_VERSION

// The snapshots of earlier releases were saved with fewer.
#ifndef STAND_IN_TABLES
#define STAND_IN_TABLES 200
#endif

constexpr int MAX_THREADS = 64;
constexpr int RUNMODE_OPS = 1;

namespace stand_in {

using Counter = int64_t;
constexpr int kNodeBits = 48;

}  // namespace stand_in

namespace mako {

struct Node {
  uint64_t timestamp : stand_in::kNodeBits;
  int16_t data_size;
  char* data;
};

constexpr int ADVANCER_MARKER_NUM = 2;
constexpr int EXTRA_BITS_FOR_VALUE = sizeof(uint32_t) + sizeof(Node);
constexpr int NUM_TABLES_PER_SHARD = STAND_IN_TABLES;
inline uint32_t getCurrentTimeMillis() { return 0; }
inline int convertCluster(const std::string& process) {
  return process == "localhost" ? 0 : process.back() - '0';
}
inline std::string Encode(const std::string& value) {
  return value + std::string(EXTRA_BITS_FOR_VALUE, '\0');
}

class ShardClient;

}  // namespace mako

class Transaction;

namespace sync_util::sync_logger {
inline stand_in::Counter local_replica_id = 0;
inline void setSingleWatermark(uint32_t) {}
}  // namespace sync_util::sync_logger

namespace TThread {
inline thread_local int id = 0;
inline thread_local int partition = 0;
inline thread_local bool keeps_versions = false;
inline thread_local bool isHomeWarehouse = false;
inline thread_local Transaction* txn = nullptr;
inline thread_local mako::ShardClient* sclient = nullptr;
inline thread_local int lazy_reclaims = 0;
inline int counter() { return lazy_reclaims; }
inline void set_id(int value) { id = value; }
inline void set_pid(int value) { partition = value; }
inline void enable_multiverison() { keeps_versions = true; }
inline void set_is_micro(int) {}
inline void set_shard_index(int) {}
inline void set_nshards(int) {}
inline void set_warehouses(int) {}
}  // namespace TThread

namespace transport {
struct ShardAddress {
  std::string host;
  std::string port;
};

// Its file has the number of shards, and the host of all their processes.
struct Configuration {
  Configuration() = default;
  explicit Configuration(const std::string& file) { std::ifstream(file) >> nshards >> host; }

  ShardAddress shard(int number, int process) const {
    return {host, std::to_string(9000 + 10 * number + process)};
  }

  size_t nshards = 1;
  std::string host;
  int warehouses = 2;
#ifndef STAND_IN_TREE_3F2C08EC
  bool multi_shard_mode = std::getenv("STAND_IN_LOCAL_SHARDS") != nullptr;
#endif
};
}  // namespace transport

class BenchmarkConfig {
 public:
  static BenchmarkConfig& getInstance() {
    static BenchmarkConfig settings;
    return settings;
  }

  const transport::Configuration* getConfig() const { return mako_config_; }
  size_t getNshards() const { return shards_; }
  size_t getShardIndex() const { return shard_; }
  size_t getNthreads() const { return threads_; }
  std::string getPaxosProcName() const { return process_; }
  const std::vector<std::string>& getPaxosConfigFile() const { return files_; }
  bool isRunning() const { return is_running_; }
  uint64_t getRuntime() const { return runtime_; }
  int getIsMicro() const { return 0; }
  size_t getNumErpcServer() const { return rpc_servers_; }

  void setConfig(const transport::Configuration* value) { mako_config_ = value; }
  void setNshards(size_t value) { shards_ = value; }
  void setShardIndex(size_t value) { shard_ = value; }
  void setNthreads(size_t value) { threads_ = value; }
  void setPaxosProcName(std::string value) { process_ = std::move(value); }
  void setPaxosConfigFile(std::vector<std::string> value) { files_ = std::move(value); }
  void setRunning(bool value) { is_running_ = value; }
  void setRuntime(uint64_t value) { runtime_ = value; }
  void setNumErpcServer(size_t value) { rpc_servers_ = value; }
  void setIsReplicated(int) {}
  void setRunMode(int) {}
  void setOpsPerWorker(uint64_t) {}

#ifdef STAND_IN_TREE_3F2C08EC
  bool waits_for_ready_files() const { return false; }
#else
  bool waits_for_ready_files() const { return shards_ > 1 && ready_file_seconds_ > 0; }
  void setNfsSyncTimeoutSec(int value) { ready_file_seconds_ = value; }
#endif

 private:
  const transport::Configuration* mako_config_ = nullptr;
  size_t shards_ = 1;
  size_t shard_ = 0;
  size_t threads_ = 2;
  size_t rpc_servers_ = 2;
  uint64_t runtime_ = 5;
  int ready_file_seconds_ = 60;
  std::string process_;
  std::vector<std::string> files_;
  std::atomic<bool> is_running_{true};
};

// STAND_IN_COUNTER lets a new shard begin close to a limit of its timestamps.
inline void initWithDB() {
  if (BenchmarkConfig::getInstance().getNshards() > 1) {
    stand_in::fail("Mako would start to exchange watermarks");
  }
  if (const char* const counter = std::getenv("STAND_IN_COUNTER")) {
    sync_util::sync_logger::local_replica_id = static_cast<stand_in::Counter>(std::stoll(counter));
  }
}

#endif
