// The stand-in's logs.
#ifndef MAKO_RAFT_STAND_IN_BATCH_H
#define MAKO_RAFT_STAND_IN_BATCH_H

#include <mako_raft/raft_main_helper.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "settings.h"

struct StringAllocator {
  std::vector<char> bytes = std::vector<char>(5'000'000);
  size_t used = 0;
  uint32_t latest_commit_timestamp = 0;

  char* getLogOnly(size_t& size) {
    size = used;
    return bytes.data();
  }
  void resetMemory() { used = latest_commit_timestamp = 0; }
};

inline thread_local StringAllocator* pending_batch;

namespace stand_in {

constexpr uint16_t kDeletion = 0x8000;

struct Write {
  uint16_t table;
  std::string key;
  std::string value;
};

template <class Number>
std::string bytes_of(Number number) {
  return std::string(reinterpret_cast<const char*>(&number), sizeof number);
}

inline std::string encode(uint64_t timestamp, const std::vector<Write>& writes) {
  std::string body;
  for (const Write& write : writes) {
    body += bytes_of<uint16_t>(write.key.size()) + write.key;
    body += bytes_of<uint16_t>(write.value.size()) + write.value + bytes_of(write.table);
  }
  return bytes_of<uint32_t>(timestamp) + bytes_of<uint16_t>(writes.size()) +
         bytes_of<uint32_t>(body.size()) + body;
}

// The tests that call the headers' parts have no library to submit to.
inline bool submits_full_batches = true;

inline void log_transaction(uint64_t timestamp, const std::vector<Write>& writes) {
  static thread_local StringAllocator batch;
  if (!lacks("pending_batch")) pending_batch = &batch;
  const auto append = [](const std::string& bytes) {
    batch.used += bytes.copy(batch.bytes.data() + batch.used, bytes.size());
  };
  append(encode(timestamp, writes));
  batch.latest_commit_timestamp = std::max<uint32_t>(batch.latest_commit_timestamp, timestamp);
  // Different sizes keep the partitions from submitting in step.
  if (batch.used <= (TThread::partition == 0 ? 100 : 1500)) return;
  append(bytes_of(batch.latest_commit_timestamp) + bytes_of<uint32_t>(0));
  if (submits_full_batches) {
    add_log_to_nc(batch.bytes.data(), static_cast<int>(batch.used), TThread::partition, 0);
  }
  batch.resetMemory();
}

}  // namespace stand_in

#endif
