// Removes the overdue keys that no client asks for.
#pragma once

#include "event_loop.h"
#include "store.h"

namespace kv {

// One cursor walks through all keys. While more than a tenth of them are overdue, the sweeper does
// not pause, and doubles the number of ranges that it samples. It gets no more turns than one
// connection, so a busy store must also sweep by itself; see is_sweep_behind.
class Sweeper {
 public:
  Sweeper(EventLoop& loop, Store& store, const Topology& topology)
      : store_(store),
        topology_(topology),
        timer_(loop.base(), -1, 0, [this](short) { sweep(1); }) {
    timer_.start(kPause);
  }

 private:
  static constexpr std::chrono::milliseconds kPause{100};
  static constexpr size_t kMaxScans = 64;

  void sweep(size_t scans) {
    if (!topology_.is_leader) return timer_.start(kPause);
    std::vector<uint64_t> cursors{cursor_};
    while (cursors.size() < scans) cursors.push_back(hash_bytes(std::to_string(++samples_)));
    store_.sweep(cursors, [this](const std::vector<Swept>& ranges) { swept(ranges); });
  }

  void swept(const std::vector<Swept>& ranges) {
    if (!ranges.empty()) cursor_ = ranges[0].cursor;
    size_t total = 0;
    for (const Swept& range : ranges) total += range.removed;
    if (total * 10 <= ranges.size() * Keyspace::kMaxScanKeys) return timer_.start(kPause);
    sweep(std::min(2 * ranges.size(), kMaxScans));
  }

  Store& store_;
  const Topology& topology_;
  Event timer_;
  uint64_t cursor_ = 0;
  uint64_t samples_ = 0;
};

}  // namespace kv
