// The stand-in's rows, their versions, and the map that holds them.
#ifndef MAKO_RAFT_STAND_IN_ROWS_H
#define MAKO_RAFT_STAND_IN_ROWS_H

#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <map>
#include <mutex>
#include <new>
#include <string>

#include "settings.h"

namespace lcdf {
using Str = std::string;
}

// Its own buffer follows it in memory.
class versioned_str_struct {
 public:
  static versioned_str_struct* create(const std::string& stored) {
    const size_t capacity = (stored.size() + 15) / 16 * 16;
    auto* const row =
        new (std::malloc(sizeof(versioned_str_struct) + capacity)) versioned_str_struct;
    row->capacity_ = static_cast<int>(capacity);
    row->data_ = reinterpret_cast<char*>(row + 1);
    row->length_ = static_cast<int>(stored.copy(row->data_, stored.size()));
    return row;
  }

  char* data() const { return data_; }
  int length() const { return length_; }
  int capacity() const { return capacity_; }
  uint64_t& version() { return version_; }
  void modifyData(char* data) { data_ = data; }
  void set_length(int length) { length_ = length; }
  std::string copy() const { return {data_, static_cast<size_t>(length_)}; }

 private:
  char* data_ = nullptr;
  int length_ = 0;
  int capacity_ = 0;
  uint64_t version_ = 0;
};

struct MultiVersionValue {
#ifndef STAND_IN_EDITS_OF_0_3_0
  static inline void (*reclaim)(versioned_str_struct*, mako::Node*) = nullptr;
#endif
};

namespace stand_in {

inline char* write_node(char* version, size_t size, const mako::Node& node) {
  return static_cast<char*>(std::memcpy(version + size - sizeof node, &node, sizeof node));
}

// Adds a version with the counter of this thread's transaction.
inline void add_version(versioned_str_struct& row, const std::string& stored) {
  auto* const bytes = static_cast<char*>(std::malloc(stored.size()));
  stored.copy(bytes, stored.size());
  const mako::Node node = {TThread::txn->tid_unique_, static_cast<int16_t>(row.length()),
                           row.data()};
  [[maybe_unused]] char* const link = write_node(bytes, stored.size(), node);
  row.modifyData(bytes);
#ifndef STAND_IN_EDITS_OF_0_3_0
  if (MultiVersionValue::reclaim != nullptr && !lacks("reclaim")) {
    MultiVersionValue::reclaim(&row, reinterpret_cast<mako::Node*>(link));
  }
#endif
  row.set_length(static_cast<int>(stored.size()));
}

struct Rows {
  std::mutex mutex;
  std::map<std::string, versioned_str_struct*> by_key;

  versioned_str_struct* find(const std::string& key) {
    const std::lock_guard<std::mutex> guard(mutex);
    const auto found = by_key.find(key);
    return found == by_key.end() ? nullptr : found->second;
  }

  template <class Scanner, class Thread>
  void scan(const std::string& from, bool, Scanner& scanner, Thread& thread) {
    struct Key {
      const std::string& text;
      lcdf::Str full_string() const { return text; }
    };
    const std::lock_guard<std::mutex> guard(mutex);
    auto row = by_key.lower_bound(from);
    while (row != by_key.end() && scanner.visit_value(Key{row->first}, row->second, thread)) ++row;
  }
};

struct RcuThread {
  void rcu_start() {}
  void rcu_stop() {}
};

class Tree {
 public:
  static inline RcuThread thread;
  static inline const struct { RcuThread* ti; } mythreadinfo = {&thread};
  static void thread_init() {}

  Rows& rows() { return table_; }

 protected:
  class unlocked_cursor_type {
   public:
    unlocked_cursor_type(Rows& rows, const lcdf::Str& key) : row_(rows.find(key)) {}
    bool find_unlocked(RcuThread&) const { return row_ != nullptr; }
    versioned_str_struct* value() const { return row_; }

   private:
    versioned_str_struct* row_;
  };

  Rows table_;
};

}  // namespace stand_in

#endif
