// Mako's transaction counter, and the timestamps that follow from it.
#ifndef MAKO_RAFT_DATABASE_TIMESTAMPS_H
#define MAKO_RAFT_DATABASE_TIMESTAMPS_H

#include <cstdint>
#include <mako.hh>
#include <type_traits>

namespace mako_raft::detail {

// A timestamp is Mako's transaction counter times this, plus Mako's own epoch, which stays 0.
constexpr uint32_t kTimestampStep = 10;

// The limits of a 32-bit timestamp and of a 48-bit counter. Both leave a margin for the
// transactions that are running when they are reached.
constexpr uint64_t kNarrowLimit = 4'200'000'000;
constexpr uint64_t kWideLimit = ((uint64_t{1} << 48U) - (uint64_t{1} << 24U)) * kTimestampStep;

using Counter = std::remove_reference_t<decltype(sync_util::sync_logger::local_replica_id)>;

inline uint64_t next_counter() {
  return __atomic_load_n(&sync_util::sync_logger::local_replica_id, __ATOMIC_ACQUIRE);
}

// Every transaction that has not begun its commit gets a higher one.
inline uint64_t latest_timestamp() { return (next_counter() - 1) * kTimestampStep; }

inline uint64_t take_timestamp() {
  const uint64_t counter = __sync_fetch_and_add(&sync_util::sync_logger::local_replica_id, 1);
  return counter * kTimestampStep;
}

// Every timestamp that is taken afterwards is above this one.
inline void continue_after(uint64_t timestamp) {
  const uint64_t next = timestamp / kTimestampStep + 1;
  for (uint64_t seen = next_counter(); seen < next; seen = next_counter()) {
    __sync_bool_compare_and_swap(&sync_util::sync_logger::local_replica_id,
                                 static_cast<Counter>(seen), static_cast<Counter>(next));
  }
}

// Mako's logs keep only the low 32 bits of a timestamp. `newer` is a whole one that is not older,
// and less than 429 million transactions away.
inline uint64_t widen(uint32_t low_bits, uint64_t newer) {
  return newer - static_cast<uint32_t>(newer - low_bits);
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_TIMESTAMPS_H
