// Removes deleted rows once no older write and no undo can reach them.
//
// Replay keeps the newest write, so a deleted row must stay until the library's replay floor has
// passed it. Digests of version 0.4.0 include deleted rows, so nothing is purged before the shard's
// first TableMarker.
#ifndef MAKO_RAFT_DATABASE_PURGER_H
#define MAKO_RAFT_DATABASE_PURGER_H

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "retired_versions.h"
#include "tables.h"

namespace mako_raft::detail {

// Each partition has a queue, which one thread purges. Any thread may call the other methods.
class Purger {
 public:
  enum class Progress {
    kIdle,
    // Rows wait for the floor.
    kWaiting,
    // Another step has work at once.
    kBusy,
  };

  Purger(Tables& tables, uint32_t partitions, std::function<uint64_t()> floor)
      : tables_(tables), floor_(std::move(floor)), queues_(partitions) {}

  // For each marker. The first has the tables searched for the rows that were deleted before it.
  void note_marker(uint64_t timestamp) {
    uint64_t never = kNever;
    if (purges_from_.compare_exchange_strong(never, timestamp)) needs_sweep_ = true;
  }

  // Call it after the row has been written.
  void note_deletion(uint32_t partition, int table, std::string_view key, uint64_t timestamp) {
    if (purges_from_ == kNever) return;
    Queue& queue = queues_[partition % queues_.size()];
    const std::lock_guard<std::mutex> guard(queue.mutex);
    queue.rows.push_back({table, std::string(key), timestamp});
  }

  // Keep the result while a snapshot is loaded, and note each of its deleted rows. The floor of the
  // old contents does not hold for those.
  [[nodiscard]] std::unique_lock<std::shared_mutex> begin_load(bool is_marked) {
    std::unique_lock<std::shared_mutex> lock(load_mutex_);
    purges_from_ = is_marked ? 0 : kNever;
    needs_sweep_ = false;
    unswept_ = {};
    for (Queue& queue : queues_) {
      const std::lock_guard<std::mutex> guard(queue.mutex);
      queue.rows.clear();
    }
    return lock;
  }

  // Works for about a millisecond at most. `retired` gets the versions of the purged rows.
  Progress step(uint32_t partition, RetiredVersions& retired) {
    const std::shared_lock<std::shared_mutex> lock(load_mutex_, std::try_to_lock);
    if (!lock) return Progress::kIdle;
    const uint64_t floor = floor_();
    // A save whose position precedes the marker must keep all deleted rows.
    if (floor < purges_from_) return Progress::kIdle;
    const bool is_sweeping = partition == 0 && needs_sweep_;
    if (is_sweeping) sweep();

    Queue& queue = queues_[partition];
    const std::vector<DeletedRow> due = take_due(queue, floor);
    const RcuScope reading;
    for (const DeletedRow& row : due) {
      // A writer that has locked it may still abort.
      if (!tables_.purge(row.table, row.key, floor, retired)) {
        note_deletion(partition, row.table, row.key, row.timestamp);
      }
    }
    if (is_sweeping || due.size() == kRowsAtOnce) return Progress::kBusy;
    const std::lock_guard<std::mutex> guard(queue.mutex);
    return queue.rows.empty() ? Progress::kIdle : Progress::kWaiting;
  }

 private:
  static constexpr uint64_t kNever = UINT64_MAX;
  static constexpr size_t kRowsAtOnce = 512;

  struct DeletedRow {
    int table;
    std::string key;
    uint64_t timestamp;
  };

  struct Queue {
    std::mutex mutex;
    std::deque<DeletedRow> rows;
  };

  static std::vector<DeletedRow> take_due(Queue& queue, uint64_t floor) {
    std::vector<DeletedRow> due;
    const std::lock_guard<std::mutex> guard(queue.mutex);
    for (; !queue.rows.empty() && due.size() < kRowsAtOnce; queue.rows.pop_front()) {
      if (queue.rows.front().timestamp > floor) break;
      due.push_back(std::move(queue.rows.front()));
    }
    return due;
  }

  // Queues the deleted rows among the next keys.
  void sweep() {
    const RcuScope reading;
    KeyList keys;
    const int table = unswept_.table;
    if (!tables_.take_keys(unswept_, kRowsAtOnce, keys)) unswept_ = {table + 1, {}, {}};
    for (size_t index = 0; index < keys.size(); ++index) {
      if (const std::optional<uint64_t> timestamp = tables_.find_deletion(table, keys[index])) {
        note_deletion(0, table, keys[index], *timestamp);
      }
    }
    needs_sweep_ = unswept_.table <= kLastTable;
  }

  Tables& tables_;
  const std::function<uint64_t()> floor_;
  std::vector<Queue> queues_;
  std::shared_mutex load_mutex_;
  // The timestamp of the first marker.
  std::atomic<uint64_t> purges_from_{kNever};
  std::atomic<bool> needs_sweep_{false};
  KeyRange unswept_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_PURGER_H
