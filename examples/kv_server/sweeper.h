// Removes the overdue keys that no client asks for.
#pragma once

#include <cinttypes>
#include <cstdio>

#include "event_loop.h"
#include "store.h"

namespace kv {

// One cursor walks through all keys. While more than a tenth of them are overdue, the sweeper does
// not pause, and doubles the number of ranges that it samples, to keep up with the writers.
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
    std::vector<Transaction> batch(scans);
    uint64_t cursor = cursor_;
    for (Transaction& scan : batch) {
      scan.requests.push_back({"sweep", std::to_string(cursor)});
      cursor = hash_bytes(std::to_string(++samples_));
    }
    store_.execute(batch, [this](const Outcome& outcome) { swept(outcome.replies); });
  }

  void swept(const std::vector<std::string>& replies) {
    size_t total = 0;
    for (size_t i = 0; i < replies.size(); ++i) {
      // After an error, the walk moves past the keys that have caused it.
      uint64_t cursor = cursor_ + (uint64_t{1} << 48);
      size_t removed = 0;
      std::sscanf(replies[i].c_str(), "+%" SCNu64 " %zu", &cursor, &removed);
      if (i == 0) cursor_ = cursor;
      total += removed;
    }
    if (total * 10 <= replies.size() * Keyspace::kMaxScanKeys) return timer_.start(kPause);
    sweep(std::min(2 * replies.size(), kMaxScans));
  }

  Store& store_;
  const Topology& topology_;
  Event timer_;
  uint64_t cursor_ = 0;
  uint64_t samples_ = 0;
};

}  // namespace kv
