// Mako's log format. A log is a batch of transactions followed by a BatchTrailer.
#ifndef MAKO_RAFT_DBTEST_BATCH_H
#define MAKO_RAFT_DBTEST_BATCH_H

#include <cstdint>
#include <cstring>
#include <mako.hh>
#include <stdexcept>
#include <string_view>

// The batch that this thread is filling. If the linker misses it, see step 2 of docs/mako.md.
extern thread_local StringAllocator* pending_batch;

namespace mako_raft::dbtest {

// A timestamp is Mako's transaction counter times this, plus an epoch that is 0 with one shard.
constexpr uint32_t kTimestampStep = 10;

// Mako keeps a deleted row, with this value.
constexpr std::string_view kTombstone = "B";

struct BatchTrailer {
  uint32_t newest_timestamp;
  uint32_t submitted_ms;
};

struct RowView {
  std::string_view key;
  std::string_view value;
  uint32_t timestamp;
};

class ByteReader {
 public:
  explicit ByteReader(std::string_view bytes) : rest_(bytes) {}

  bool at_end() const { return rest_.empty(); }

  std::string_view bytes(size_t count) {
    if (count > rest_.size()) throw std::runtime_error("a batch of transactions is truncated");
    const std::string_view taken = rest_.substr(0, count);
    rest_.remove_prefix(count);
    return taken;
  }

  template <class Number>
  Number number() {
    Number result;
    std::memcpy(&result, bytes(sizeof result).data(), sizeof result);
    return result;
  }

 private:
  std::string_view rest_;
};

// Mako's markers are no longer than a trailer.
inline bool is_batch(std::string_view log) { return log.size() > sizeof(BatchTrailer); }

inline uint32_t newest_timestamp(std::string_view batch) {
  return ByteReader(batch.substr(batch.size() - sizeof(BatchTrailer))).number<uint32_t>();
}

// Calls visit(table, row) for each write of the transactions whose timestamp is at most `cut`.
template <class Visit>
void for_each_write(std::string_view batch, uint64_t cut, const Visit& visit) {
  constexpr uint16_t kDeletionFlag = 0x8000;
  ByteReader transactions(batch.substr(0, batch.size() - sizeof(BatchTrailer)));
  while (!transactions.at_end()) {
    const auto timestamp = transactions.number<uint32_t>();
    const auto count = transactions.number<uint16_t>();
    ByteReader writes(transactions.bytes(transactions.number<uint32_t>()));
    if (timestamp > cut) continue;
    for (uint16_t i = 0; i < count; ++i) {
      const std::string_view key = writes.bytes(writes.number<uint16_t>());
      const std::string_view value = writes.bytes(writes.number<uint16_t>());
      const auto table = writes.number<uint16_t>();
      const bool is_deletion = (table & kDeletionFlag) != 0;
      visit(table & ~kDeletionFlag, RowView{key, is_deletion ? kTombstone : value, timestamp});
    }
  }
}

// Mako itself submits a batch only when it is full or its thread exits.
inline void submit_pending_batch() {
  if (pending_batch == nullptr) return;
  size_t size = 0;
  char* const log = reinterpret_cast<char*>(pending_batch->getLogOnly(size));
  if (size == 0) return;
  // There is space for this, because Mako submits once the buffer is nine tenths full.
  const BatchTrailer trailer = {pending_batch->latest_commit_timestamp,
                                static_cast<uint32_t>(mako::getCurrentTimeMillis())};
  std::memcpy(log + size, &trailer, sizeof trailer);
  add_log_to_nc(log, static_cast<int>(size + sizeof trailer), TThread::getPartitionID(), 0);
  pending_batch->resetMemory();
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_BATCH_H
