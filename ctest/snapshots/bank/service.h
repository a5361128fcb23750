// When clients got their answers, for the waits and the figures of the driver.
#ifndef BANK_SERVICE_H
#define BANK_SERVICE_H

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <utility>
#include <vector>

// Microseconds on a clock that all processes share.
inline uint64_t now_us() {
  return std::chrono::system_clock::now().time_since_epoch() / std::chrono::microseconds(1);
}

class Service {
 public:
  // The acknowledgements of transfers to other shards, in the last epoch that has had any.
  struct Period {
    uint64_t epoch = 0;
    uint64_t first_us = 0;
    uint64_t last_us = 0;
    uint64_t longest_gap_us = 0;
  };

  // `epoch` is 0 for a transfer within the shard.
  void acknowledged(uint64_t executed_us, uint64_t epoch) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const uint64_t now = now_us();
    if (latencies_us_.size() < kSamplesMax) latencies_us_.push_back(now - executed_us);
    if (epoch == 0) return;
    if (epoch > period_.epoch) period_ = {epoch, now, now, 0};
    period_.longest_gap_us = std::max(period_.longest_gap_us, now - period_.last_us);
    period_.last_us = now;
  }

  void forget_gaps() {
    const std::lock_guard<std::mutex> lock(mutex_);
    period_.longest_gap_us = 0;
  }

  Period period() const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return period_;
  }

  // From execution to acknowledgement, since the last call.
  uint64_t take_median_us() {
    const std::lock_guard<std::mutex> lock(mutex_);
    std::vector<uint64_t> samples = std::exchange(latencies_us_, {});
    std::sort(samples.begin(), samples.end());
    return samples.empty() ? 0 : samples[samples.size() / 2];
  }

 private:
  enum { kSamplesMax = 100000 };

  mutable std::mutex mutex_;
  Period period_;
  std::vector<uint64_t> latencies_us_;
};

#endif  // BANK_SERVICE_H
