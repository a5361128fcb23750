// The row versions that transactions have replaced, until no undo and no reader can need them.
#ifndef MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H
#define MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <mako.hh>
#include <mutex>
#include <vector>

#include "rcu.h"
#include "versions.h"

namespace mako_raft::detail {

// What the open views keep from being freed.
struct Pin {
  // That of the oldest view. It needs whatever was replaced or deleted above this.
  uint64_t timestamp = UINT64_MAX;
  // The memory that has been kept because of this object.
  size_t added_bytes = 0;
};

// Any thread may call the methods.
class RetiredVersions {
 public:
  // Takes the previous version of `row`, as settle_update returns it.
  void add_previous(StoredRow& row, mako::Node* link) {
    mako::Node newest;
    std::memcpy(&newest, static_cast<void*>(link), sizeof newest);
    add(settle_update(row, reinterpret_cast<char*>(link)),
        uint64_t{newest.timestamp} * kTimestampStep);
  }

  // `replaced_at` is the timestamp of the transaction that an undo would have to reach.
  void add(Version version, uint64_t replaced_at) {
    const std::lock_guard<std::mutex> guard(mutex_);
    entries_.push_back({version, replaced_at, Rcu::epoch()});
  }

  // Frees what transactions up to `stable` have replaced, unless a view has pinned it. Returns
  // whether any version remains.
  bool free_up_to(uint64_t stable, Pin& pin) {
    const uint64_t oldest_in_use = Rcu::oldest_in_use();
    std::vector<char*> due;
    std::unique_lock<std::mutex> lock(mutex_);
    for (; !entries_.empty(); entries_.pop_front()) {
      const Entry& oldest = entries_.front();
      if (oldest.replaced_at > stable || oldest.epoch >= oldest_in_use) break;
      if (oldest.replaced_at <= pin.timestamp) {
        due.push_back(oldest.version.bytes());
      } else {
        pinned_.push_back(oldest);
        pin.added_bytes += oldest.version.size() + sizeof(Entry);
      }
    }
    // The caller also flushes a partition, so a large view is released over several calls.
    for (const size_t limit = due.size() + kUnpinnedAtOnce;
         due.size() < limit && !pinned_.empty() && pinned_.front().replaced_at <= pin.timestamp;
         pinned_.pop_front()) {
      due.push_back(pinned_.front().version.bytes());
    }
    const bool has_more = !entries_.empty() || !pinned_.empty();
    lock.unlock();
    for (char* const bytes : due) std::free(bytes);
    return has_more;
  }

  // Leaves the versions that were replaced above `cut` to their rows, which an undo then rewinds.
  void give_back_above(uint64_t cut) {
    const auto is_above = [cut](const Entry& entry) { return entry.replaced_at > cut; };
    const std::lock_guard<std::mutex> guard(mutex_);
    entries_.erase(std::remove_if(entries_.begin(), entries_.end(), is_above), entries_.end());
  }

 private:
  static constexpr size_t kUnpinnedAtOnce = 8'192;

  struct Entry {
    Version version;
    uint64_t replaced_at;
    uint64_t epoch;
  };

  std::mutex mutex_;
  std::deque<Entry> entries_;
  // Only views need these.
  std::deque<Entry> pinned_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H
