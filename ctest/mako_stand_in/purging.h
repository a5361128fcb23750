// The tests of parts.cc for the rules of purging. The test decides where the replay floor is.
#ifndef MAKO_RAFT_STAND_IN_PURGING_H
#define MAKO_RAFT_STAND_IN_PURGING_H

#include <mako_raft/database/host.h>

#include <atomic>
#include <future>
#include <string>
#include <thread>

#include "offline_shard.h"

namespace purging {

using namespace mako_raft::detail;
using stand_in::batch_of;
using stand_in::encode;
using stand_in::kDeletion;

struct Shard : stand_in::OfflineShard {
  Shard() : purger(tables, views, 1, [this] { return floor; }) {}

  void replay_deletion(const std::string& key, uint64_t timestamp, int number = 1) {
    put_if_newer(number, {key, kTombstone, timestamp});
    purger.note_deletion(0, number, key, timestamp);
  }

  // On another thread, like a timer.
  Purger::Progress purge(uint64_t new_floor) {
    floor = new_floor;
    const auto finish = [this] {
      Purger::Progress progress = Purger::Progress::kBusy;
      while (progress == Purger::Progress::kBusy) progress = purger.step(0, retired);
      return progress;
    };
    return std::async(std::launch::async, finish).get();
  }

  // It also completes the search that follows the marker.
  void mark() {
    purger.note_marker(10);
    purge(10);
  }

  uint64_t floor = 0;
  Views views{0};
  Purger purger;
};

inline void only_rows_that_were_deleted_at_or_below_the_floor_are_purged() {
  Shard shard;
  shard.mark();
  for (const char* key : {"deleted", "deleted again", "revived"}) shard.replay_deletion(key, 20);
  shard.replay(encode(20, {{1, "live", "value"}}) + encode(30, {{1, "revived", "value"}}), 30);
  shard.replay_deletion("deleted again", 50);
  CHECK(shard.purge(10) == Purger::Progress::kWaiting && shard.size() == 4);
  CHECK(shard.purge(20) == Purger::Progress::kWaiting && shard.size() == 3);
  CHECK(shard.purge(40) == Purger::Progress::kWaiting && shard.value("deleted again") == "B");
  CHECK(shard.purge(50) == Purger::Progress::kIdle && shard.size() == 2);
  CHECK(shard.value("revived") == "value" && shard.value("live") == "value");
}

inline void a_late_older_write_does_not_bring_a_row_back() {
  Shard shard;
  shard.mark();
  shard.replay_deletion("a", 40);
  shard.purge(20);
  shard.replay(encode(30, {{1, "a", "older"}}), 30);
  shard.purge(40);
  CHECK(shard.size() == 0);
}

inline void nothing_is_purged_before_the_marker() {
  Shard shard;
  for (int key = 0; key < 2'000; ++key) shard.replay_deletion(std::to_string(key), 20);
  shard.replay_deletion("a", 20, kLastTable);
  shard.replay(encode(20, {{1, "live", "value"}}), 20);
  shard.purge(90);
  CHECK(shard.size() == 2'001);
  shard.purger.note_marker(100);
  shard.purge(90);
  CHECK(shard.size() == 2'001);
  // A later marker does not postpone it.
  shard.purger.note_marker(200);
  shard.purge(100);
  CHECK(shard.size() == 1 && shard.size(kLastTable) == 0);
}

inline void a_locked_row_is_purged_after_its_writer_has_aborted() {
  Shard shard;
  shard.mark();
  shard.replay_deletion("a", 20);
  const CommitStep while_locked([&] {
    CHECK(shard.purge(20) == Purger::Progress::kWaiting && shard.size() == 1);
    return false;
  });
  const std::string value = mako::Encode("value");
  CHECK(!shard.run(3, [&] {
    shard.table().put(nullptr, "a", value);
    while_locked.add_to_transaction();
  }));
  CHECK(shard.purge(20) == Purger::Progress::kIdle && shard.size() == 0);
}

inline void a_write_to_a_row_that_is_purged_meanwhile_aborts() {
  Shard shard;
  shard.mark();
  shard.replay_deletion("a", 20);
  const std::string value = mako::Encode("value");
  CHECK(!shard.run(3, [&] {
    shard.table().put(nullptr, "a", value);
    shard.floor = 20;
    // The timer's thread tries hard to free the row.
    std::thread([&] {
      for (int epoch = 0; epoch < 10; ++epoch) {
        shard.purger.step(0, shard.retired);
        Rcu::advance();
      }
    }).join();
    CHECK(shard.size() == 0);
  }));
  shard.execute(4, "a", "again");
  CHECK(shard.value("a") == "again");
}

inline void a_load_replaces_the_queue() {
  Shard shard;
  shard.mark();
  shard.replay_deletion("queued before", 1'000);
  stand_in::OfflineShard source;
  source.replay(encode(20, {{kDeletion | 1, "loaded", "B"}, {1, "live", "value"}}), 20);
  const ShardFlags flags = {true, false, TableNames{"table"}};
  stand_in::Stream snapshot;
  save_tables(source.tables, flags, snapshot);
  {
    const auto loading = shard.purger.begin_load(/*is_marked=*/true);
    load_tables(shard.tables, read_snapshot_header(snapshot), snapshot,
                [&](int table, const RowView& row) {
                  shard.purger.note_deletion(0, table, row.key, row.timestamp);
                });
    // The floor is still that of the old contents.
    shard.purge(500);
    CHECK(shard.size() == 2);
  }
  CHECK(shard.purge(20) == Purger::Progress::kIdle && shard.size() == 1);

  // A snapshot from before the marker ends the purging.
  CHECK(shard.purger.begin_load(/*is_marked=*/false).owns_lock());
  shard.replay_deletion("a", 30);
  shard.purge(30);
  CHECK(shard.size() == 2);
}

inline void purging_changes_only_the_digests_of_earlier_versions() {
  const ShardFlags unnamed = {true, true};
  const ShardFlags named = {true, true, TableNames{"table"}};
  Shard shard;
  shard.mark();
  shard.replay(encode(20, {{1, "a", "value"}, {1, "c", "value"}}), 20);
  shard.replay_deletion("b", 20);
  const uint64_t unnamed_digest = shard.hash(unnamed);
  const uint64_t named_digest = shard.hash(named);
  shard.purge(20);
  CHECK(shard.size() == 2 && shard.hash(named) == named_digest);
  CHECK(shard.hash(unnamed) != unnamed_digest);
  CHECK(shard.hash({true, true, TableNames{"other"}}) != named_digest);
  shard.replay_deletion("c", 30);
  CHECK(shard.hash(named) != named_digest);
}

// What mako_raft_replay_floor returns.
inline std::atomic<uint64_t> library_floor{0};

inline void a_row_is_purged_after_its_revival_is_undone() {
  stand_in::OfflineShard shard;
  Schema schema(0);
  Host host(shard, schema, {std::chrono::milliseconds(1), 1'000'000, 0});
  const auto apply = [&](std::string log, uint64_t timestamp) {
    host.apply({log.data(), log.size(), 0, 0, /*is_own=*/false, timestamp, MAKO_RAFT_NO_CUT});
  };
  shard.tables.overwrite(kLastTable, {"a", kTombstone, 10});
  apply(TableMarker{10, {"table"}}.encode(), 10);
  library_floor = 10;
  std::thread timer([&] { host.run_timer(0); });
  // The search after the marker ends with the last table.
  CHECK(eventually([&] { return shard.size(kLastTable) == 0; }));

  apply(batch_of(encode(20, {{kDeletion | 1, "revived", "B"}, {kDeletion | 1, "witness", "B"}})),
        20);
  shard.execute(3, "revived", "value");
  const std::string batch = batch_of(encode(30, {{1, "revived", "value"}}));
  CHECK(host.timestamp(0, batch.data(), batch.size()) == 30);
  library_floor = 20;
  CHECK(eventually([&] { return shard.size() == 1; }));
  CHECK(shard.value("revived") == "value");
  host.undo(20);
  CHECK(eventually([&] { return shard.size() == 0; }));
  host.gate().end();
  timer.join();
}

inline void run_all() {
  only_rows_that_were_deleted_at_or_below_the_floor_are_purged();
  a_late_older_write_does_not_bring_a_row_back();
  nothing_is_purged_before_the_marker();
  a_locked_row_is_purged_after_its_writer_has_aborted();
  a_write_to_a_row_that_is_purged_meanwhile_aborts();
  a_load_replaces_the_queue();
  purging_changes_only_the_digests_of_earlier_versions();
  a_row_is_purged_after_its_revival_is_undone();
}

}  // namespace purging

#endif
