// The logs of one partition. Every replica computes the same series, so it can compare each
// delivered log with the expected one, byte for byte.
#ifndef WAN_LOG_SERIES_H
#define WAN_LOG_SERIES_H

#include <atomic>
#include <cstdint>
#include <cstring>
#include <random>
#include <string>
#include <vector>

#include "tpcc_logs.h"

// The mean size of Mako's logs under TPC-C.
constexpr size_t kLogBytes = 286208;

enum class Shape : uint8_t { kRandom, kTpcc };

class LogSeries {
 public:
  LogSeries(Shape shape, uint32_t partition) {
    if (shape == Shape::kTpcc) {
      // Several bodies, so that a compressor finds no copy of a log within its window.
      TpccLogs generator(partition);
      for (int i = 0; i < 3; ++i) bodies_.push_back(generator.next(kLogBytes));
      return;
    }
    std::mt19937_64 random(partition);
    bodies_.emplace_back(kLogBytes, '\0');
    for (size_t at = 0; at < kLogBytes; at += sizeof(uint64_t)) put(&bodies_[0], at, random());
  }

  // Returns log `number`, valid until the next call. Generating it would take too much CPU time, so
  // it is a prepared body with the number stamped throughout, which exposes stale pieces too.
  const std::string& log(uint64_t number) {
    std::string& body = bodies_[number % bodies_.size()];
    for (size_t at = 0; at < kLogBytes; at += kStampDistance) put(&body, at, number);
    put(&body, kLogBytes - sizeof number, number);
    return body;
  }

 private:
  static constexpr size_t kStampDistance = 16384;

  static void put(std::string* body, size_t at, uint64_t word) {
    std::memcpy(&(*body)[at], &word, sizeof word);
  }

  std::vector<std::string> bodies_;
};

// Compares the logs of one partition with its series.
class Checker {
 public:
  Checker(Shape shape, uint32_t partition) : series_(shape, partition) {}

  bool is_next(const char* log, size_t length) {
    const std::string& expected = series_.log(position_);
    return length == expected.size() && std::memcmp(log, expected.data(), length) == 0;
  }

  uint64_t position() const { return position_; }
  void seek(uint64_t position) { position_ = position; }

 private:
  LogSeries series_;
  std::atomic<uint64_t> position_{0};
};

#endif  // WAN_LOG_SERIES_H
