// The library's callbacks for Mako: replay, undo, snapshots, digests, and when workers may execute.
#ifndef MAKO_RAFT_DATABASE_HOST_H
#define MAKO_RAFT_DATABASE_HOST_H

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "../failover.h"
#include "../streamed_snapshots.h"
#include "batch.h"
#include "gate.h"
#include "load.h"
#include "node_pool.h"
#include "notifier.h"
#include "outcomes.h"
#include "partition.h"
#include "process.h"
#include "purger.h"
#include "replay.h"
#include "schema.h"
#include "shards/server.h"
#include "snapshot.h"
#include "tables.h"
#include "views.h"

namespace mako_raft::detail {

constexpr const char* kReplicaFailed = "the replica failed; see the messages above";
constexpr const char* kTimestampsUsedUp = "Mako's timestamps are used up";

// The log after which timestamps may exceed kNarrowLimit. A replica of 0.7.0 that was built without
// the edits for them stops at it, instead of replaying the later logs wrongly.
constexpr std::string_view kWideMarker = "wide timestamps";

// The other logs are markers.
inline bool has_transactions(std::string_view log) {
  return is_batch(log) && log != kWideMarker && !TableMarker::is_one(log);
}

// Its thread submits the initial rows of dbtest, whose logs have no timestamp.
inline thread_local bool is_loader_thread = false;

// A machine has a core for each of Mako's workers, and those are idle on a follower.
inline uint32_t snapshot_threads() {
  return std::min(mako_raft_partitions(), std::thread::hardware_concurrency());
}

struct HostSettings {
  std::chrono::milliseconds flush_interval;
  size_t max_pending_bytes;
  size_t max_view_bytes;
};

class Host : public FailoverHost {
 public:
  Host(abstract_db& database, Schema& schema, const HostSettings& settings)
      : flush_interval_(settings.flush_interval),
        schema_(schema),
        tables_(database, snapshot_threads()),
        views_(settings.max_view_bytes),
        purger_(tables_, views_, mako_raft_partitions(), &replay_floor),
        gate_(settings.max_pending_bytes) {
    for (uint32_t id = 0; id < mako_raft_partitions(); ++id) {
      partitions_.emplace_back(id, epoch_, gate_);
    }
    partitions_[0].set_flush_hook([this] {
      if (gate_.is_open()) submit_table_marker();
    });
    set_wide(false);
    mako_raft_set_host_format(kHostFormat);
    if (epoch_.cluster()) server_.emplace(database, gate_, epoch_, schema, partitions_);
  }

  Gate& gate() { return gate_; }
  Epoch& epoch() { return epoch_; }
  Outcomes& outcomes() { return outcomes_; }
  Notifier& notifier() { return notifier_; }
  std::deque<Partition>& partitions() { return partitions_; }
  Tables& tables() { return tables_; }
  Views& views() { return views_; }

  // The database has every transaction up to this timestamp, and none of them is ever undone. It is
  // 0 while the database is missing, loading or diverged.
  uint64_t durable_timestamp() const {
    const uint64_t applied = mako_raft_wait_until_applied(0, 0);
    // A leader has its transactions before their logs return, which an outage can prevent.
    return applied != 0 && outcomes_.leadership() != 0 ? std::max(applied, watermark()) : applied;
  }

  // Call it after the library's shutdown.
  void stop_serving_shards() {
    if (server_) server_->stop();
  }

  // Why the process must exit. It is the first reason, which the others follow from.
  std::optional<std::string> failure() {
    const std::lock_guard<std::mutex> guard(failure_mutex_);
    return failure_;
  }

  void fail(const char* reason) {
    const std::lock_guard<std::mutex> guard(failure_mutex_);
    if (!failure_) failure_ = reason;
    notifier_.note_state();
    ExitRequest::post();
  }

  // Flushes a partition and frees its garbage, until the gate has ended. A full queue blocks a
  // flush until the other partitions have advanced, so each partition needs its own thread.
  void run_timer(uint32_t id) {
    constexpr std::chrono::milliseconds kIdleInterval(100);
    for (std::chrono::milliseconds pause = flush_interval_; gate_.sleep(pause);) {
      if (gate_.is_open()) flush(id);
      // The watermark can pass the first transactions of a log long before the log is delivered.
      if (id == 0) announce_outcomes();
      const Purger::Progress progress = collect_garbage(id);
      if (progress == Purger::Progress::kBusy) {
        pause = {};
      } else {
        const bool is_idle = progress == Purger::Progress::kIdle && !gate_.is_open();
        pause = is_idle ? kIdleInterval : flush_interval_;
      }
    }
  }

  // Returns after a flush interval even if there is more to do.
  Purger::Progress collect_garbage(uint32_t id) {
    Partition& partition = partitions_[id];
    const Clock::time_point end = Clock::now() + flush_interval_;
    Purger::Progress progress = Purger::Progress::kBusy;
    do {
      Rcu::advance();
      progress = purger_.step(id, partition.retired_versions());
    } while (progress == Purger::Progress::kBusy && Clock::now() < end);
    NodePool::donate();
    const uint64_t stable = std::max(watermark(), undo_floor_.load());
    Pin pin = views_.pin(stable);
    const bool keeps_more = partition.release(stable, pin);
    views_.charge(pin, stable);
    return keeps_more ? std::max(progress, Purger::Progress::kWaiting) : progress;
  }

  // Flushes all partitions for a worker that has nothing to do after the transaction `timestamp`.
  // One such flush is under way at a time, so under load the batches fill for a round trip.
  void flush_early(uint64_t timestamp) {
    const uint64_t durable = watermark();
    uint64_t previous = flushed_early_;
    if (timestamp <= durable || previous > durable) return;
    if (!flushed_early_.compare_exchange_strong(previous, timestamp)) return;
    for (Partition& partition : partitions_) partition.request_flush();
  }

  uint64_t timestamp(uint32_t partition, const char* data, size_t size) override {
    const std::string_view log(data, size);
    if (TableMarker::is_one(log)) return TableMarker::decode(log).timestamp;
    // The initial rows depend on nothing, and must not wait for the partitions that are still idle.
    if (is_loader_thread || !has_transactions(log)) return 0;
    const uint64_t newest = widen(last_timestamp_bits(log), latest_timestamp());
    partitions_.at(partition).note_batch(log, newest);
    return newest;
  }

  void apply(const CommittedLog& committed) override {
    views_.announce(std::min(committed.timestamp, committed.cut));
    committed.is_own ? note_watermark(committed) : give_up_leadership();
    // The initial rows of dbtest have no timestamp, and nothing else is logged in epoch 0.
    if (committed.timestamp != 0) epoch_.cluster().note_transactions();
    const std::string_view log(committed.data, committed.size);
    if (TableMarker::is_one(log)) {
      if (committed.timestamp <= committed.cut) record_tables(TableMarker::decode(log));
    } else if (log == kWideMarker) {
      set_wide(true);
    } else if (is_batch(log)) {
      apply_batch(committed);
    } else if (log.size() == mako::ADVANCER_MARKER_NUM) {
      is_populated_ = true;
    }
  }

  void start_executing(uint64_t after, bool is_takeover) override {
    continue_after(std::max<uint64_t>(after, newest_stored_));
    flushed_early_ = 0;
    epoch_.begin();
    schema_.forget_uncommitted();
    may_mark_ = schema_.recorded().has_value();
    if (is_takeover) {
      outcomes_.begin_leadership();
      for (Partition& partition : partitions_) partition.take_kept_batches();
      keep_rows_so_far();
    }
    start_workers();
    notifier_.note_state();
  }

  void stop_executing() override {
    gate_.set_open(false);
    notifier_.note_state();
    if (server_) server_->wait_until_idle();
    for (Partition& partition : partitions_) {
      const std::lock_guard<std::mutex> guard(partition);
      partition.flush();
    }
  }

  bool has_undo() const override { return true; }

  void undo(uint64_t cut) override {
    const uint64_t kept = std::max(cut, undo_floor_.load());
    for (Partition& partition : partitions_) partition.retired_versions().give_back_above(kept);
    for (Partition& partition : partitions_) {
      for (const Partition::KeptBatch& batch : partition.take_kept_batches()) {
        if (batch.newest_timestamp <= kept) continue;
        for_each_write(batch.bytes, batch.newest_timestamp, [&](int id, const RowView& row) {
          if (row.timestamp > kept) rewind(id - id_offset_, row.key, kept);
        });
      }
    }
    NodePool::donate();
    // The logs of the surviving transactions may be delivered later, but their chains go now.
    views_.announce(cut);
    keep_rows_so_far();
    // Only now, because an operator may adopt a database whose undo has failed.
    outcomes_.end_leadership(cut, Outcome::kDropped);
    notifier_.note_outcomes();
  }

  // The library has logged the reason. No undo follows.
  void replica_failed(const char*) override {
    outcomes_.end_leadership(0, Outcome::kUnknown);
    fail(kReplicaFailed);
  }

  // A live scan is safe because replay keeps the newest write, and no row that is deleted meanwhile
  // is purged.
  void save(SnapshotWriter& writer) {
    ShardFlags saved = flags();
    // A cluster file that was given to a single shard by mistake must leave no trace.
    if (saved.names) saved.is_wide = is_marked_wide_;
    save_tables(tables_, saved, writer);
  }

  template <class Reader>
  void load(Reader& reader) {
    give_up_leadership();
    views_.end_all("the replica has replaced its database with a snapshot");
    const ShardFlags loaded = read_snapshot_header(reader);
    stop_on_mismatch([&] { schema_.replace(loaded.names); });
    set_wide(loaded.is_wide);
    const auto keeps_purger_out = purger_.begin_load(loaded.names.has_value());
    note_stored(load_tables(tables_, loaded, reader, [this](int table, const RowView& row) {
      purger_.note_deletion(0, table, row.key, row.timestamp);
    }));
    is_populated_ = loaded.is_populated;
    // A snapshot of epoch 0 is wide, and has no names.
    if (loaded.names || !loaded.is_wide) epoch_.cluster().note_transactions();
  }

  uint64_t digest() { return hash_tables(tables_, flags()); }

  uint32_t digest_version() {
    if (schema_.recorded()) return kNamedDigestVersion;
    return epoch_.cluster() ? kClusterDigestVersion : kDigestVersion;
  }

 protected:
  // In a cluster, the workers and the helpers wait until every shard has its initial rows.
  virtual void start_workers() {
    if (epoch_.cluster() && epoch_.number() == 0) return epoch_.cluster().finish_load();
    // New tables are recorded before a transaction can use them.
    const std::lock_guard<std::mutex> guard(partitions_[0]);
    submit_table_marker();
    gate_.set_open(true);
  }

  // An early cut lies below the timestamps of the rows that no worker has written.
  void keep_rows_so_far() { undo_floor_ = latest_timestamp(); }

  // The database has all initial rows of dbtest.
  std::atomic<bool> is_populated_{false};

 private:
  using Clock = std::chrono::steady_clock;

  ShardFlags flags() { return {is_populated_, is_wide_, schema_.recorded()}; }

  void flush(uint32_t id) {
    if (id == 0) ask_for_host_format();
    Partition& partition = partitions_[id];
    if (id != 0 || gate_.has_timestamps()) return partition.request_flush();
    const std::unique_lock<std::mutex> lock(partition, std::try_to_lock);
    if (!lock || !gate_.is_open()) return;
    partition.flush();
    if (!gate_.has_timestamps()) pass_limit();
  }

  // The first marker waits until every member can read it.
  void ask_for_host_format() {
    constexpr std::chrono::milliseconds kQuestionInterval(100);
    if (may_mark_ || Clock::now() < next_format_question_) return;
    next_format_question_ = Clock::now() + kQuestionInterval;
    if (mako_raft_host_format() >= kHostFormat) may_mark_ = true;
  }

  // Needs the lock of partition 0, whose batch has been submitted. The marker has a timestamp, so
  // that a takeover which drops it also drops every later transaction, and needs no reload.
  void submit_table_marker() {
    if (!may_mark_ || !gate_.has_timestamps()) return;
    std::optional<TableNames> names = schema_.take_unrecorded();
    if (!names) return;
    const std::string log = TableMarker{take_timestamp(), std::move(*names)}.encode();
    // After a refusal the library stops the host, and the next start submits it again.
    mako_raft_submit(log.data(), log.size(), 0, nullptr, nullptr);
  }

  void record_tables(const TableMarker& marker) {
    stop_on_mismatch([&] { schema_.record(marker.names); });
    purger_.note_marker(marker.timestamp);
  }

  template <class Compare>
  void stop_on_mismatch(const Compare& compare) {
    try {
      compare();
    } catch (const TableMismatch& mismatch) {
      fail(mismatch.what());
      throw;
    }
  }

  void apply_batch(const CommittedLog& committed) {
    // The initial rows include no deletions.
    if (committed.is_own && committed.timestamp == 0) return;
    const std::string_view batch(committed.data, committed.size);
    const uint64_t newest =
        committed.timestamp != 0 ? committed.timestamp : last_timestamp_bits(batch);
    if (committed.timestamp == 0) note_stored(newest);
    std::optional<Replay> replay;
    if (!committed.is_own) replay.emplace(tables_, views_);
    std::vector<std::pair<int, RowView>> deletions;
    for_each_write(batch, newest, [&](int id, const RowView& row) {
      if (row.timestamp > committed.cut) return;
      require_own_table(id);
      if (replay) replay->add(id - id_offset_, row);
      if (row.value == kTombstone) deletions.emplace_back(id - id_offset_, row);
    });
    if (replay) replay->finish();
    for (const auto& [table, row] : deletions) {
      purger_.note_deletion(committed.partition, table, row.key, row.timestamp);
    }
  }

  void require_own_table(int id) {
    if (id - id_offset_ >= kFirstTable && id - id_offset_ <= kLastTable) return;
    constexpr const char* kCause =
        "the data belongs to a shard with another number; restart this replica with the "
        "raft.cluster that wrote the data, or with none if it was a single shard";
    fail(kCause);
    throw std::runtime_error(kCause);
  }

  void rewind(int table, std::string_view key, uint64_t cut) {
    tables_.rewind(table, key, cut);
    // The purger may have skipped the row while a dropped transaction had revived it.
    if (const std::optional<uint64_t> deleted_at = tables_.find_deletion(table, key)) {
      purger_.note_deletion(0, table, key, *deleted_at);
    }
  }

  // Another leader's log or a snapshot has come, so no undo will.
  void give_up_leadership() {
    if (outcomes_.leadership() == 0) return;
    keep_rows_so_far();
    outcomes_.end_leadership(0, Outcome::kUnknown);
    notifier_.note_outcomes();
  }

  void announce_outcomes() {
    outcomes_.wake_waiters();
    notifier_.note_outcomes();
  }

  void note_watermark(const CommittedLog& own) {
    if (own.cut == MAKO_RAFT_NO_CUT) outcomes_.note_durable(own.timestamp);
    announce_outcomes();
    // Mako's own code reads this copy.
    sync_util::sync_logger::setSingleWatermark(static_cast<uint32_t>(watermark()));
  }

  void set_wide(bool is_marked) {
    is_marked_wide_ = is_marked;
    // No replica of a cluster has ever had narrow timestamps.
    const bool is_wide = is_marked || static_cast<bool>(epoch_.cluster());
    is_wide_ = is_wide;
    const uint64_t limit = is_wide ? kWideLimit : kNarrowLimit;
    mako_raft_set_timestamp_limit(kWideLimit, limit);
    gate_.set_limit(limit);
  }

  // The workers wait meanwhile, and the library tells the operator which member they wait for.
  void pass_limit() {
    if (is_wide_) return fail(kTimestampsUsedUp);
    if (mako_raft_timestamp_limit() <= kNarrowLimit) return;
    if (mako_raft_submit(kWideMarker.data(), kWideMarker.size(), 0, nullptr, nullptr) ==
        MAKO_RAFT_OK) {
      set_wide(true);
    }
  }

  // For the timestamps of the initial rows and of an adopted database, which the library never
  // sees. Only partition 0 calls it.
  void note_stored(uint64_t newest) {
    newest_stored_ = std::max(newest_stored_.load(), newest);
    views_.announce(newest);
  }

  const std::chrono::milliseconds flush_interval_;
  const int id_offset_ = table_id_offset();
  Schema& schema_;
  Tables tables_;
  Views views_;
  Purger purger_;
  Gate gate_;
  Epoch epoch_;
  Outcomes outcomes_;
  std::deque<Partition> partitions_;
  std::atomic<bool> is_wide_{false};
  // By a log or a snapshot, and not only because of the cluster file.
  std::atomic<bool> is_marked_wide_{false};
  std::atomic<uint64_t> newest_stored_{0};
  std::atomic<uint64_t> undo_floor_{0};
  // The transaction for which the last early flush was made.
  std::atomic<uint64_t> flushed_early_{0};
  std::atomic<bool> may_mark_{false};
  // Only the timer of partition 0 uses it.
  Clock::time_point next_format_question_;
  std::mutex failure_mutex_;
  std::optional<std::string> failure_;
  std::optional<Server> server_;
  Notifier notifier_{outcomes_};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_HOST_H
