// A database that can compare itself with a replay of the committed log.
#ifndef SNAPSHOTS_DATABASE_H
#define SNAPSHOTS_DATABASE_H

#include <array>
#include <cstdint>
#include <cstring>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "violation.h"

// The beginning of every log. The rest is padding.
struct Batch {
  uint64_t executed_on;  // The contents of the leader's table before these transactions.
  std::array<uint64_t, 4> transactions;

  // Depends on the order, so that a lost, repeated or extra transaction shows forever.
  uint64_t applied_to(uint64_t contents) const {
    for (const uint64_t transaction : transactions) {
      contents = (contents ^ (contents >> 29U)) * 0x100000001b3 + transaction;
    }
    return contents;
  }
};

// The state of one partition.
struct Table {
  uint64_t contents;  // Every transaction executed here, whether committed or not.
  uint64_t replayed;  // The transactions of the delivered logs only.
  uint64_t slot;
  uint64_t log_bytes;
  uint64_t stale_logs;  // Logs that were executed on a table that differed from the replay.
};

class Database {
 public:
  explicit Database(uint32_t partitions) : tables_(partitions) {}

  void execute(uint32_t partition, Batch* batch) {
    const Lock lock(mutex_);
    batch->executed_on = tables_[partition].contents;
    tables_[partition].contents = batch->applied_to(batch->executed_on);
  }

  // Like `execute`, but the transactions take effect only if `submit` accepts their log.
  template <typename Submit>
  void execute_or_undo(uint32_t partition, Batch* batch, Submit submit) {
    const Lock lock(mutex_);
    batch->executed_on = tables_[partition].contents;
    if (submit()) tables_[partition].contents = batch->applied_to(batch->executed_on);
  }

  void deliver(uint32_t partition, uint64_t slot, const char* log, size_t length, bool is_own) {
    Batch batch{};
    require(length >= sizeof batch, "a log is truncated");
    std::memcpy(&batch, log, sizeof batch);
    const Lock lock(mutex_);
    Table& table = tables_[partition];
    require(slot == ++table.slot, "a slot was skipped or repeated");
    table.log_bytes += length;
    table.stale_logs += batch.executed_on != table.replayed;
    table.replayed = batch.applied_to(table.replayed);
    if (!is_own) table.contents = batch.applied_to(table.contents);
  }

  // Call it after a delivery, on the partition's thread.
  void remember(uint32_t partition) {
    const Lock lock(mutex_);
    history_[{partition, tables_[partition].slot}] = tables_[partition].replayed;
  }

  // The replay of the committed log through this slot.
  uint64_t recall(uint32_t partition, uint64_t slot) const {
    const Lock lock(mutex_);
    return slot == 0 ? 0 : history_.at({partition, slot});
  }

  // The image of `count` partitions: their tables, and then the ballast.
  std::string save(uint32_t first, uint32_t count, uint64_t slot, size_t ballast) const {
    const std::vector<Table> all = tables();
    require(all[first].slot == slot, "a save names a slot other than the last delivered one");
    for (uint32_t i = first; i < first + count; ++i) {
      require(all[i].contents == all[i].replayed, "a database that differs from the log is saved");
    }
    std::string image(count * sizeof(Table) + ballast, '\0');
    std::memcpy(&image[0], &all[first], count * sizeof(Table));
    for (size_t at = count * sizeof(Table); at < image.size(); at += kStride) {
      image[at] = mark(image.size() - at, slot);
    }
    return image;
  }

  static std::vector<Table> parse(const std::string& image, uint32_t count, uint64_t slot) {
    std::vector<Table> tables(count);
    require(image.size() >= count * sizeof(Table), "an empty or truncated snapshot is loaded");
    std::memcpy(tables.data(), image.data(), count * sizeof(Table));
    require(tables[0].slot == slot, "a load names a slot other than that of its snapshot");
    for (size_t at = count * sizeof(Table); at < image.size(); at += kStride) {
      require(image[at] == mark(image.size() - at, slot), "a damaged snapshot is loaded");
    }
    return tables;
  }

  void install(uint32_t first, const std::vector<Table>& tables) {
    const Lock lock(mutex_);
    for (const Table& table : tables) tables_[first++] = table;
  }

  // Makes the present contents the reference for all later checks, as an adoption does.
  void declare_true() {
    const Lock lock(mutex_);
    for (Table& table : tables_) table.replayed = table.contents;
  }

  // The number of logs that the tables include.
  uint64_t logs() const {
    uint64_t logs = 0;
    for (const Table& table : tables()) logs += table.slot;
    return logs;
  }

  std::vector<Table> tables() const {
    const Lock lock(mutex_);
    return tables_;
  }

 private:
  using Lock = std::lock_guard<std::mutex>;
  static constexpr size_t kStride = 127;

  static char mark(size_t bytes_left, uint64_t slot) {
    return static_cast<char>(1 + (bytes_left + slot) % 113);
  }

  mutable std::mutex mutex_;
  std::vector<Table> tables_;
  std::map<std::pair<uint32_t, uint64_t>, uint64_t> history_;
};

#endif  // SNAPSHOTS_DATABASE_H
