// The versions of one of Mako's rows.
//
// A version is a value, 32 bits of its timestamp, and a mako::Node. A worker allocates a new
// version for each update, whose Node has the transaction's counter and links to the previous
// version. The oldest one may be in the row's own buffer. A version that this header writes is
// always there and has no predecessor, so its link holds its timestamp instead.
#ifndef MAKO_RAFT_DATABASE_VERSIONS_H
#define MAKO_RAFT_DATABASE_VERSIONS_H

#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <mako.hh>
#include <random>
#include <stdexcept>
#include <string_view>

#include "timestamps.h"

namespace mako_raft::detail {

using StoredRow = versioned_str_struct;

// No undo goes below this timestamp, so the versions that it has made obsolete can be freed.
inline std::atomic<uint64_t> stable_timestamp{0};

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
    set_node(own);
  }

  char* bytes() const { return bytes_; }
  size_t size() const { return size_; }
  std::string_view value() const { return {bytes_, size_ - mako::EXTRA_BITS_FOR_VALUE}; }

  uint64_t timestamp() const {
    const mako::Node own = node();
    const uint64_t counter = own.timestamp;
    return counter != 0 ? counter * kTimestampStep : reinterpret_cast<uintptr_t>(own.data);
  }

  // A worker has inserted the row with this version, or its predecessors have been freed.
  bool is_first() const { return node().data_size == 0; }
  bool has_previous() const { return node().data_size > 0; }
  Version previous() const { return {node().data, static_cast<size_t>(node().data_size)}; }

  void unlink() const {
    mako::Node own = node();
    own.data_size = 0;
    set_node(own);
  }

  void free(StoredRow& row) const {
    if (bytes_ != own_buffer(row)) std::free(bytes_);
  }

  void free_with_predecessors(StoredRow& row) const {
    Version version = *this;
    while (version.has_previous()) {
      const Version previous = version.previous();
      version.free(row);
      version = previous;
    }
    version.free(row);
  }

  static char* own_buffer(StoredRow& row) { return reinterpret_cast<char*>(&row + 1); }

 private:
  // A Node is not aligned.
  mako::Node node() const {
    mako::Node own;
    std::memcpy(&own, bytes_ + size_ - sizeof own, sizeof own);
    return own;
  }

  void set_node(const mako::Node& own) const {
    std::memcpy(bytes_ + size_ - sizeof own, &own, sizeof own);
  }

  char* bytes_;
  size_t size_;
};

inline void show_version(StoredRow& row, Version version) {
  row.modifyData(version.bytes());
  row.set_length(static_cast<int>(version.size()));
}

// Frees all versions. The row is invalid until it is assigned or erased.
inline void clear_versions(StoredRow& row) {
  Version(row).free_with_predecessors(row);
  show_version(row, {Version::own_buffer(row), 0});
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

// Replaces Mako's reclamation, which can free the version that an undo needs. Mako calls it with
// the Node of a new version, while the row is locked and still has the length of the previous one.
inline void reclaim_versions(StoredRow* row, mako::Node* link) {
  // A hot row has a long chain above the watermark, which is too slow to walk on every update. The
  // choice is random, so that no pattern of updates can keep a row from it.
  constexpr uint32_t kUpdatesPerWalk = 61;
  static thread_local std::minstd_rand random;  // NOLINT(cert-msc32-c,cert-msc51-cpp)

  mako::Node newest;
  std::memcpy(&newest, static_cast<void*>(link), sizeof newest);
  Version kept(newest.data, row->length());
  if (kept.size() > INT16_MAX) {
    // The link cannot hold this size.
    kept.free_with_predecessors(*row);
    newest.data_size = -1;
    std::memcpy(static_cast<void*>(link), &newest, sizeof newest);
    return;
  }
  const uint64_t stable = stable_timestamp.load(std::memory_order_relaxed);
  if (kept.timestamp() > stable && random() % kUpdatesPerWalk != 0) return;
  while (kept.timestamp() > stable && kept.has_previous()) kept = kept.previous();
  if (!kept.has_previous()) return;
  const Version obsolete = kept.previous();
  kept.unlink();
  obsolete.free_with_predecessors(*row);
}

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_VERSIONS_H
