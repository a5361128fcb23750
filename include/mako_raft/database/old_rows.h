// The rows as they were at the timestamp of one view.
//
// A worker links each new version to the previous one, and those chains stay while the view pins
// them. Replay overwrites a row in place, so it first leaves an image of that row here.
#ifndef MAKO_RAFT_DATABASE_OLD_ROWS_H
#define MAKO_RAFT_DATABASE_OLD_ROWS_H

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include "tables.h"
#include "versions.h"

namespace mako_raft::detail {

// The lock of a row also protects its image.
class OldRows {
 public:
  // The versions that were replaced at or below `freed` may be gone.
  OldRows(uint64_t timestamp, uint64_t freed) : timestamp_(timestamp), freed_(freed) {}
  OldRows(const OldRows&) = delete;
  OldRows& operator=(const OldRows&) = delete;

  // Freeing many images takes long, and this may be a thread that replays or loads.
  ~OldRows() {
    constexpr size_t kFewBytes = size_t{1} << 20U;
    if (image_bytes_ <= kFewBytes) return;
    try {
      std::thread([images = std::move(images_)] {}).detach();
    } catch (const std::system_error&) {
      return;  // They have been freed here instead.
    }
  }

  size_t image_bytes() const { return image_bytes_; }

  // The value of a row whose newest version is `newest`. It is kTombstone if the row was absent,
  // and there is none if it has not been kept.
  std::optional<std::string_view> value_of(const LockedRow& row, Version newest) const {
    if (const std::optional<RowView> old = follow_chain(newest)) return old->value;
    const Image* const image = find_image(row);
    if (image == nullptr) return std::nullopt;
    return image->value;
  }

  // Call it before replay applies `write`, even if the row is newer.
  void note_write(const LockedRow& row, const RowView& write) {
    if (write.timestamp > timestamp_) {
      if (row.stored == nullptr) return add_image(row, kAbsent);
      // Otherwise replay has overwritten the row before, so it has its image.
      if (const auto old = follow_chain(Version(*row.stored))) add_image(row, *old);
    } else if (row.stored != nullptr && Version(*row.stored).timestamp() > timestamp_) {
      // The partitions are replayed in parallel, so an older write can arrive after a newer one.
      add_image(row, write);
    }
  }

 private:
  struct Image {
    std::string value;
    uint64_t timestamp;
  };
  // By table and key.
  using Images = std::map<std::pair<int, std::string>, Image>;

  static constexpr RowView kAbsent = {{}, kTombstone, 0};
  // What the map and the allocator add to an image.
  static constexpr size_t kOverheadBytes = 144;

  // Returns nothing if the chain ends at a version that is too new.
  std::optional<RowView> follow_chain(Version version) const {
    for (; version.timestamp() > timestamp_; version = version.previous()) {
      if (!version.is_executed() || version.timestamp() <= freed_) return std::nullopt;
      if (version.is_first()) return kAbsent;
      if (!version.has_previous()) return std::nullopt;
    }
    return RowView{{}, version.value(), version.timestamp()};
  }

  const Image* find_image(const LockedRow& row) const {
    const std::unique_ptr<Images>& images = images_[row.stripe];
    if (!images) return nullptr;
    const auto found = images->find({row.table, std::string(row.key)});
    return found == images->end() ? nullptr : &found->second;
  }

  // Keeps the newest.
  void add_image(const LockedRow& row, const RowView& old) {
    std::unique_ptr<Images>& images = images_[row.stripe];
    if (!images) images = std::make_unique<Images>();
    const auto [place, is_first] = images->try_emplace({row.table, std::string(row.key)});
    if (!is_first && place->second.timestamp >= old.timestamp) return;
    place->second = {std::string(old.value), old.timestamp};
    image_bytes_ += kOverheadBytes + row.key.size() + old.value.size();
  }

  const uint64_t timestamp_;
  const uint64_t freed_;
  std::array<std::unique_ptr<Images>, kStripes> images_;
  std::atomic<size_t> image_bytes_{0};
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_OLD_ROWS_H
