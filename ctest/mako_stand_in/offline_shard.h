// The tables of one shard, for the tests of the headers' parts. No replica runs.
#ifndef MAKO_RAFT_STAND_IN_OFFLINE_SHARD_H
#define MAKO_RAFT_STAND_IN_OFFLINE_SHARD_H

#include <mako_raft/database/edits.h>
#include <mako_raft/database/load.h>
#include <mako_raft/database/local_table.h>
#include <mako_raft/database/replay.h>
#include <mako_raft/database/snapshot.h>

#include <deque>
#include <fstream>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "checks.h"

namespace stand_in {

using namespace mako_raft::detail;

inline std::string batch_of(const std::string& transactions) {
  return transactions + std::string(sizeof(BatchTrailer), '\0');
}

// A snapshot in memory.
struct Stream {
  static Stream from_file(const char* path) {
    std::ifstream file(path, std::ios::binary);
    CHECK(file.is_open());
    return {std::string(std::istreambuf_iterator<char>(file), {})};
  }

  void write(const void* data, size_t size) { bytes.append(static_cast<const char*>(data), size); }
  uint64_t remaining() const { return bytes.size() - position; }
  void read(void* data, size_t size) {
    CHECK(bytes.copy(static_cast<char*>(data), size, position) == size);
    position += size;
  }

  std::string bytes;
  size_t position = 0;
};

// Values and timestamps, by table and key.
using Rows = std::map<std::pair<int, std::string>, std::pair<std::string, uint64_t>>;

// The methods that take a key use table 1.
class OfflineShard : public mbta_wrapper {
 public:
  // Call it first.
  static Edits set_up_process() {
    static const transport::Configuration mako_config;
    BenchmarkConfig::getInstance().setConfig(&mako_config);
    submits_full_batches = false;
    yields = false;
    mbta_wrapper scratch;
    return find_edits(scratch);
  }

  OfflineShard() {
    for (int id = 0; id <= kLastTable; ++id) {
      global_table_instances.push_back(&local_tables_.emplace_back("", id, this));
    }
  }

  // `versions` replaces `retired`, for a test that has a Host.
  void retire_to(RetiredVersions& versions) { executor_.emplace(1, 0, &versions); }

  void replay(const std::string& transactions, uint64_t newest) {
    const std::string batch = batch_of(transactions);
    Views none(0);
    Replay writes(tables, none);
    for_each_write(batch, newest, [&](int number, const RowView& row) { writes.add(number, row); });
    writes.finish();
  }

  void put_if_newer(int number, const RowView& row) {
    const RcuScope reading;
    tables.put_if_newer(number, &row, 1, {}, [](const LockedRow&, const RowView&) {});
  }

  // Runs `function` in a worker's transaction, with the timestamp 10 * `counter`. Returns whether
  // that has committed.
  template <class Function>
  bool run(int64_t counter, const Function& function) {
    sync_util::sync_logger::local_replica_id = counter;
    executor_->attach();
    executor_->reset();
    str_arena arena;
    new_txn(0, arena, nullptr);
    function();
    const bool has_committed = TThread::txn->try_commit();
    Executor::detach();
    return has_committed;
  }

  // An empty value deletes.
  void execute(int64_t counter, const std::string& key, const std::string& value) {
    const std::string encoded = mako::Encode(value);
    CHECK(run(counter, [&] {
      value.empty() ? table().remove(nullptr, key) : void(table().put(nullptr, key, encoded));
    }));
  }

  // What a partition's timer does.
  void free_versions_up_to(uint64_t watermark) {
    Rcu::advance();
    Pin none;
    retired.free_up_to(watermark, none);
  }

  abstract_ordered_index& table(int number = 1) { return local_tables_.at(number); }
  size_t size(int number = 1) { return stored_rows(table(number)); }

  Version row(const std::string& key) {
    const RcuScope reading;
    StoredRow* const found = Tree(table()).find(key);
    CHECK(found != nullptr);
    return Version(*found);
  }

  std::string_view value(const std::string& key) { return row(key).value(); }
  uint64_t hash(const ShardFlags& flags) { return hash_tables(tables, flags); }

  Rows rows() {
    Rows all;
    for (int number = kFirstTable; number <= kLastTable; ++number) {
      for (TableCursor cursor(tables, number); !cursor.at_end(); cursor.advance()) {
        const RowView found = cursor.row();
        all[{number, std::string(found.key)}] = {std::string(found.value), found.timestamp};
      }
    }
    return all;
  }

  Tables tables{*this, /*threads=*/3};
  RetiredVersions retired;

 private:
  std::deque<LocalTable> local_tables_;
  std::optional<Executor> executor_{std::in_place, 1, 0, &retired};
};

}  // namespace stand_in

#endif
