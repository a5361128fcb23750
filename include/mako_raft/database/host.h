// The library's callbacks for Mako: replay, undo, snapshots, digests, and when workers may execute.
#ifndef MAKO_RAFT_DATABASE_HOST_H
#define MAKO_RAFT_DATABASE_HOST_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <deque>
#include <mako.hh>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string_view>
#include <thread>

#include "../failover.h"
#include "../streamed_snapshots.h"
#include "batch.h"
#include "gate.h"
#include "load.h"
#include "outcomes.h"
#include "partition.h"
#include "process.h"
#include "shards/server.h"
#include "snapshot.h"
#include "tables.h"

namespace mako_raft::detail {

constexpr const char* kReplicaFailed = "the replica failed; see the messages above";
constexpr const char* kTimestampsUsedUp =
    "Mako's timestamps are used up; without wide timestamps (docs/mako.md) they last for 420 "
    "million transactions";

// The log after which timestamps may exceed kNarrowLimit. The header of version 0.3.0 takes it for
// a truncated batch and stops its replica, instead of replaying the later logs wrongly.
constexpr std::string_view kWideMarker = "wide timestamps";

// Its thread submits the initial rows of dbtest, whose logs have no timestamp.
inline thread_local bool is_loader_thread = false;

// A machine has a core for each of Mako's workers, and those are idle on a follower.
inline uint32_t snapshot_threads() {
  return std::min(mako_raft_partitions(), std::thread::hardware_concurrency());
}

class Host : public FailoverHost {
 public:
  // `has_new_edits`: Mako can undo, and has wide timestamps.
  Host(abstract_db& database, bool has_new_edits)
      : has_new_edits_(has_new_edits), tables_(database, snapshot_threads()) {
    for (uint32_t id = 0; id < mako_raft_partitions(); ++id) partitions_.emplace_back(id, epoch_);
    set_wide(false);
    if (epoch_.cluster()) server_.emplace(database, gate_, epoch_);
  }

  Gate& gate() { return gate_; }
  Epoch& epoch() { return epoch_; }
  Outcomes& outcomes() { return outcomes_; }
  std::deque<Partition>& partitions() { return partitions_; }

  // Call it after the library's shutdown.
  void stop_serving_shards() {
    if (server_) server_->stop();
  }

  // Why the process must exit, or null.
  const char* failure() const { return failure_; }
  void fail(const char* reason) {
    failure_ = reason;
    ExitRequest::post();
  }

  // Called regularly while the gate is open, on one thread for each partition. A full queue blocks
  // a flush until the other partitions have advanced, so one thread cannot serve all.
  void tick(uint32_t id) {
    Partition& partition = partitions_[id];
    const std::unique_lock<std::mutex> lock(partition, std::try_to_lock);
    if (!lock) return partition.request_flush();
    if (!gate_.is_open()) return;
    partition.flush();
    if (id == 0 && !gate_.has_timestamps()) pass_limit();
  }

  uint64_t timestamp(uint32_t partition, const char* data, size_t size) override {
    const std::string_view log(data, size);
    // The initial rows depend on nothing, and must not wait for the partitions that are still idle.
    if (is_loader_thread || !is_batch(log) || log == kWideMarker) return 0;
    const uint64_t newest = widen(last_timestamp_bits(log), latest_timestamp());
    partitions_.at(partition).note_batch(log, newest, has_new_edits_);
    return newest;
  }

  void apply(const CommittedLog& committed) override {
    if (committed.is_own) return note_watermark(committed);
    outcomes_.end_leadership(0, Outcome::kUnknown);
    const std::string_view log(committed.data, committed.size);
    if (log.size() == mako::ADVANCER_MARKER_NUM) is_populated_ = true;
    if (log == kWideMarker) return set_wide(true);
    if (!is_batch(log)) return;
    const uint64_t newest =
        committed.timestamp != 0 ? committed.timestamp : last_timestamp_bits(log);
    if (committed.timestamp == 0) note_stored(newest);
    Tables::attach_thread(kFirstApplyThread + committed.partition);
    for_each_write(log, newest, [&](int table, const RowView& row) {
      if (row.timestamp <= committed.cut) tables_.put_if_newer(table - id_offset_, row);
    });
  }

  void start_executing(uint64_t after, bool is_takeover) override {
    continue_after(std::max<uint64_t>(after, newest_stored_));
    epoch_.begin();
    if (is_takeover) {
      outcomes_.begin_leadership();
      for (Partition& partition : partitions_) partition.take_kept_batches();
      keep_rows_so_far();
    }
    start_workers();
  }

  void stop_executing() override {
    gate_.set_open(false);
    if (server_) server_->wait_until_idle();
    for (Partition& partition : partitions_) {
      const std::lock_guard<std::mutex> guard(partition);
      partition.flush();
    }
  }

  bool has_undo() const override { return has_new_edits_; }

  void undo(uint64_t cut) override {
    Tables::attach_thread(kUndoThread);
    const uint64_t kept = std::max(cut, undo_floor_.load());
    for (Partition& partition : partitions_) {
      for (const Partition::KeptBatch& batch : partition.take_kept_batches()) {
        if (batch.newest_timestamp <= kept) continue;
        for_each_write(batch.bytes, batch.newest_timestamp, [&](int table, const RowView& row) {
          if (row.timestamp > kept) tables_.rewind(table - id_offset_, row.key, kept);
        });
      }
    }
    // Only now, because an operator may adopt a database whose undo has failed.
    outcomes_.end_leadership(cut, Outcome::kDropped);
  }

  // The library has logged the reason.
  void replica_failed(const char*) override { fail(kReplicaFailed); }

  // A live scan is safe because replay keeps the newest write and stores deletions as rows.
  void save(SnapshotWriter& writer) {
    Tables::attach_thread(kSaveThread);
    save_tables(tables_, {is_populated_, is_wide_}, writer);
  }

  void load(SnapshotReader& reader) {
    outcomes_.end_leadership(0, Outcome::kUnknown);
    Tables::attach_thread(kFirstApplyThread);
    const ShardFlags flags = read_snapshot_header(reader);
    set_wide(flags.is_wide);
    note_stored(load_tables(tables_, flags, reader));
    is_populated_ = flags.is_populated;
  }

  uint64_t digest() {
    Tables::attach_thread(kFirstApplyThread);
    return hash_tables(tables_, {is_populated_, is_wide_});
  }

 protected:
  // In a cluster, the workers and the helpers wait until every shard has its initial rows.
  virtual void start_workers() {
    if (epoch_.cluster() && epoch_.number() == 0) return epoch_.cluster().finish_load();
    gate_.set_open(true);
  }

  // An early cut lies below the timestamps of the rows that no worker has written.
  void keep_rows_so_far() { undo_floor_ = latest_timestamp(); }

  // The database has all initial rows of dbtest.
  std::atomic<bool> is_populated_{false};

 private:
  void note_watermark(const CommittedLog& own) {
    if (own.cut == MAKO_RAFT_NO_CUT) outcomes_.note_durable(own.timestamp);
    // Row versions are freed below these.
    stable_timestamp.store(watermark(), std::memory_order_relaxed);
    sync_util::sync_logger::setSingleWatermark(static_cast<uint32_t>(watermark()));
  }

  void set_wide(bool is_wide) {
    // No replica of a cluster has ever had narrow timestamps.
    is_wide = is_wide || static_cast<bool>(epoch_.cluster());
    if (is_wide && !has_new_edits_) {
      throw std::runtime_error(
          "the shard has passed 420 million transactions, so this Mako needs the edits for wide "
          "timestamps in docs/mako.md");
    }
    is_wide_ = is_wide;
    const uint64_t limit = is_wide ? kWideLimit : kNarrowLimit;
    mako_raft_set_timestamp_limit(has_new_edits_ ? kWideLimit : kNarrowLimit, limit);
    gate_.set_limit(limit);
  }

  // The workers wait meanwhile, and the library tells the operator which member they wait for.
  void pass_limit() {
    if (!has_new_edits_ || is_wide_) return fail(kTimestampsUsedUp);
    if (mako_raft_timestamp_limit() <= kNarrowLimit) return;
    if (mako_raft_submit(kWideMarker.data(), kWideMarker.size(), 0, nullptr, nullptr) ==
        MAKO_RAFT_OK) {
      set_wide(true);
    }
  }

  // For the timestamps of the initial rows and of an adopted database, which the library never
  // sees. Only partition 0 calls it.
  void note_stored(uint64_t newest) { newest_stored_ = std::max(newest_stored_.load(), newest); }

  const bool has_new_edits_;
  const int id_offset_ = table_id_offset();
  Tables tables_;
  Gate gate_;
  Epoch epoch_;
  Outcomes outcomes_;
  std::deque<Partition> partitions_;
  std::atomic<bool> is_wide_{false};
  std::atomic<uint64_t> newest_stored_{0};
  std::atomic<uint64_t> undo_floor_{0};
  std::atomic<const char*> failure_{nullptr};
  std::optional<Server> server_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_HOST_H
