// The host's settings, which the driver changes while it runs.
#ifndef SNAPSHOTS_KNOBS_H
#define SNAPSHOTS_KNOBS_H

#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <utility>

class Knobs {
 public:
  Knobs() = default;
  // For a host with other knobs than those below.
  explicit Knobs(std::map<std::string, int64_t> defaults) : values_(std::move(defaults)) {}

  int64_t operator[](const std::string& name) const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return values_.at(name);
  }

  void set(const std::string& name, int64_t value) {
    const std::lock_guard<std::mutex> lock(mutex_);
    values_.at(name) = value;
    changed_.notify_all();
  }

  void wait_until_zero(const std::string& name) {
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait(lock, [&] { return values_.at(name) == 0; });
  }

 private:
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::map<std::string, int64_t> values_{
      // Read at the start.
      {"parts", 1},      // Partitions with snapshot callbacks. The last one covers the rest.
      {"c_api", 0},      // Register the C callbacks, which see the bytes without any framing.
      {"pause", 0},      // Register the pause and resume callbacks.
      {"persisted", 0},  // Claim that the host's own files include this slot.
      {"eager", 0},      // Execute and submit on every partition right after setup2, as Mako does.
      {"undo", 0},       // Take those transactions back if their logs are refused.
      {"format", 0},     // Declare this format, which moves the shard to level 10.
      // Read at every use.
      {"rate", 0},           // Logs per second and partition, while this process leads.
      {"log_bytes", 16384},  // The size of a log.
      {"late_submit", 0},    // Submit the open batches after stepping down, as stock Mako does.
      {"ballast", 100000},   // Bytes added to each part of a snapshot, and checked by a load.
      {"apply_ms", 0},       // The duration of a follower's log callback.
      {"save_ms", 50},       // The duration of a save.
      {"load_ms", 100},      // The duration of a load.
      {"history", 0},        // Remember each table after every log, for `recall_slot`.
      {"recall_partition", 0},
      {"fail_saves", 0},  // This many saves throw.
      {"fail_loads", 0},  // Loads throw while this is set.
      {"hold_apply", 0},  // The log callbacks block while this is set.
      {"hold_save", 0},   // A save blocks while this is set.
      {"hold_load", 0},   // A load blocks while this is set.
      {"hold_pause", 0},  // The pause callback blocks while this is set.
  };
};

#endif  // SNAPSHOTS_KNOBS_H
