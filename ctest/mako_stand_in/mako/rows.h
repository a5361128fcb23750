// The stand-in's rows: a word with the lock, and a chain of versions.
#ifndef MAKO_RAFT_STAND_IN_ROWS_H
#define MAKO_RAFT_STAND_IN_ROWS_H

#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <new>
#include <string>

#include "settings.h"

// From the lowest bits up, a word has the id of the thread that has locked the row, the lock, the
// mark of an invalid row, and a count of its changes.
struct TransactionTid {
  static constexpr uint64_t kLocked = MAX_THREADS;
  static constexpr uint64_t kLockAndOwner = 2 * kLocked - 1;
  static constexpr uint64_t user_bit = 2 * kLocked;
  static constexpr uint64_t kOneChange = 4 * kLocked;

  static uint64_t own_lock() { return kLocked | TThread::id; }

  static bool is_locked(uint64_t word) { return (word & kLocked) != 0; }

  static bool is_locked_elsewhere(uint64_t word) {
    return is_locked(word) && (word & kLockAndOwner) != own_lock();
  }

  static bool check_version(uint64_t now, uint64_t earlier) {
    return !is_locked_elsewhere(now) && (now & ~kLockAndOwner) == earlier;
  }
};

// Its own buffer follows it in memory.
class versioned_str_struct {
 public:
  static int size_for(int length) {
    return static_cast<int>(sizeof(versioned_str_struct)) + (length + 15) / 16 * 16;
  }

  static versioned_str_struct* make(const std::string& stored, uint64_t word) {
    const auto length = static_cast<int>(stored.size());
    return make(stored.data(), length, size_for(length), word, std::malloc);
  }

  static versioned_str_struct* make(const char* stored, int length, int size, uint64_t word,
                                    void* (*allocate)(size_t)) {
    auto* const row = new (allocate(size)) versioned_str_struct;
    row->word_ = word;
    row->capacity_ = size - size_for(0);
    row->data_ = reinterpret_cast<char*>(row + 1);
    row->length_ = length;
    std::memcpy(row->data_, stored, length);
    return row;
  }

  char* data() { return live().data_; }
  int length() { return live().length_; }
  int capacity() { return live().capacity_; }
  uint64_t& version() { return live().word_; }
  void modifyData(char* data) { live().data_ = data; }
  void set_length(int length) { live().length_ = length; }

 private:
  static constexpr uint64_t kLive = 0x4c495645;

  // A poisoned word would only look like a conflict.
  versioned_str_struct& live() {
    if (mark_ != kLive) stand_in::fail("a row is used after it has been freed");
    return *this;
  }

  uint64_t mark_ = kLive;
  uint64_t word_ = 0;
  std::atomic<char*> data_{nullptr};
  std::atomic<int> length_{0};
  int capacity_ = 0;
};

struct MultiVersionValue {
  static inline void (*reclaim)(versioned_str_struct*, mako::Node*) = nullptr;
};

namespace stand_in {

inline uint64_t word_of(versioned_str_struct& row) {
  return __atomic_load_n(&row.version(), __ATOMIC_ACQUIRE);
}

// Needs the row's lock.
inline void set_word(versioned_str_struct& row, uint64_t word) {
  __atomic_store_n(&row.version(), word, __ATOMIC_RELEASE);
}

inline char* write_node(char* version, size_t size, const mako::Node& node) {
  return static_cast<char*>(std::memcpy(version + size - sizeof node, &node, sizeof node));
}

// Mako's own reclamation is only counted.
inline void reclaim_versions(versioned_str_struct& row, char* link) {
  if (MultiVersionValue::reclaim != nullptr && !lacks("reclaim")) {
    mako::Node unfilled{};
    MultiVersionValue::reclaim(
        &row, lacks("late_reclaim") ? &unfilled : reinterpret_cast<mako::Node*>(link));
    if (!lacks("else")) return;
  }
  ++TThread::lazy_reclaims;
}

// For a moment, the row has the new address and the old length.
inline void add_version(versioned_str_struct& row, const std::string& stored, mako::Node node) {
  auto* const bytes = static_cast<char*>(std::malloc(stored.size()));
  stored.copy(bytes, stored.size());
  node.data_size = static_cast<int16_t>(row.length());
  node.data = row.data();
  char* const link = write_node(bytes, stored.size(), node);
  row.modifyData(bytes);
  reclaim_versions(row, link);
  maybe_yield(/*rounds=*/4);
  row.set_length(static_cast<int>(stored.size()));
}

}  // namespace stand_in

#endif
