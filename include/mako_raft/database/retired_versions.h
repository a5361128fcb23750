// The row versions that transactions have replaced, until no undo and no reader can need them.
#ifndef MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H
#define MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H

#include <algorithm>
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

// Any thread may call the methods.
class RetiredVersions {
 public:
  // Takes the previous version of `row`. Call it while the row still has that version's length.
  void add_previous(StoredRow& row, mako::Node* link) {
    mako::Node newest;
    std::memcpy(&newest, static_cast<void*>(link), sizeof newest);
    if (row.length() > INT16_MAX) {
      // The link cannot hold this size, so the update cannot be undone.
      newest.data_size = -1;
      std::memcpy(static_cast<void*>(link), &newest, sizeof newest);
    }
    if (newest.data != Version::own_buffer(row)) {
      add(newest.data, uint64_t{newest.timestamp} * kTimestampStep);
    }
  }

  // `replaced_at` is the timestamp of the transaction that an undo would have to reach.
  void add(char* bytes, uint64_t replaced_at) {
    const std::lock_guard<std::mutex> guard(mutex_);
    entries_.push_back({bytes, replaced_at, Rcu::epoch()});
  }

  // Frees what transactions up to `stable` have replaced. Returns whether any version remains.
  bool free_up_to(uint64_t stable) {
    const uint64_t oldest_in_use = Rcu::oldest_in_use();
    std::vector<char*> due;
    std::unique_lock<std::mutex> lock(mutex_);
    for (; !entries_.empty(); entries_.pop_front()) {
      const Entry& oldest = entries_.front();
      if (oldest.replaced_at > stable || oldest.epoch >= oldest_in_use) break;
      due.push_back(oldest.bytes);
    }
    const bool has_more = !entries_.empty();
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
  struct Entry {
    char* bytes;
    uint64_t replaced_at;
    uint64_t epoch;
  };

  std::mutex mutex_;
  std::deque<Entry> entries_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_RETIRED_VERSIONS_H
