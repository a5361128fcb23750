// One shard of a replicated Mako database, for any application. It fails over, undoes the
// transactions of a deposed leader, saves and loads snapshots, and answers `mako-raft check`. In a
// cluster, its transactions can use the tables of the other shards.
//
// docs/mako.md has the edits that Mako needs, and examples/mako_bank.cc is a whole application. It
// needs C++17 and the names of Mako's tree of November 2025. mako_raft::detail is internal.
#ifndef MAKO_RAFT_DATABASE_H
#define MAKO_RAFT_DATABASE_H

#include <chrono>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "database/edits.h"
#include "database/host.h"
#include "database/outcomes.h"
#include "database/process.h"
#include "database/shards/caller.h"
#include "database/shards/remote_table.h"
#include "digest.h"
#include "failover.h"
#include "streamed_snapshots.h"

#ifdef DISABLE_MULTI_VERSION
#error "mako_raft/database.h needs the timestamps in Mako's rows: turn DISABLE_MULTI_VERSION off"
#endif

namespace mako_raft {

using Table = abstract_ordered_index;

struct DatabaseOptions {
  // A worker's batch is submitted this often even if it is not full, and an idle worker lets the
  // watermark pass. It adds to the time until a transaction is durable.
  std::chrono::milliseconds flush_interval{5};
  // SIGINT and SIGTERM end wait_for_exit.
  bool handles_signals = true;
};

// A process has one. Methods throw std::runtime_error if they fail.
//
// mako_raft/worker.h is the simplest way to execute transactions. It is also an abstract_db, so
// code that was written for Mako works too. new_txn then blocks while this replica does not
// execute, and commit_txn aborts after the shutdown.
class Database : public mbta_wrapper, public std::enable_shared_from_this<Database> {
 public:
  // Fill in Mako's BenchmarkConfig first.
  static std::shared_ptr<Database> open(const DatabaseOptions& options = {}) {
    return std::shared_ptr<Database>(new Database(options, /*needs_new_edits=*/true));
  }

  // Mako numbers tables in the order of these calls, so it must be the same on all replicas and in
  // all later versions of the application. In a cluster, every shard has a table of this name.
  Table& open_table(const std::string& name) { return open_table(name, shard()); }
  Table& open_table(const std::string& name, uint32_t shard) {
    if (shard >= shards()) throw std::runtime_error("there is no shard " + std::to_string(shard));
    for (uint32_t each = 0; each < shards(); ++each) open_index(name, static_cast<int>(each));
    return *open_index(name, static_cast<int>(shard));
  }

  // The number of this shard, from 0.
  static uint32_t shard() { return BenchmarkConfig::getInstance().getShardIndex(); }
  static uint32_t shards() { return BenchmarkConfig::getInstance().getNshards(); }

  // Joins the shard. It returns at once, whether or not this replica is going to lead.
  void start() {
    if (host_) throw std::runtime_error("the database has been started already");
    host_ = create_host();
    // The library keeps the database alive for as long as it may call the host.
    const std::shared_ptr<detail::Host> host(shared_from_this(), host_.get());
    mako_raft_set_read_only_logs(true);  // unlike Mako's replay, ours does not write into a log
    register_failover(host);
    register_streamed_snapshots(
        0, SaveMode::kLiveScan, [host](SnapshotWriter& writer) { host->save(writer); },
        [host](SnapshotReader& reader) { host->load(reader); });
    register_digest(0, shards() > 1 ? detail::kClusterDigestVersion : detail::kDigestVersion,
                    [host] { return host->digest(); });
    if (::setup2(0, 0) != 0) {
      throw std::runtime_error("the replica could not start; see the message above");
    }
    for (uint32_t id = 0; id < workers(); ++id) {
      timers_.emplace_back([host = host_.get(), id, interval = options_.flush_interval] {
        while (host->gate().wait_for_tick(interval)) host->tick(id);
      });
    }
  }

  // The number of worker threads that it can have, which is that of the shard's partitions.
  uint32_t workers() const { return static_cast<uint32_t>(host().partitions().size()); }

  // This replica leads, and is not paused for a transfer, a snapshot or a check.
  bool is_executing() const { return host().gate().admits(); }
  // Returns false after the shutdown.
  bool wait_until_executing() const { return host().gate().wait_until_admitted(); }
  // Returns is_executing(). For a worker that has outcomes to pass on meanwhile.
  bool wait_until_executing(std::chrono::milliseconds timeout) const {
    return host().gate().wait_until_admitted(timeout);
  }
  bool has_shut_down() const { return host().gate().has_ended(); }

  // For the last transaction that this thread has committed.
  static Receipt last_receipt() { return this_worker().receipt; }
  // It does not wait, and any thread may call it.
  Outcome outcome(Receipt receipt) const { return host().outcomes().of(receipt); }

  // Returns after request_exit, a signal, or a failure of this replica. Call shut_down next.
  static void wait_for_exit() { detail::ExitRequest::wait(); }
  static void request_exit() { detail::ExitRequest::post(); }

  // A leader commits everything that it has executed, and another replica continues. Call it while
  // the workers still run, and join them afterwards. Returns why the replica has failed, if it has.
  [[nodiscard]] std::optional<std::string> shut_down() {
    ::pre_shutdown_step();
    const bool is_clean = ::shutdown_paxos() == 0;
    BenchmarkConfig::getInstance().setRunning(false);
    host().outcomes().end_leadership(0, Outcome::kUnknown);
    host().gate().end();
    host().stop_serving_shards();
    for (std::thread& timer : std::exchange(timers_, {})) timer.join();
    if (const char* const failure = host().failure()) return failure;
    if (!is_clean) return detail::kReplicaFailed;
    return std::nullopt;
  }

  // The methods of abstract_db. Mako never frees a worker, so each thread begins and ends once.

  using mbta_wrapper::open_index;
  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    abstract_ordered_index* const table = mbta_wrapper::open_index(name, shard);
    if (shard < 0 || static_cast<uint32_t>(shard) == this->shard()) return table;
    const int id = table->get_table_id();
    global_table_instances[id] = &remote_tables_.try_emplace(id, name, id, this).first->second;
    return global_table_instances[id];
  }

  void thread_init(bool is_loader, int source = 0) override {
    if (is_loader) throw std::runtime_error("insert the initial rows with ordinary transactions");
    const std::lock_guard<std::mutex> guard(detail::thread_init_mutex);
    if (started_workers_ == workers()) {
      throw std::runtime_error("there are more workers than the shard has partitions");
    }
    mbta_wrapper::thread_init(false, source);
    ++started_workers_;
    this_worker().partition = &host().partitions().at(TThread::getPartitionID());
    if (shards() > 1) {
      detail::this_caller = &callers_.emplace_back(host().epoch(), TThread::getPartitionID());
    }
  }

  void thread_end() override {
    leave();
    detail::Partition* const partition = std::exchange(this_worker().partition, nullptr);
    if (partition == nullptr) return;
    detail::this_caller = nullptr;
    const std::lock_guard<std::mutex> guard(*partition);
    detail::submit_batch(pending_batch, TThread::getPartitionID());
    partition->set_batch(nullptr);
  }

  void* new_txn(uint64_t flags, str_arena& arena, void* buffer,
                TxnProfileHint hint = HINT_DEFAULT) override {
    // Replay and the other threads of this header have no partition.
    if (this_worker().partition != nullptr) {
      while (!try_enter() && wait_until_executing()) continue;
    }
    void* const transaction = mbta_wrapper::new_txn(flags, arena, buffer, hint);
    if (detail::this_caller != nullptr) detail::this_caller->begin();
    return transaction;
  }

  bool commit_txn(void* transaction) override {
    WorkerState& worker = this_worker();
    if (worker.partition == nullptr) return mbta_wrapper::commit_txn(transaction);
    if (!worker.is_inside) throw abstract_abort_exception();
    mbta_wrapper::commit_txn(transaction);
    if (detail::this_caller != nullptr) detail::this_caller->install();
    // One that only reads may have got none. Its reads are certain once a later entry is committed.
    const uint64_t own = uint64_t{TThread::txn->tid_unique_} * detail::kTimestampStep;
    worker.receipt = {host_->outcomes().leadership(), own != 0 ? own : detail::take_timestamp()};
    leave();
    return true;
  }

  void abort_txn(void* transaction) override {
    mbta_wrapper::abort_txn(transaction);
    leave();
  }

  void abort_txn_local(void* transaction) override {
    mbta_wrapper::abort_txn_local(transaction);
    leave();
  }

 protected:
  // Without `needs_new_edits`, Mako may have only those of version 0.3.0.
  Database(const DatabaseOptions& options, bool needs_new_edits) : options_(options) {
    if (options.flush_interval.count() <= 0)
      throw std::runtime_error("flush_interval must be positive");
    detail::ExitRequest::listen(options.handles_signals);
    BenchmarkConfig::getInstance().setIsReplicated(1);
    detail::set_up_library(BenchmarkConfig::getInstance());
    initWithDB();  // sets up Mako's allocator; the empty database that it returns is not needed
    init();
    check_edits(needs_new_edits || shards() > 1);
  }

  virtual std::unique_ptr<detail::Host> create_host() {
    return std::make_unique<detail::Host>(*this, has_new_edits());
  }

  bool has_new_edits() const { return has_new_edits_; }

  detail::Host& host() const {
    if (!host_) throw std::runtime_error("the database has not been started");
    return *host_;
  }

 private:
  friend class Worker;

  struct WorkerState {
    detail::Partition* partition = nullptr;
    // It holds the partition's lock, for a transaction that the gate has admitted.
    bool is_inside = false;
    Receipt receipt;
  };

  static WorkerState& this_worker() {
    static thread_local WorkerState state;
    return state;
  }

  void check_edits(bool needs_new_edits) {
    const detail::Edits edits = detail::find_edits(*this);
    has_new_edits_ = needs_new_edits || edits.has_begun_new_edits();
    if (const std::string missing = edits.missing(has_new_edits_); !missing.empty()) {
      throw std::runtime_error("Mako lacks edits that docs/mako.md describes: " + missing);
    }
#ifndef FAIL_NEW_VERSION
    // Mako would otherwise read the low digit of a wide timestamp as an earlier epoch.
    if (has_new_edits_) throw std::runtime_error("wide timestamps need FAIL_NEW_VERSION turned on");
#endif
    if (has_new_edits_) return;
    mako_raft_log(/*level=*/2,
                  "Mako has only the edits of version 0.3.0, so a deposed leader must reload, and "
                  "the shard stops after 420 million transactions; see docs/mako.md");
  }

  bool try_enter() {
    WorkerState& worker = this_worker();
    if (worker.is_inside) return true;
    if (worker.partition == nullptr) throw std::runtime_error("this thread is not a worker");
    worker.partition->lock();
    // A stop closes the gate and then takes each lock, so it waits for every admitted transaction.
    worker.is_inside = host_->gate().admits();
    if (!worker.is_inside) worker.partition->unlock();
    return worker.is_inside;
  }

  static void leave() {
    WorkerState& worker = this_worker();
    if (!std::exchange(worker.is_inside, false)) return;
    if (detail::this_caller != nullptr) detail::this_caller->abort();
    worker.partition->set_batch(pending_batch);
    if (worker.partition->is_flush_due()) worker.partition->flush();
    worker.partition->unlock();
  }

  const DatabaseOptions options_;
  bool has_new_edits_ = false;
  std::unique_ptr<detail::Host> host_;
  std::vector<std::thread> timers_;
  std::map<int, detail::RemoteTable> remote_tables_;
  // These two are guarded by thread_init_mutex.
  uint32_t started_workers_ = 0;
  std::deque<detail::Caller> callers_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_H
