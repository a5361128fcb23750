// The views that are open, and what they keep from being freed or overwritten.
//
// Each log announces its timestamp before it is applied, and a new view is not older than any
// announcement. Every row that is newer than a view has therefore been written while it was open,
// or by a worker whose transaction was not durable when it opened.
#ifndef MAKO_RAFT_DATABASE_VIEWS_H
#define MAKO_RAFT_DATABASE_VIEWS_H

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "old_rows.h"
#include "retired_versions.h"

namespace mako_raft {

// A View could not be opened, or has ended. The text says why. A new one may succeed.
class ViewUnavailable : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

namespace detail {

// The right to read at one timestamp, until it is ended.
class Lease {
 public:
  Lease(uint64_t timestamp, const OldRows& rows) : timestamp_(timestamp), rows_(rows) {}

  uint64_t timestamp() const { return timestamp_; }
  bool has_ended() const { return end_reason_ != nullptr; }

  // Calls `read` with the OldRows. That must be short, because the lease cannot end meanwhile.
  template <class Read>
  auto use(const Read& read) {
    const std::lock_guard<std::mutex> guard(mutex_);
    if (has_ended())
      throw ViewUnavailable(std::string("the view has ended: ") + end_reason_.load());
    return read(rows_);
  }

  // Returns once no thread reads.
  void end(const char* reason) {
    end_reason_ = reason;
    const std::lock_guard<std::mutex> guard(mutex_);
  }

 private:
  const uint64_t timestamp_;
  const OldRows& rows_;
  std::mutex mutex_;
  std::atomic<const char*> end_reason_{nullptr};
};

// Any thread may call the methods. Locks are taken in the order lease, row, this.
class Views {
 public:
  // Passes the writes of one batch to the open views.
  class Recorder {
   public:
    explicit Recorder(Views& views) : views_(views) {}

    // See OldRows::note_write. It looks for new views each time, because one may have opened during
    // the batch, and another partition may have overwritten this row since.
    void note_write(const LockedRow& row, const RowView& write) {
      if (changes_ != views_.changes_) refresh();
      for (const std::shared_ptr<OldRows>& rows : open_) rows->note_write(row, write);
    }

    // Call it without the lock of any row.
    void finish() {
      if (!std::exchange(open_, {}).empty()) views_.enforce_limit();
    }

   private:
    void refresh() {
      open_.clear();
      const std::lock_guard<std::mutex> guard(views_.mutex_);
      changes_ = views_.changes_;
      for (const Entry& entry : views_.open_) open_.push_back(entry.rows);
    }

    Views& views_;
    uint64_t changes_ = 0;
    std::vector<std::shared_ptr<OldRows>> open_;
  };

  explicit Views(size_t max_bytes) : max_bytes_(max_bytes) {}

  // Call it before rows with timestamps up to this one are replayed, and after they are loaded.
  void announce(uint64_t timestamp) {
    const std::lock_guard<std::mutex> guard(mutex_);
    announced_ = std::max(announced_, timestamp);
  }

  // Returns null while Host::durable_timestamp, which `durable` returns, is 0. The lease can be
  // used once that has reached its timestamp.
  template <class Durable>
  std::shared_ptr<Lease> open(const Durable& durable) {
    const std::lock_guard<std::mutex> guard(mutex_);
    const uint64_t reached = durable();
    if (reached == 0) return nullptr;
    const uint64_t timestamp = std::max(reached, announced_);
    auto rows = std::make_shared<OldRows>(timestamp, freed_);
    auto lease = std::make_shared<Lease>(timestamp, *rows);
    open_.push_back({lease, std::move(rows)});
    ++changes_;
    return lease;
  }

  // It does nothing the second time.
  void end(Lease& lease, const char* reason) {
    lease.end(reason);
    Entry ended;
    const std::lock_guard<std::mutex> guard(mutex_);
    const auto found = std::find_if(open_.begin(), open_.end(),
                                    [&](const Entry& entry) { return &*entry.lease == &lease; });
    if (found == open_.end()) return;
    ended = std::move(*found);
    open_.erase(found);
    ++changes_;
  }

  // The contents of the database no longer count. Call it when the durable timestamp is 0.
  void end_all(const char* reason) {
    std::unique_lock<std::mutex> lock(mutex_);
    announced_ = 0;
    ++resets_;
    const std::vector<Entry> all = open_;
    lock.unlock();
    for (const Entry& entry : all) end(*entry.lease, reason);
  }

  // Counts the calls of end_all.
  uint64_t resets() const { return resets_; }

  // The caller may free the versions that were replaced up to `stable`, unless they are pinned.
  Pin pin(uint64_t stable = 0) {
    const std::lock_guard<std::mutex> guard(mutex_);
    freed_ = std::max(freed_, stable);
    Pin pin;
    for (const Entry& entry : open_)
      pin.timestamp = std::min(pin.timestamp, entry.lease->timestamp());
    return pin;
  }

  // Counts what `pin` has kept of the transactions up to `newest`.
  void charge(const Pin& pin, uint64_t newest) {
    if (pin.added_bytes == 0) return;
    std::unique_lock<std::mutex> lock(mutex_);
    for (Entry& entry : open_) {
      if (entry.lease->timestamp() < newest) entry.pinned_bytes += pin.added_bytes;
    }
    lock.unlock();
    enforce_limit();
  }

 private:
  struct Entry {
    std::shared_ptr<Lease> lease;
    std::shared_ptr<OldRows> rows;
    // Versions and deleted rows, which it shares with all older views.
    size_t pinned_bytes = 0;
  };

  void enforce_limit() {
    while (const std::shared_ptr<Lease> oldest = oldest_beyond_limit()) {
      end(*oldest,
          "the open views kept more old rows than DatabaseOptions::max_view_bytes allows, and this "
          "was the oldest; destroy views sooner, or raise that limit");
    }
  }

  std::shared_ptr<Lease> oldest_beyond_limit() {
    const std::lock_guard<std::mutex> guard(mutex_);
    if (open_.empty()) return nullptr;
    size_t bytes = open_.front().pinned_bytes;
    for (const Entry& entry : open_) bytes += entry.rows->image_bytes();
    return bytes > max_bytes_ ? open_.front().lease : nullptr;
  }

  const size_t max_bytes_;
  std::mutex mutex_;
  // The oldest comes first.
  std::vector<Entry> open_;
  uint64_t announced_ = 0;
  uint64_t freed_ = 0;
  std::atomic<uint64_t> resets_{0};
  // Counts the changes of `open_`. Replay reads it for each row.
  std::atomic<uint64_t> changes_{0};
};

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_VIEWS_H
