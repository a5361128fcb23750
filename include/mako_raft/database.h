// One shard of a replicated Mako database, for any application. It fails over, undoes the
// transactions of a deposed leader, saves and loads snapshots, and answers `mako-raft check`. In a
// cluster, its transactions can use the tables of the other shards.
//
// docs/mako.md says how to prepare Mako, and examples/mako_bank.cc is a whole application. It
// needs C++17 and one of the trees of Mako that it names. mako_raft::detail is internal.
#ifndef MAKO_RAFT_DATABASE_H
#define MAKO_RAFT_DATABASE_H

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "cluster.h"
#include "database/addresses.h"
#include "database/deadline.h"
#include "database/edits.h"
#include "database/executor.h"
#include "database/host.h"
#include "database/local_table.h"
#include "database/notifier.h"
#include "database/outcomes.h"
#include "database/process.h"
#include "database/schema.h"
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
  // watermark pass. It adds to the time until a transaction is durable, except after
  // Worker::flush.
  std::chrono::milliseconds flush_interval{5};
  // SIGINT and SIGTERM end wait_for_exit.
  bool handles_signals = true;
  // No transaction begins while this many bytes of logs are not durable yet, for example because
  // one worker's function blocks. They take about three times as much memory.
  size_t max_pending_bytes = size_t{128} << 20U;
  // The application finds its rows even after `mako-raft restore --grow` has added shards, because
  // no key's shard follows from their number. Otherwise it does not lead such a cluster.
  bool can_grow = false;
  // The oldest View is ended when the open ones keep more than this many bytes of old rows.
  size_t max_view_bytes = size_t{256} << 20U;
};

// A process has one. Methods throw std::runtime_error if they fail.
//
// mako_raft/worker.h is the simplest way to execute transactions. It is also an abstract_db, so
// code that was written for Mako works too. new_txn then blocks while this replica does not
// execute, and commit_txn aborts after the shutdown.
class Database : public mbta_wrapper, public std::enable_shared_from_this<Database> {
 public:
  // Opens the replica `process` of the shard that the files describe. They also give the number of
  // workers and, with raft.cluster, of shards. It needs a data directory, unless raft.durability is
  // `memory`.
  static std::shared_ptr<Database> open(const std::string& process,
                                        const std::vector<std::string>& files,
                                        const DatabaseOptions& options = {}) {
    return open_for_application(options, detail::ReplicaFiles{process, files});
  }
  // The same for an application that has filled in Mako's BenchmarkConfig.
  static std::shared_ptr<Database> open(const DatabaseOptions& options = {}) {
    return open_for_application(options, std::nullopt);
  }

  // Mako numbers tables in the order of these calls, so it must be the same in all processes, and a
  // later version of the application must open new tables last. A process whose order differs from
  // its shard's fails. In a cluster, every shard has a table of this name.
  Table& open_table(const std::string& name) { return open_table(name, shard()); }
  Table& open_table(const std::string& name, uint32_t shard) {
    require_shard(shard);
    for (uint32_t each = 0; each < shards(); ++each) open_index(name, static_cast<int>(each));
    return *open_index(name, static_cast<int>(shard));
  }

  // The number of this shard, from 0.
  static uint32_t shard() { return BenchmarkConfig::getInstance().getShardIndex(); }
  static uint32_t shards() { return BenchmarkConfig::getInstance().getNshards(); }

  // Joins the shard. It returns at once, whether or not this replica is going to lead.
  void start() {
    if (host_) throw std::runtime_error("the database has been started already");
    host_ = create_host(
        schema_, {options_.flush_interval, options_.max_pending_bytes, options_.max_view_bytes});
    if (options_.can_grow) host_->epoch().cluster().allow_growth();
    // The library keeps the database alive for as long as it may call the host.
    const std::shared_ptr<detail::Host> host(shared_from_this(), host_.get());
    mako_raft_set_read_only_logs(true);  // unlike Mako's replay, ours does not write into a log
    register_failover(host);
    register_streamed_snapshots(
        0, SaveMode::kLiveScan, [host](SnapshotWriter& writer) { host->save(writer); },
        [host](SnapshotReader& reader) { host->load(reader); });
    detail::register_digest(
        0, [host] { return host->digest_version(); }, [host] { return host->digest(); });
    for (uint32_t id = 0; id < workers(); ++id) slots_.emplace_back(*host_, schema_, id);
    if (::setup2(0, 0) != 0) {
      throw std::runtime_error("the replica could not start; see the message above");
    }
    for (uint32_t id = 0; id < workers(); ++id) {
      timers_.emplace_back([host = host_.get(), id] { host->run_timer(id); });
    }
    host_->notifier().start([this] {
      DatabaseState current = state();
      addresses_.set_epoch(current.is_leader ? host_->epoch().number() : 0);
      return current;
    });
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

  // The process that leads this shard, if this replica knows one. It may not be executing yet.
  std::optional<ShardLeader> leader() const {
    mako_raft_cluster_leader found;
    if (!host_ || !mako_raft_get_leader(&found)) return std::nullopt;
    return ShardLeader{found.name, found.host, found.port};
  }

  // Tells the replicas of all shards where clients reach this one, in at most 400 bytes without
  // spaces. It can be called before the start. The empty address withdraws it.
  void publish_address(const std::string& address) { addresses_.set_own(address); }
  // The address that a result of leader() has published, if it is connected to this replica.
  std::optional<std::string> address_of(const ShardLeader& process) const {
    return addresses_.of_own_shard(process.name).leader;
  }

  // It does not wait, and any thread may call it.
  DatabaseState state() const {
    DatabaseState current;
    current.has_shut_down = has_shut_down();
    current.is_executing = is_executing();
    if (const std::optional<ShardLeader> found = leader()) current.leader = found->name;
    current.is_leader = current.leader == addresses_.process();
    current.addresses = addresses_.of_all_shards(current.leader);
    current.failure = host().failure();
    return current;
  }

  // Calls `callback` with the state, and again after it has changed, until has_shut_down is set.
  // A state that lasts only a moment may be skipped. The rules of on_outcome apply.
  void watch_state(const StateCallback& callback) const {
    check_callback(static_cast<bool>(callback));
    if (!host().notifier().watch(callback)) callback(state());
  }

  // For the last transaction that this thread has committed.
  static Receipt last_receipt() { return this_worker().receipt; }
  // It does not wait, and any thread may call it.
  Outcome outcome(Receipt receipt) const { return host().outcomes().of(receipt); }
  // Returns kPending only at the deadline. Any thread may call it, but not inside a transaction.
  // A worker that has to wait first does what Worker::flush does.
  Outcome wait_for_outcome(Receipt receipt, Deadline deadline = kNoDeadline) const {
    if (this_worker().is_inside) throw std::runtime_error("a transaction cannot await an outcome");
    if (this_worker().slot != nullptr && deadline > std::chrono::steady_clock::now()) {
      flush_for(receipt);
    }
    return host().outcomes().wait_for(receipt, deadline);
  }

  // Calls `callback` once with the final outcome, at the latest during shut_down. Any thread may
  // call it, but not inside a transaction.
  //
  // Callbacks run one at a time on a thread of the database, with no lock held. They must not throw
  // or call shut_down. Once that thread is ending, a new callback runs at once on the caller's.
  void on_outcome(Receipt receipt, OutcomeCallback callback) const {
    check_callback(static_cast<bool>(callback));
    host().notifier().add(receipt, std::move(callback));
  }

  // Returns after request_exit, a signal, or a failure of this replica. Call shut_down next.
  static void wait_for_exit() { detail::ExitRequest::wait(); }
  static void request_exit() { detail::ExitRequest::post(); }

  // A leader commits everything that it has executed, and another replica continues. Call it while
  // the workers still run, and join them afterwards. Returns why the replica has failed, if it has.
  [[nodiscard]] std::optional<std::string> shut_down() {
    if (detail::Notifier::is_this_thread()) {
      throw std::runtime_error("a callback cannot call shut_down; use request_exit");
    }
    ::pre_shutdown_step();
    if (host_) host_->outcomes().note_durable(watermark());
    const bool is_clean = ::shutdown_paxos() == 0;
    BenchmarkConfig::getInstance().setRunning(false);
    host().outcomes().end_leadership(0, Outcome::kUnknown);
    host().gate().end();
    host().views().end_all("the replica has shut down");
    host().stop_serving_shards();
    for (std::thread& timer : std::exchange(timers_, {})) timer.join();
    host().notifier().stop();
    if (std::optional<std::string> failure = host().failure()) return failure;
    if (!is_clean) return detail::kReplicaFailed;
    return std::nullopt;
  }

  // The methods of abstract_db.

  using mbta_wrapper::open_index;
  abstract_ordered_index* open_index(const std::string& name, int shard) override {
    const uint32_t owner = shard < 0 ? this->shard() : static_cast<uint32_t>(shard);
    require_shard(owner);
    const int number = schema_.open(owner, name);
    mbta_ordered_index* const table = global_table_instances[owner * detail::kLastTable + number];
    table->set_table_name(name);
    return table;
  }

  // Replay needs every table.
  void close_index(abstract_ordered_index*) override {}

  void thread_init(bool is_loader, int = 0) override {
    if (is_loader) throw std::runtime_error("insert the initial rows with ordinary transactions");
    if (this_worker().slot != nullptr) throw std::runtime_error("this thread is a worker already");
    host();
    for (WorkerSlot& slot : slots_) {
      if (slot.is_taken.exchange(true)) continue;
      slot.executor.attach();
      this_worker().slot = &slot;
      detail::this_caller = slot.caller ? &*slot.caller : nullptr;
      return;
    }
    throw std::runtime_error("there are more workers than the shard has partitions");
  }

  void thread_end() override {
    if (this_worker().is_inside) abort_txn_local(nullptr);
    WorkerSlot* const slot = std::exchange(this_worker().slot, nullptr);
    if (slot == nullptr) return;
    detail::this_caller = nullptr;
    std::unique_lock<std::mutex> lock(slot->partition);
    detail::submit_batch(pending_batch, slot->id);
    slot->partition.set_batch(nullptr);
    detail::Executor::detach();
    slot->is_taken = false;
    lock.unlock();
    slot->partition.flush_if_due();
  }

  void* new_txn(uint64_t flags, str_arena& arena, void* buffer,
                TxnProfileHint hint = HINT_DEFAULT) override {
    // Helpers and loaders are not workers.
    if (this_worker().slot != nullptr) {
      while (!try_enter(kNoDeadline) && wait_until_executing()) continue;
    }
    detail::Executor::current().reset();
    void* const transaction = mbta_wrapper::new_txn(flags, arena, buffer, hint);
    detail::Rcu::fence();
    if (detail::this_caller != nullptr) detail::this_caller->begin();
    return transaction;
  }

  bool commit_txn(void* transaction) override {
    WorkerState& worker = this_worker();
    if (worker.slot == nullptr) return mbta_wrapper::commit_txn(transaction);
    if (!worker.is_inside) throw abstract_abort_exception();
    mbta_wrapper::commit_txn(transaction);
    if (detail::this_caller != nullptr) detail::this_caller->install();
    // One that only reads may have got none. Its reads are certain once a later entry is committed.
    const uint64_t own = uint64_t{TThread::txn->tid_unique_} * detail::kTimestampStep;
    worker.receipt = {host_->outcomes().leadership(), own != 0 ? own : detail::take_timestamp()};
    worker.slot->partition.note_receipt(worker.receipt.timestamp);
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
  explicit Database(const DatabaseOptions& options,
                    const std::optional<detail::ReplicaFiles>& replica = std::nullopt)
      : options_(checked(options)),
        schema_(set_up_process(options, replica)),
        addresses_(replica ? replica->process : BenchmarkConfig::getInstance().getPaxosProcName()) {
    for (uint32_t id = 0; id <= shards() * detail::kLastTable; ++id) {
      // Mako does not use the id 0.
      if (id == 0 || (id - 1) / detail::kLastTable == shard()) {
        install_table<detail::LocalTable>(std::to_string(id), static_cast<int>(id));
      } else {
        install_table<detail::RemoteTable>(std::to_string(id), static_cast<int>(id));
      }
    }
    check_edits();
  }

  // Replaces the table with this id. Call it before the start.
  template <class Kind>
  Kind& install_table(const std::string& name, int id) {
    auto table = std::make_unique<Kind>(name, id, this);
    Kind& installed = *table;
    tables_.push_back(std::move(table));
    if (global_table_instances.size() <= static_cast<size_t>(id)) {
      global_table_instances.resize(id + 1);
    }
    global_table_instances[id] = &installed;
    return installed;
  }

  virtual std::unique_ptr<detail::Host> create_host(detail::Schema& schema,
                                                    const detail::HostSettings& settings) {
    return std::make_unique<detail::Host>(*this, schema, settings);
  }

  detail::Host& host() const {
    if (!host_) throw std::runtime_error("the database has not been started");
    return *host_;
  }

 private:
  friend class View;
  friend class Worker;

  // What a worker needs. Another thread can take it over when that worker has ended.
  struct WorkerSlot {
    WorkerSlot(detail::Host& host, detail::Schema& schema, uint32_t number)
        : id(number),
          partition(host.partitions()[number]),
          executor(static_cast<int>(number), number, &partition.retired_versions()) {
      if (shards() > 1) caller.emplace(host.epoch(), schema, number);
    }

    const uint32_t id;
    detail::Partition& partition;
    detail::Executor executor;
    std::optional<detail::Caller> caller;
    std::atomic<bool> is_taken{false};
  };

  struct WorkerState {
    WorkerSlot* slot = nullptr;
    // It holds the partition's lock, for a transaction that the gate has admitted.
    bool is_inside = false;
    Receipt receipt;
  };

  // Only dbtest runs in memory by default, because Mako's scripts expect an empty database.
  static std::shared_ptr<Database> open_for_application(
      const DatabaseOptions& options, const std::optional<detail::ReplicaFiles>& replica) {
    std::shared_ptr<Database> database(new Database(options, replica));
    if (mako_raft_require_storage_choice() != MAKO_RAFT_OK) {
      throw std::runtime_error(mako_raft_last_error());
    }
    return database;
  }

  static WorkerState& this_worker() {
    static thread_local WorkerState state;
    return state;
  }

  static void require_shard(uint32_t shard) {
    if (shard >= shards()) throw std::runtime_error("there is no shard " + std::to_string(shard));
  }

  static const DatabaseOptions& checked(const DatabaseOptions& options) {
    if (options.flush_interval.count() <= 0 || options.max_pending_bytes == 0) {
      throw std::runtime_error("flush_interval and max_pending_bytes must be positive");
    }
    return options;
  }

  static void check_callback(bool is_set) {
    if (!is_set) throw std::runtime_error("the callback is empty");
    // Each attempt would add it again.
    if (this_worker().is_inside) throw std::runtime_error("a transaction cannot add a callback");
  }

  // Returns the number of this shard.
  static uint32_t set_up_process(const DatabaseOptions& options,
                                 const std::optional<detail::ReplicaFiles>& replica) {
    detail::ExitRequest::listen(options.handles_signals);
    BenchmarkConfig::getInstance().setIsReplicated(1);
    if (replica) {
      detail::set_up_library(BenchmarkConfig::getInstance(), *replica);
    } else {
      detail::set_up_library(BenchmarkConfig::getInstance());
    }
    detail::set_up_mako(BenchmarkConfig::getInstance());
    return shard();
  }

  void check_edits() {
    if (const std::string missing = detail::find_edits(*this).missing(); !missing.empty()) {
      throw std::runtime_error(detail::describe_missing_edits(missing));
    }
#ifndef FAIL_NEW_VERSION
    // Mako would otherwise read the low digit of a wide timestamp as an earlier epoch.
    throw std::runtime_error("wide timestamps need FAIL_NEW_VERSION turned on");
#endif
  }

  // Only for workers, because a submission can wait for a full queue.
  void flush_for(Receipt receipt) const {
    if (outcome(receipt) == Outcome::kPending) host().flush_early(receipt.timestamp);
  }

  // Returns false if this replica does not execute. Throws DeadlineExceeded.
  bool try_enter(Deadline deadline) {
    WorkerState& worker = this_worker();
    if (worker.is_inside) return true;
    if (worker.slot == nullptr) throw std::runtime_error("this thread is not a worker");
    // Without the lock, so that the timer can let the watermark pass this partition.
    if (!host_->gate().wait_for_room(deadline)) {
      throw DeadlineExceeded("earlier transactions have not become durable by the deadline");
    }
    worker.slot->partition.lock();
    // A stop closes the gate and then takes each lock, so it waits for every admitted transaction.
    worker.is_inside = host_->gate().admits();
    if (!worker.is_inside) worker.slot->partition.unlock();
    return worker.is_inside;
  }

  static void leave() {
    WorkerState& worker = this_worker();
    if (!std::exchange(worker.is_inside, false)) return;
    if (detail::this_caller != nullptr) detail::this_caller->abort();
    detail::Partition& partition = worker.slot->partition;
    partition.set_batch(pending_batch);
    partition.unlock();
    partition.flush_if_due();
  }

  const DatabaseOptions options_;
  detail::Schema schema_;
  detail::Addresses addresses_;
  std::vector<std::unique_ptr<mbta_ordered_index>> tables_;
  std::unique_ptr<detail::Host> host_;
  std::deque<WorkerSlot> slots_;
  std::vector<std::thread> timers_;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_H
