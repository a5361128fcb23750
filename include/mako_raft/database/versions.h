// The versions of one of Mako's rows.
//
// A version is a value, 32 bits of its timestamp, and a mako::Node. A worker creates a new version
// for each update, whose Node has the transaction's counter and links to the previous version. That
// link is valid only until the watermark has passed the update. A version that this header writes
// has no predecessor, so its link holds its timestamp instead.
//
// The newest version is in the row's own buffer if it fits, which saves each read a cache miss. The
// next update overwrites it there, so only an Observation may read it beside workers. Older
// versions have their own allocations, and never change.
#ifndef MAKO_RAFT_DATABASE_VERSIONS_H
#define MAKO_RAFT_DATABASE_VERSIONS_H

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <mako.hh>
#include <new>
#include <stdexcept>
#include <string>
#include <string_view>

#include "batch.h"
#include "timestamps.h"

namespace mako_raft::detail {

using StoredRow = versioned_str_struct;

class Version {
 public:
  Version(char* bytes, size_t size) : bytes_(bytes), size_(size) {}
  explicit Version(StoredRow& row) : Version(row.data(), row.length()) {}

  static size_t size_of(std::string_view value) {
    return value.size() + mako::EXTRA_BITS_FOR_VALUE;
  }

  // Fills a buffer of size_of(value) bytes.
  void assign(std::string_view value, uint64_t timestamp) const {
    const auto low_bits = static_cast<uint32_t>(timestamp);
    value.copy(bytes_, value.size());
    std::memcpy(bytes_ + value.size(), &low_bits, sizeof low_bits);
    mako::Node own{};
    static_assert(sizeof own.data == sizeof timestamp, "a 64-bit machine is required");
    std::memcpy(&own.data, &timestamp, sizeof timestamp);
    std::memcpy(bytes_ + size_ - sizeof own, &own, sizeof own);
  }

  char* bytes() const { return bytes_; }
  size_t size() const { return size_; }
  std::string_view value() const { return {bytes_, size_ - mako::EXTRA_BITS_FOR_VALUE}; }
  bool is_deletion() const { return value() == kTombstone; }

  uint64_t timestamp() const {
    const mako::Node own = node();
    const uint64_t counter = own.timestamp;
    return counter != 0 ? counter * kTimestampStep : reinterpret_cast<uintptr_t>(own.data);
  }

  // A worker has written it, so it says what the row was before. Replay and loads leave no trace.
  bool is_executed() const { return node().timestamp != 0; }
  bool is_first() const { return node().data_size == 0; }
  bool has_previous() const { return node().data_size > 0; }
  Version previous() const { return {node().data, static_cast<size_t>(node().data_size)}; }

  void free(StoredRow& row) const {
    if (bytes_ != own_buffer(row)) std::free(bytes_);
  }

  static char* own_buffer(StoredRow& row) { return reinterpret_cast<char*>(&row + 1); }

 private:
  // A Node is not aligned.
  mako::Node node() const {
    mako::Node own;
    std::memcpy(&own, bytes_ + size_ - sizeof own, sizeof own);
    return own;
  }

  char* bytes_;
  size_t size_;
};

// A row as it is seen while workers may change it.
struct Observation {
  enum class State {
    // Another thread is committing a write.
    kLocked,
    // Its insert has not committed, or it has been purged.
    kInvalid,
    kValid,
  };

  // Mako's word for a row, with its lock and a count of its changes.
  static uint64_t word_of(StoredRow& row) {
    return __atomic_load_n(&row.version(), __ATOMIC_ACQUIRE);
  }

  // `is_committing`: this thread's own locks do not count.
  static Observation of(StoredRow& row, bool is_committing = false) {
    return observe(row, is_committing, [](Version) {});
  }

  // Also replaces what follows the first `kept` bytes of `bytes` with the newest version, if the
  // row is valid.
  static Observation copy(StoredRow& row, std::string& bytes, size_t kept = 0) {
    return observe(row, /*is_committing=*/false, [&](Version newest) {
      bytes.resize(kept);
      bytes.append(newest.bytes(), newest.size());
    });
  }

  // The same, but `value` gets only the value.
  static Observation copy_value(StoredRow& row, std::string& value) {
    return observe(row, /*is_committing=*/false, [&](Version newest) { value = newest.value(); });
  }

  bool is_live() const { return state == State::kValid && !is_deletion; }

  // Fails if the row has been locked or changed since. A transaction that writes it then aborts.
  bool invalidate(StoredRow& row) const {
    return __sync_bool_compare_and_swap(&row.version(), word, word | TransactionTid::user_bit);
  }

  State state;
  uint64_t word;
  // These two describe the newest version of a valid row.
  uint64_t timestamp = 0;
  bool is_deletion = false;

 private:
  // `read` may get a version that is being overwritten, and is then called again.
  template <class Read>
  static Observation observe(StoredRow& row, bool is_committing, const Read& read) {
    for (;;) {
      const uint64_t word = word_of(row);
      const bool is_locked = is_committing ? TransactionTid::is_locked_elsewhere(word)
                                           : TransactionTid::is_locked(word);
      if (is_locked) return {State::kLocked, word};
      if ((word & TransactionTid::user_bit) != 0) return {State::kInvalid, word};
      const auto is_unchanged = [&] {
        std::atomic_thread_fence(std::memory_order_acquire);
        return word_of(row) == word;
      };
      const Version newest(row);
      // Unlike Mako, this checks that the address and the length belong together before using them.
      if (!is_unchanged()) continue;
      read(newest);
      const Observation seen = {State::kValid, word, newest.timestamp(), newest.is_deletion()};
      if (is_unchanged()) return seen;
    }
  }
};

// The other functions need the row to themselves.

inline void show_version(StoredRow& row, Version version) {
  row.modifyData(version.bytes());
  row.set_length(static_cast<int>(version.size()));
}

// The row is unusable until it is assigned or erased. Its old versions belong to a RetiredVersions.
inline void free_newest_version(StoredRow& row) { Version(row).free(row); }

// Mako releases rows and versions with free.
inline void* allocate(size_t size) {
  void* const block = std::malloc(size);
  if (block == nullptr) throw std::bad_alloc();
  return block;
}

inline StoredRow* make_row(std::string_view value, uint64_t timestamp) {
  const auto size = static_cast<int>(Version::size_of(value));
  auto* const row = static_cast<StoredRow*>(
      StoredRow::make("", 0, StoredRow::size_for(size), /*word=*/0, &allocate));
  row->set_length(size);
  Version(*row).assign(value, timestamp);
  return row;
}

// Mako has allocated the newest version, which ends with `link`, and the row still has the length
// of the previous one. Moves the previous one out of the row's own buffer, and the newest into it.
// Returns the previous one.
inline Version settle_update(StoredRow& row, char* link) {
  mako::Node node;
  std::memcpy(&node, link, sizeof node);
  char* const own = Version::own_buffer(row);
  const auto previous_size = static_cast<size_t>(row.length());
  if (node.data == own) {
    node.data = static_cast<char*>(std::memcpy(allocate(previous_size), own, previous_size));
  }
  // The link cannot hold this size, so the update cannot be undone.
  if (previous_size > INT16_MAX) node.data_size = -1;
  std::memcpy(link, &node, sizeof node);
  char* const newest = row.data();
  if (const ptrdiff_t size = link + sizeof node - newest; size <= row.capacity()) {
    row.modifyData(static_cast<char*>(std::memcpy(own, newest, size)));
    std::free(newest);
  }
  return {node.data, previous_size};
}

// Replaces all versions.
inline void assign_row(StoredRow& row, std::string_view value, uint64_t timestamp) {
  const size_t size = Version::size_of(value);
  const bool fits = size <= static_cast<size_t>(row.capacity());
  char* const bytes = fits ? Version::own_buffer(row) : static_cast<char*>(allocate(size));
  free_newest_version(row);
  const Version version(bytes, size);
  version.assign(value, timestamp);
  show_version(row, version);
}

// Removes the versions above `cut`. Returns false if the row was inserted above it.
inline bool rewind_versions(StoredRow& row, uint64_t cut) {
  for (Version newest(row); newest.timestamp() > cut; newest = Version(row)) {
    if (newest.is_first()) return false;
    if (!newest.has_previous()) throw std::runtime_error("a value was too long to be kept");
    show_version(row, newest.previous());
    newest.free(row);
  }
  return true;
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_VERSIONS_H
