// Mako's log format. A log is a batch of transactions followed by a BatchTrailer.
#ifndef MAKO_RAFT_DATABASE_BATCH_H
#define MAKO_RAFT_DATABASE_BATCH_H

#include <cstdint>
#include <cstring>
#include <mako.hh>
#include <stdexcept>
#include <string>
#include <string_view>

#include "timestamps.h"

// The batch that this thread is filling. If the linker misses it, run `mako-raft prepare-mako`.
extern thread_local StringAllocator* pending_batch;

namespace mako_raft::detail {

// Mako keeps a deleted row, with this value.
constexpr std::string_view kTombstone = "B";

struct BatchTrailer {
  uint32_t newest_timestamp;
  uint32_t submitted_ms;
};

struct RowView {
  std::string_view key;
  std::string_view value;
  uint64_t timestamp;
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

  std::string_view text() { return bytes(number<uint32_t>()); }

 private:
  std::string_view rest_;
};

// ByteReader reads what these two append.

template <class Number>
void append_number(std::string& bytes, const Number& number) {
  bytes.append(reinterpret_cast<const char*>(&number), sizeof number);
}

inline void append_text(std::string& bytes, std::string_view text) {
  append_number(bytes, static_cast<uint32_t>(text.size()));
  bytes += text;
}

// Mako's markers are no longer than a trailer.
inline bool is_batch(std::string_view log) { return log.size() > sizeof(BatchTrailer); }

// Calls visit(timestamp_bits, count, writes) for each transaction.
template <class Visit>
void for_each_transaction(std::string_view batch, const Visit& visit) {
  ByteReader transactions(batch.substr(0, batch.size() - sizeof(BatchTrailer)));
  while (!transactions.at_end()) {
    const auto timestamp_bits = transactions.number<uint32_t>();
    const auto count = transactions.number<uint16_t>();
    visit(timestamp_bits, count, ByteReader(transactions.bytes(transactions.number<uint32_t>())));
  }
}

// The trailer has their maximum, which is another one if the low 32 bits wrap inside the batch.
inline uint32_t last_timestamp_bits(std::string_view batch) {
  uint32_t last = 0;
  for_each_transaction(batch, [&](uint32_t bits, uint16_t, ByteReader) { last = bits; });
  return last;
}

// Calls visit(table, row) for each write. `newest_timestamp` is that of the last transaction.
template <class Visit>
void for_each_write(std::string_view batch, uint64_t newest_timestamp, const Visit& visit) {
  constexpr uint16_t kDeletionFlag = 0x8000;
  for_each_transaction(batch, [&](uint32_t timestamp_bits, uint16_t count, ByteReader writes) {
    const uint64_t timestamp = widen(timestamp_bits, newest_timestamp);
    for (uint16_t i = 0; i < count; ++i) {
      const std::string_view key = writes.bytes(writes.number<uint16_t>());
      const std::string_view value = writes.bytes(writes.number<uint16_t>());
      const auto table = writes.number<uint16_t>();
      const bool is_deletion = (table & kDeletionFlag) != 0;
      visit(table & ~kDeletionFlag, RowView{key, is_deletion ? kTombstone : value, timestamp});
    }
  });
}

// Mako itself submits a batch only when it is full or its thread exits.
inline void submit_batch(StringAllocator* batch, uint32_t partition) {
  if (batch == nullptr) return;
  size_t size = 0;
  char* const log = reinterpret_cast<char*>(batch->getLogOnly(size));
  if (size == 0) return;
  // There is space for this, because Mako submits once the buffer is nine tenths full.
  const BatchTrailer trailer = {batch->latest_commit_timestamp,
                                static_cast<uint32_t>(mako::getCurrentTimeMillis())};
  std::memcpy(log + size, &trailer, sizeof trailer);
  add_log_to_nc(log, static_cast<int>(size + sizeof trailer), partition, 0);
  batch->resetMemory();
}

// Submits one transaction that writes nothing. It moves the watermark as a promise does, but the
// library calls the host when the watermark has passed it.
inline void submit_empty_batch(uint64_t timestamp, uint32_t partition) {
  const auto bits = static_cast<uint32_t>(timestamp);
  std::string log;
  append_number(log, bits);
  append_number(log, uint16_t{0});
  append_text(log, "");
  append_number(log, BatchTrailer{bits, static_cast<uint32_t>(mako::getCurrentTimeMillis())});
  add_log_to_nc(log.data(), static_cast<int>(log.size()), partition, 0);
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_BATCH_H
