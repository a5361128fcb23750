// Removes deleted rows once no older write and no undo can reach them.
//
// Replay keeps the newest write, so a deleted row must stay until the library's replay floor has
// passed it. Digests of version 0.4.0 include deleted rows, so nothing is purged before the shard's
// first TableMarker.
#ifndef MAKO_RAFT_DATABASE_PURGER_H
#define MAKO_RAFT_DATABASE_PURGER_H

#include <algorithm>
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
#include "views.h"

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

  Purger(Tables& tables, Views& views, uint32_t partitions, std::function<uint64_t()> floor)
      : tables_(tables), views_(views), floor_(std::move(floor)), queues_(partitions) {}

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
      queue.pinned.clear();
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
    // After the floor was read, because a view that opens later is not older than that.
    Pin pin = views_.pin();
    std::vector<DeletedRow> due;
    std::unique_lock<std::mutex> queue_lock(queue.mutex);
    take_due(queue.rows, floor, due);
    queue_lock.unlock();
    take_due(queue.pinned, pin.timestamp, due);
    const RcuScope reading;
    for (DeletedRow& row : due) {
      if (row.timestamp > pin.timestamp) {
        pin.added_bytes += tables_.with_row(row.table, row.key, &bytes_of);
        queue.pinned.push_back(std::move(row));
      } else if (!tables_.purge(row.table, row.key, std::min(floor, pin.timestamp), retired)) {
        // A writer that has locked it may still abort.
        note_deletion(partition, row.table, row.key, row.timestamp);
      }
    }
    views_.charge(pin, floor);
    if (is_sweeping || due.size() == kRowsAtOnce) return Progress::kBusy;
    queue_lock.lock();
    return queue.rows.empty() && queue.pinned.empty() ? Progress::kIdle : Progress::kWaiting;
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
    // Only views need these. They belong to the thread that purges.
    std::deque<DeletedRow> pinned;
  };

  static void take_due(std::deque<DeletedRow>& rows, uint64_t floor, std::vector<DeletedRow>& due) {
    for (; !rows.empty() && due.size() < kRowsAtOnce; rows.pop_front()) {
      if (rows.front().timestamp > floor) break;
      due.push_back(std::move(rows.front()));
    }
  }

  // An estimate for a deleted row, which keeps the buffer of its first value, and its entry here.
  static size_t bytes_of(const LockedRow& row) {
    constexpr size_t kOverheadBytes = 192;
    return kOverheadBytes + 2 * row.key.size() + (row.stored ? row.stored->capacity() : 0);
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
  Views& views_;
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
