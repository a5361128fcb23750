// The logs of one partition. Every replica computes the same series, so it can compare each
// delivered log with the expected one, byte for byte.
#ifndef WAN_LOG_SERIES_H
#define WAN_LOG_SERIES_H

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <random>
#include <string>
#include <vector>

#include "tpcc_logs.h"

// The mean size of Mako's logs under TPC-C.
constexpr size_t kLogBytes = 286208;

// kSmall is kTpcc, cut into logs of 104 bytes. The benchmark counts all those pieces as one log.
enum class Shape : uint8_t { kRandom, kTpcc, kSmall };

inline size_t piece_bytes(Shape shape) { return shape == Shape::kSmall ? 104 : kLogBytes; }
static_assert(kLogBytes % 104 == 0, "all pieces have one size");

class LogSeries {
 public:
  LogSeries(Shape shape, uint32_t partition) : shape_(shape), seed_(std::mt19937_64(partition)()) {
    if (shape != Shape::kRandom) {
      // Several bodies, so that a compressor finds no copy of a log within its window.
      TpccLogs generator(partition);
      for (int i = 0; i < 3; ++i) bodies_.push_back(generator.next(kLogBytes));
      return;
    }
    bodies_.emplace_back(kLogBytes, '\0');
    for (size_t at = 0; at < kLogBytes; at += kWord) put(&bodies_[0], at, filler(at));
  }

  // Returns log `number`, valid until the next call. Generating it would take too much CPU time, so
  // it is a prepared body with the number stamped throughout, which exposes stale pieces too.
  const std::string& log(uint64_t number) {
    std::string& body = bodies_[number % bodies_.size()];
    for (size_t at = 0; at < kLogBytes; at += kStampDistance) put(&body, at, number);
    put(&body, kLastStamp, number);
    return body;
  }

  // Compares every byte. Computing the filler is cheaper than reading a second copy from memory.
  bool matches(uint64_t number, const char* bytes) {
    if (shape_ == Shape::kTpcc) return std::memcmp(bytes, log(number).data(), kLogBytes) == 0;
    for (size_t at = 0; at < kLogBytes; at += kStampDistance) {
      const size_t next_stamp = std::min(at + kStampDistance, size_t{kLastStamp});
      if (get(bytes, at) != number || !is_filler(bytes, at + kWord, next_stamp)) return false;
    }
    return get(bytes, kLastStamp) == number;
  }

  // Compares only the stamps, and one word of the partition's body.
  bool resembles(uint64_t number, const char* bytes) const {
    for (size_t at = 0; at < kLogBytes; at += kStampDistance) {
      if (get(bytes, at) != number) return false;
    }
    const std::string& body = bodies_[number % bodies_.size()];
    return get(bytes, kLastStamp) == number && get(bytes, kWord) == get(body.data(), kWord);
  }

 private:
  static constexpr size_t kWord = sizeof(uint64_t);
  static constexpr size_t kStampDistance = 16384;
  static constexpr size_t kLastStamp = kLogBytes - kWord;
  // An odd step, so that no word repeats and neither LZ4 nor zstd finds a match.
  static constexpr uint64_t kStep = 0x9e3779b97f4a7c15;

  uint64_t filler(size_t at) const { return seed_ + at / kWord * kStep; }

  bool is_filler(const char* bytes, size_t at, size_t end) const {
    using Pair = uint64_t __attribute__((vector_size(2 * kWord)));
    Pair expected = {filler(at), filler(at + kWord)}, difference = {0, 0};
#pragma GCC unroll 4
    for (; at + sizeof(Pair) <= end; at += sizeof(Pair)) {
      Pair actual;
      std::memcpy(&actual, bytes + at, sizeof actual);
      difference |= actual ^ expected;
      expected += 2 * kStep;
    }
    return (difference[0] | difference[1]) == 0 && (at == end || get(bytes, at) == filler(at));
  }

  static uint64_t get(const char* bytes, size_t at) {
    uint64_t word = 0;
    std::memcpy(&word, bytes + at, sizeof word);
    return word;
  }

  static void put(std::string* body, size_t at, uint64_t word) {
    std::memcpy(&(*body)[at], &word, sizeof word);
  }

  Shape shape_;
  uint64_t seed_;
  std::vector<std::string> bodies_;
};

// Compares the logs of one partition with its series.
class Checker {
 public:
  // Of large logs, one in `stride` is compared in full, and the others by their stamps.
  Checker(Shape shape, uint32_t partition, uint64_t stride = 1)
      : series_(shape, partition),
        piece_bytes_(piece_bytes(shape)),
        stride_(stride),
        phase_(partition % stride) {}

  bool is_next(const char* log, size_t length) {
    if (length != piece_bytes_) return false;
    if (length == kLogBytes) {
      return position_ % stride_ == phase_ ? series_.matches(position_, log)
                                           : series_.resembles(position_, log);
    }
    const size_t offset = position_ * length % kLogBytes;
    if (offset == 0 || body_ == nullptr) body_ = series_.log(whole_logs()).data();
    return std::memcmp(log, body_ + offset, length) == 0;
  }

  // Counts pieces.
  uint64_t position() const { return position_; }
  void seek(uint64_t position) {
    if (position != position_ + 1) body_ = nullptr;
    position_.store(position, std::memory_order_release);
  }

  uint64_t whole_logs() const { return position_ * piece_bytes_ / kLogBytes; }
  bool is_at_last_piece() const { return (position_ + 1) * piece_bytes_ % kLogBytes == 0; }

 private:
  LogSeries series_;
  const size_t piece_bytes_;
  const uint64_t stride_, phase_;
  const char* body_ = nullptr;
  std::atomic<uint64_t> position_{0};
};

#endif  // WAN_LOG_SERIES_H
