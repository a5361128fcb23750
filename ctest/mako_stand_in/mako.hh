// A STAND-IN, not Mako: it has only the names that mako_raft/dbtest.h uses. Tables are std::maps,
// and it has none of Mako's concurrency control or row versions. Tests against it check the
// header's own logic, and cannot show that the header fits the real Mako.
#ifndef MAKO_RAFT_STAND_IN_MAKO_HH
#define MAKO_RAFT_STAND_IN_MAKO_HH

#include <mako_raft/raft_main_helper.h>

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <deque>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

constexpr int MAX_THREADS = 64;
constexpr int RUNMODE_OPS = 1;

namespace mako {
constexpr int ADVANCER_MARKER_NUM = 2;
constexpr int EXTRA_BITS_FOR_VALUE = 20;
constexpr int NUM_TABLES_PER_SHARD = 4;
inline uint32_t getCurrentTimeMillis() { return 0; }
inline void stop_erpc_server() {}
}  // namespace mako

namespace lcdf {
using Str = std::string;
}

namespace sync_util::sync_logger {
inline int local_replica_id = 0;
inline void setSingleWatermark(uint32_t) {}
}  // namespace sync_util::sync_logger

namespace TThread {
inline thread_local int partition = 0;
inline thread_local bool hides_tombstones = true;
inline thread_local bool must_abort = false;
inline void set_id(int) {}
inline void set_pid(int value) { partition = value; }
inline int getPartitionID() { return partition; }
inline bool is_multiversion() { return hides_tombstones; }
inline void enable_multiverison() { hides_tombstones = true; }
inline void disable_multiversion() { hides_tombstones = false; }
}  // namespace TThread

struct BenchmarkConfig {
  size_t shards = 1;
  size_t threads = 2;
  bool multi_shard_mode = false;
  std::string process;
  std::vector<std::string> files;
  std::atomic<bool> running{true};

  static BenchmarkConfig& getInstance() {
    static BenchmarkConfig settings;
    return settings;
  }
  const BenchmarkConfig* getConfig() const { return this; }
  size_t getNshards() const { return shards; }
  size_t getShardIndex() const { return 0; }
  size_t getNthreads() const { return threads; }
  std::string getPaxosProcName() const { return process; }
  const std::vector<std::string>& getPaxosConfigFile() const { return files; }
  bool isRunning() const { return running; }
  void setRunning(bool value) { running = value; }
  void setRunMode(int) {}
  void setOpsPerWorker(uint64_t) {}
};

struct StringAllocator {
  char bytes[4096];
  size_t used = 0;
  uint32_t latest_commit_timestamp = 0;

  char* getLogOnly(size_t& size) {
    size = used;
    return bytes;
  }
  void resetMemory() { used = 0; }
};

struct str_arena {};

struct abstract_ordered_index {
  struct scan_callback {
    virtual ~scan_callback() = default;
    virtual bool invoke(const char*, size_t, const std::string&) = 0;
  };
  struct mbta_type {
    static void thread_init() {}
  };

  int id;
  std::map<std::string, std::string> rows;

  abstract_ordered_index(const std::string&, int table, void*) : id(table) {}
  virtual ~abstract_ordered_index() = default;
  int get_table_id() const { return id; }
  void remove(void*, const std::string& key) { rows.erase(key); }

  void put_mbta(void*, const std::string& key, bool (*wins)(const std::string&, const std::string&),
                const std::string& value) {
    std::string& row = rows.try_emplace(key, value).first->second;
    if (wins != nullptr && !wins(value, row)) return;
    // As in Mako, a write that has to enlarge its row does only that, and its commit aborts.
    TThread::must_abort = value.size() > row.capacity();
    if (TThread::must_abort) return row.reserve(value.size());
    row = value;
  }

  // Like Mako's scan, it gives up after ten hidden tombstones.
  void shard_scan(const std::string& from, const std::string* before, scan_callback& callback) {
    const auto end = before ? rows.lower_bound(*before) : rows.end();
    int hidden = 0;
    for (auto row = rows.lower_bound(from); row != end && hidden <= 10; ++row) {
      if (TThread::hides_tombstones && row->second[0] == 'B') {
        ++hidden;
      } else if (!callback.invoke(row->first.data(), row->first.size(), row->second)) {
        return;
      }
    }
  }

  virtual void scan(void*, const std::string& from, const std::string* before,
                    scan_callback& callback, str_arena*) {
    shard_scan(from, before, callback);
  }
};

struct mbta_ordered_index : abstract_ordered_index {
  using abstract_ordered_index::abstract_ordered_index;
};

// One lock serialises all transactions.
struct abstract_db {
  std::mutex transaction_mutex;
  std::vector<mbta_ordered_index*> global_table_instances;
  std::deque<mbta_ordered_index> storage;
  int started_workers = 0;

  virtual ~abstract_db() = default;
  void init() {
    for (int id = 0; id <= mako::NUM_TABLES_PER_SHARD; ++id) {
      global_table_instances.push_back(&storage.emplace_back("", id, this));
    }
  }
  abstract_ordered_index* get_index_by_table_id(int id) { return global_table_instances.at(id); }
  virtual abstract_ordered_index* open_index(const std::string&, int) { return &storage.back(); }

  virtual void thread_init(bool is_loader, int) {
    TThread::partition = is_loader ? 1 : started_workers++;
  }
  virtual void thread_end() {}

  void* new_txn(uint64_t, str_arena&, void*) {
    transaction_mutex.lock();
    return nullptr;
  }
  virtual bool commit_txn(void*) {
    transaction_mutex.unlock();
    return true;
  }
  struct abstract_abort_exception {};
  void commit_txn_no_paxos(void*) {
    transaction_mutex.unlock();
    if (std::exchange(TThread::must_abort, false)) throw abstract_abort_exception();
  }
  void abort_txn_local(void*) { transaction_mutex.unlock(); }
};

struct mbta_wrapper : abstract_db {};

namespace new_order {
struct key {
  int32_t no_d_id;
  int32_t no_o_id;
};
}  // namespace new_order

inline std::string Encode(const new_order::key& key) {
  char text[32];
  std::snprintf(text, sizeof text, "%02d %010d", key.no_d_id, key.no_o_id);
  return text;
}

inline void Decode(const std::string& text, new_order::key& key) {
  key = {std::stoi(text), std::stoi(text.substr(3))};
}

// workload.h defines the two run functions.
struct bench_loader {
  abstract_db* database;
  void run();
};

struct bench_runner {
  abstract_db* database = nullptr;
  int f_mode = 0;
  std::vector<bench_loader*> make_loaders() { return {new bench_loader{database}}; }
  void run();
};

inline bench_runner* start_workers_tpcc(int, abstract_db* database, int) {
  static bench_runner runner;
  runner.database = database;
  return &runner;
}

inline void initWithDB() {}

#endif
