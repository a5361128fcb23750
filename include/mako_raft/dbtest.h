// Failover, snapshots and digests for Mako's dbtest with one shard. Include this in dbtest.cc only,
// and call mako_raft::run_dbtest(). docs/mako.md has the other steps. It needs C++17 and the names
// of Mako's tree of November 2025. Everything in mako_raft::dbtest is internal.
#ifndef MAKO_RAFT_DBTEST_H
#define MAKO_RAFT_DBTEST_H

#include <semaphore.h>
#include <signal.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstdio>
#include <mako.hh>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "dbtest/batch.h"
#include "dbtest/snapshot.h"
#include "dbtest/tables.h"
#include "dbtest/workload.h"
#include "digest.h"
#include "failover.h"
#include "streamed_snapshots.h"

#ifdef DISABLE_MULTI_VERSION
#error "mako_raft/dbtest.h needs the timestamps in Mako's rows: turn DISABLE_MULTI_VERSION off"
#endif

namespace mako_raft {
namespace dbtest {

constexpr const char* kReplicaFailed = "the replica failed; see the messages above";
constexpr const char* kTimestampsUsedUp =
    "Mako's 32-bit timestamps are used up after 420 million transactions; create a new shard";

// Wakes the main thread when the process should end.
class ExitRequest {
 public:
  static void listen_for_signals() {
    sem_init(&requested_, 0, 0);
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

class Host : public FailoverHost {
 public:
  // The initial rows depend on nothing, and must not wait for the partitions that are still idle.
  uint64_t timestamp(uint32_t, const char* data, size_t size) override {
    const std::string_view log(data, size);
    if (!Workload::on_worker_thread() || !is_batch(log)) return 0;
    const uint32_t newest = newest_timestamp(log);
    exit_if_exhausted(newest);
    return newest;
  }

  void apply(const CommittedLog& committed) override {
    if (committed.is_own) {
      // Mako frees the row versions below its watermark.
      return sync_util::sync_logger::setSingleWatermark(static_cast<uint32_t>(watermark()));
    }
    const std::string_view log(committed.data, committed.size);
    if (log.size() == mako::ADVANCER_MARKER_NUM) workload_.set_populated(true);
    if (!is_batch(log)) return;
    if (committed.timestamp == 0) note_stored(newest_timestamp(log));
    Tables::attach_thread(kFirstApplyThread + committed.partition);
    for_each_write(log, committed.cut,
                   [this](int table, const RowView& row) { tables_.put_if_newer(table, row); });
  }

  void start_executing(uint64_t after, bool) override {
    const uint64_t newest = std::max<uint64_t>(after, newest_stored_);
    if (exit_if_exhausted(newest)) return;
    int& counter = sync_util::sync_logger::local_replica_id;
    counter = std::max(counter, static_cast<int>(newest / kTimestampStep + 1));
    workload_.start();
  }

  void stop_executing() override { workload_.stop(); }

  // The library has logged the reason.
  void replica_failed(const char*) override { exit_with(kReplicaFailed); }

  // A live scan is safe because replay keeps the newest write and stores deletions as rows.
  void save(SnapshotWriter& writer) {
    Tables::attach_thread(kSaveThread);
    save_tables(tables_, workload_.is_populated(), writer);
  }

  void load(SnapshotReader& reader) {
    Tables::attach_thread(kFirstApplyThread);
    const LoadedSnapshot loaded = load_tables(tables_, reader);
    workload_.set_populated(loaded.is_populated);
    note_stored(loaded.newest_timestamp);
  }

  uint64_t digest() {
    Tables::attach_thread(kFirstApplyThread);
    return hash_tables(tables_, workload_.is_populated());
  }

  void finish() {
    workload_.finish();
    if (const char* const failure = failure_) throw std::runtime_error(failure);
  }

 private:
  static constexpr uint32_t kSaveThread = 0;
  static constexpr uint32_t kFirstApplyThread = 1;
  // After a wrap, followers would ignore every update. The margin lets the workers stop in time.
  static constexpr uint64_t kLastTimestamp = 4'200'000'000;

  void exit_with(const char* failure) {
    failure_ = failure;
    ExitRequest::post();
  }

  bool exit_if_exhausted(uint64_t newest) {
    if (newest <= kLastTimestamp) return false;
    exit_with(kTimestampsUsedUp);
    return true;
  }

  // For the timestamps of the initial rows, which the library never sees. Only partition 0 calls
  // it.
  void note_stored(uint32_t newest) { newest_stored_ = std::max(newest_stored_.load(), newest); }

  Workload workload_;
  Tables tables_{workload_.database()};
  std::atomic<uint32_t> newest_stored_{0};
  std::atomic<const char*> failure_{nullptr};
};

inline void set_up_library(const BenchmarkConfig& settings) {
  if (settings.getConfig() == nullptr) throw std::runtime_error("--shard-config is missing");
  if (settings.getNshards() != 1 || settings.getShardIndex() != 0 ||
      settings.getConfig()->multi_shard_mode) {
    throw std::runtime_error(
        "failover across shards is not supported, but Mako is configured with several shards. "
        "Configure one shard, or build dbtest without mako_raft/dbtest.h");
  }

  std::vector<std::string> words = {"dbtest", "-b", "-P", settings.getPaxosProcName()};
  for (const std::string& file : settings.getPaxosConfigFile()) {
    words.insert(words.end(), {"-f", file});
  }
  std::vector<char*> arguments;
  arguments.reserve(words.size());
  for (std::string& word : words) arguments.push_back(word.data());
  if (::setup(static_cast<int>(arguments.size()), arguments.data()).empty()) {
    throw std::runtime_error("the replication settings were refused; see the message above");
  }

  // A partition without a worker would hold back the watermark for ever.
  if (mako_raft_partitions() != settings.getNthreads()) {
    throw std::runtime_error("--num-threads is " + std::to_string(settings.getNthreads()) +
                             ", but it must equal the number of partitions in site.server, " +
                             std::to_string(mako_raft_partitions()));
  }
}

inline void run() {
  ExitRequest::listen_for_signals();
  set_up_library(BenchmarkConfig::getInstance());
  initWithDB();  // sets up Mako's allocator; the empty database that it returns is not needed

  const auto host = std::make_shared<Host>();
  mako_raft_set_read_only_logs(true);  // unlike Mako's replay, ours does not write into a log
  register_failover(host);
  register_streamed_snapshots(
      0, SaveMode::kLiveScan, [host](SnapshotWriter& writer) { host->save(writer); },
      [host](SnapshotReader& reader) { host->load(reader); });
  register_digest(0, kDigestVersion, [host] { return host->digest(); });
  if (::setup2(0, 0) != 0) {
    throw std::runtime_error("the replica could not start; see the message above");
  }

  ExitRequest::wait();
  ::pre_shutdown_step();
  // Before the report, which takes a second, so that the next leader need not wait for it.
  const bool is_clean = ::shutdown_paxos() == 0;
  host->finish();
  if (!is_clean) throw std::runtime_error(kReplicaFailed);
}

}  // namespace dbtest

// Runs this replica until SIGINT or SIGTERM, and executes TPC-C whenever it leads. Call it once
// BenchmarkConfig is filled in, instead of the rest of main. Returns the exit status.
inline int run_dbtest() {
  try {
    dbtest::run();
    return 0;
  } catch (const std::exception& error) {
    std::fprintf(stderr, "dbtest: %s\n", error.what());
    return 1;
  }
}

}  // namespace mako_raft

#endif  // MAKO_RAFT_DBTEST_H
