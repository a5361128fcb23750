// Tests the parts of the headers for Mako, against a stand-in (see mako.hh).
#include <mako_raft/database/host.h>
#include <mako_raft/dbtest/edits.h>
#include <mako_raft/dbtest/new_order_table.h>
#include <mako_raft/dbtest/table_names.h>
#include <malloc.h>

#include <atomic>
#include <thread>

#include "faulty_edits.h"
#include "loading.h"
#include "offline_shard.h"
#include "purging.h"
#include "replaying.h"

namespace {

using namespace mako_raft::dbtest;
using namespace mako_raft::detail;
using stand_in::batch_of;
using stand_in::encode;
using stand_in::live_blocks;
using stand_in::Stream;
using Database = stand_in::OfflineShard;

constexpr uint64_t kWrap = uint64_t{1} << 32U;

ShardFlags narrow() { return {true, false}; }
ShardFlags wide() { return {true, true}; }
ShardFlags named() { return {true, true, TableNames{"first", "second"}}; }

void replay_keeps_the_newest_write() {
  Database database;
  database.replay(encode(20, {{1, "a", "newer"}, {0x8001, "b", "ignored"}}), 20);
  database.replay(encode(10, {{1, "a", "older"}, {1, "b", "older"}}), 10);
  CHECK(database.value("a") == "newer");
  CHECK(database.value("b") == kTombstone);
  CHECK(database.size() == 2);

  CHECK(throws([&] { database.replay(encode(40, {{1, "a", "value"}}).substr(0, 15), 40); }));
  CHECK(throws([&] { database.replay(encode(40, {{kLastTable + 1, "a", "value"}}), 40); }));
  // So does the header of version 0.3.0, which reads a transaction in the same way.
  CHECK(is_batch(kWideMarker) && throws([] { last_timestamp_bits(kWideMarker); }));
}

void timestamps_keep_their_order_when_their_low_bits_wrap() {
  for (const uint64_t wrap : {kWrap, 10 * kWrap, kWideLimit / kWrap * kWrap}) {
    Database database;
    const std::string transactions = encode(wrap - 6, {{1, "a", "before"}, {1, "b", "before"}}) +
                                     encode(wrap + 4, {{1, "a", "after"}});
    CHECK(widen(last_timestamp_bits(batch_of(transactions)), wrap + 1000) == wrap + 4);
    database.replay(transactions, wrap + 4);
    database.replay(encode(wrap - 16, {{1, "a", "older"}}), wrap - 16);
    CHECK(database.value("a") == "after" && database.row("b").timestamp() == wrap - 6);
  }
  static_assert(kWideLimit / kTimestampStep / 1'000'000 / (uint64_t{366} * 86'400) >= 8, "years");
}

void an_undo_restores_updates_and_deletes_and_removes_inserts() {
  for (const int64_t base : {int64_t{0}, int64_t{1} << 40U}) {
    Database database;
    database.tables.overwrite(1, {"replayed", "old", 10 * (base + uint64_t{1})});
    database.execute(base + 2, "deleted", "old");
    database.execute(base + 3, "grown", "old");
    database.execute(base + 4, "grown", "at the cut");
    const uint64_t expected = database.hash(wide());
    const uint64_t cut = 10 * (base + 4);
    for (int64_t counter = base + 5; counter < base + 500; counter += 4) {
      database.execute(counter, "grown", std::string(counter - base, 'x'));
      database.execute(counter + 1, "replayed", "new");
      database.execute(counter + 2, "deleted", "");
      database.execute(counter + 3, "inserted", "new");
      database.free_versions_up_to(cut);
    }
    database.retired.give_back_above(cut);
    for (const char* key : {"grown", "replayed", "deleted", "inserted", "inserted", "absent"}) {
      database.tables.rewind(1, key, cut);
    }
    for (int epoch = 0; epoch < 4; ++epoch) database.free_versions_up_to(UINT64_MAX);
    CHECK(database.hash(wide()) == expected && database.size() == 3);
  }
}

void an_undo_fails_if_the_previous_value_was_too_long_for_a_link() {
  for (const size_t size : {40'000, 65'530}) {
    Database database;
    database.execute(1, "a", std::string(size, 'x'));
    database.execute(2, "a", "short");
    database.tables.rewind(1, "a", 20);
    CHECK(throws([&] { database.tables.rewind(1, "a", 10); }));
  }
}

void changes_of_leader_leave_no_versions_behind() {
  Database database;
  const std::string value(1000, 'x');
  const int64_t blocks_before = live_blocks;
  size_t bytes_after_first = 0;
  for (int64_t counter = 1; counter < 100'000; counter += 1000) {
    for (int64_t update = counter; update < counter + 900; ++update) {
      database.execute(update, update % 300 == 0 ? "cold" : "hot", value);
      // The watermark lags by 100 transactions.
      database.free_versions_up_to(10 * std::max(counter - 1, update - 100));
      CHECK(live_blocks < blocks_before + 110);
    }
    database.retired.give_back_above(10 * (counter + 850));
    for (const char* key : {"hot", "cold"}) database.tables.rewind(1, key, 10 * (counter + 850));
    CHECK(database.row("hot").timestamp() == uint64_t{10} * (counter + 850));
    // As a follower, it forgets the rest. Only the two rows remain.
    for (const char* key : {"hot", "cold"}) {
      database.put_if_newer(1, {key, value, 10 * (counter + uint64_t{999})});
      CHECK(database.row(key).is_first());
    }
    for (int epoch = 0; epoch < 4; ++epoch) database.free_versions_up_to(10 * (counter + 999));
    CHECK(live_blocks <= blocks_before + 2);
    if (counter == 1) bytes_after_first = mallinfo2().uordblks;
  }
  CHECK(mallinfo2().uordblks < bytes_after_first + 20'000);
}

void a_version_outlives_its_readers() {
  Database database;
  database.execute(1, "a", "inserted");
  // It does not fit into the row's own buffer.
  const std::string read(100, 'r');
  database.execute(2, "a", read);
  for (int epoch = 0; epoch < 4; ++epoch) database.free_versions_up_to(20);
  const int64_t blocks = live_blocks;
  std::optional<RcuScope> reading(std::in_place);
  const std::string_view value = database.value("a");
  database.execute(3, "a", "newer");
  for (int epoch = 0; epoch < 10; ++epoch) database.free_versions_up_to(30);
  CHECK(value == read && live_blocks == blocks);
  reading.reset();
  for (int epoch = 0; epoch < 4; ++epoch) database.free_versions_up_to(30);
  CHECK(live_blocks == blocks - 1);
}

// Updates overwrite the row's own buffer, which a reader must never see half written.
void a_reader_gets_whole_versions_beside_a_worker() {
  constexpr size_t kBytes = 20'000;
  Database database;
  database.execute(1, "a", std::string(kBytes, 'b'));
  const char* const own_buffer = database.row("a").bytes();
  std::atomic<int> reads{0};
  std::thread reader([&] {
    const RcuScope reading;
    StoredRow& row = *Tree(database.table()).find("a");
    for (std::string value; reads < 20'000;) {
      const Observation seen = Observation::copy_value(row, value);
      if (!seen.is_live()) continue;
      CHECK(value == std::string(kBytes, static_cast<char>('a' + seen.timestamp / 10 % 26)));
      ++reads;
    }
  });
  for (int64_t counter = 2; reads < 20'000 && counter < 5'000; ++counter) {
    database.execute(counter, "a", std::string(kBytes, static_cast<char>('a' + counter % 26)));
  }
  reader.join();
  CHECK(database.row("a").bytes() == own_buffer);
  for (int epoch = 0; epoch < 4; ++epoch) database.free_versions_up_to(UINT64_MAX);
}

void replay_leaves_the_counter_alone() {
  Database database;
  sync_util::sync_logger::local_replica_id = 3'000'000'000;
  database.tables.overwrite(1, {"a", "inserted", 10});
  database.tables.erase(1, "a");
  CHECK(next_counter() == 3'000'000'000);
}

void a_row_can_outgrow_its_buffer() {
  Database database;
  database.tables.overwrite(1, {"a", kTombstone, 20});
  database.tables.overwrite(1, {"a", std::string(100, 'x'), 10});
  CHECK(database.value("a") == std::string(100, 'x'));
  database.replay(encode(30, {{1, "a", std::string(1000, 'y')}}), 30);
  CHECK(database.value("a") == std::string(1000, 'y'));
}

void a_scan_finds_a_row_that_has_moved_since_its_key_was_listed() {
  Database database;
  for (const char* key : {"a", "b", "c"}) database.tables.overwrite(1, {key, "short", 10});
  TableCursor cursor(database.tables, 1);
  const std::string grown(1000, 'x');
  database.replay(encode(20, {{1, "b", grown}}), 20);
  database.tables.erase(1, "c");
  cursor.advance();
  CHECK(cursor.row().key == "b" && cursor.row().value == grown && cursor.row().timestamp == 20);
  cursor.advance();
  CHECK(cursor.at_end());
}

// The table is several blocks long for a save and for a load.
void a_load_replaces_any_contents(const ShardFlags& flags) {
  constexpr uint32_t kRows = 40'000;
  const uint64_t base = flags.is_wide ? 7 * kWrap : 0;
  Database source;
  Database target;
  for (uint32_t i = 0; i < kRows; ++i) {
    const std::string key = std::to_string(i);
    if (i % 3 != 0) source.tables.overwrite(1, {key, i % 11 != 0 ? "value" : kTombstone, base + i});
    if (i % 2 != 0) target.tables.overwrite(1, {key, "value", i % 5 != 0 ? base + i : 99'999});
  }
  source.tables.overwrite(2, {"only here", "value", 10});
  target.tables.overwrite(kLastTable, {"only here", "value", 10});

  Stream snapshot;
  save_tables(source.tables, flags, snapshot);
  const ShardFlags loaded = read_snapshot_header(snapshot);
  CHECK(loaded.is_populated && loaded.is_wide == flags.is_wide && loaded.names == flags.names);
  CHECK(load_tables(target.tables, loaded, snapshot) == base + kRows - 2);
  Stream again;
  save_tables(target.tables, flags, again);
  CHECK(again.bytes == snapshot.bytes && target.row("1").timestamp() == base + 1);

  Tables on_one_thread(source);
  CHECK(hash_tables(on_one_thread, flags) == target.hash(flags));

  const std::string rest = snapshot.bytes.substr(snapshot_header(flags).size());
  for (Stream wrong : {Stream{rest.substr(0, rest.size() / 2)}, Stream{rest + "x"}}) {
    CHECK(throws([&] { load_tables(target.tables, loaded, wrong); }));
  }
  CHECK(target.hash(flags) == source.hash(flags));
  CHECK(throws([&] { source.hash(narrow()); }) == flags.is_wide);
  Stream foreign{"another host's snapshot"};
  CHECK(throws([&] { read_snapshot_header(foreign); }));
}

void long_rows_are_scanned_in_short_blocks() {
  Database database;
  const std::string value(30'000, 'x');
  for (uint32_t i = 0; i < 500; ++i) database.tables.overwrite(1, {std::to_string(i), value, 10});
  size_t total = 0;
  size_t longest = 0;
  const auto measure = [&](std::string_view rows, bool) {
    total += rows.size();
    longest = std::max(longest, rows.size());
  };
  scan_tables(database.tables, true, measure, [] {});
  CHECK(total > 500 * value.size() && longest < 500'000);
}

void the_digest_covers_every_part_of_a_row() {
  const auto hash = [](int table, const RowView& row) {
    Database database;
    database.tables.overwrite(table, row);
    return database.hash(wide());
  };
  const uint64_t original = hash(1, {"key", "a long value", 10});
  CHECK(original != hash(2, {"key", "a long value", 10}));
  CHECK(original != hash(1, {"kez", "a long value", 10}));
  CHECK(original != hash(1, {"key", "a long valuf", 10}));
  CHECK(original != hash(1, {"key", "a long value", 20}));
  CHECK(original != hash(1, {"key", "a long value", kWrap + 10}));
}

void delivery_finds_the_oldest_order_from_a_stale_cursor() {
  struct FirstOrder : abstract_ordered_index::scan_callback {
    new_order::key key = {0, 0, 0};
    bool invoke(const char* text, size_t size, const std::string&) override {
      Decode(std::string(text, size), key);
      return false;
    }
  };
  Database database;
  NewOrderTable table("new_order_0", 1, &database);
  int32_t warehouse = 1;
  const auto next_order = [&](int32_t cursor, int32_t district = 10) {
    FirstOrder first;
    const std::string end = Encode({warehouse, district, INT32_MAX});
    CHECK(database.run(5, [&] {
      table.scan(nullptr, Encode({warehouse, district, cursor}), &end, first, nullptr);
    }));
    return first.key.no_o_id;
  };
  const auto add = [&](int32_t district, int32_t id, std::string_view value) {
    const RcuScope reading;
    Tree(table).insert(Encode({warehouse, district, id}), make_row(value, 10));
  };
  for (int32_t id = 50; id < 100; ++id) add(10, id, kTombstone);
  CHECK(next_order(0) == 0);
  for (int32_t id = 100; id < 110; ++id) add(10, id, "new");
  CHECK(next_order(0) == 100);
  CHECK(next_order(105) == 105);
  table.distrust_cursors();
  CHECK(next_order(105) == 100);

  // Each district has its own cursor, which an empty scan does not make valid.
  CHECK(next_order(105, 9) == 0);
  add(9, 7, "new");
  CHECK(next_order(105, 9) == 7);

  // So has each warehouse that shares the table.
  warehouse = 2;
  add(9, 8, "new");
  CHECK(next_order(105, 9) == 8);
}

void only_warehouses_beyond_the_eighteenth_share_tables() {
  TpccTableNames names(/*warehouses_per_shard=*/24);
  CHECK(names.add_local("item") == "item");
  for (int number = 0; number < 24; ++number) {
    const std::string table = "stock_" + std::to_string(number < 18 ? number : number - 18);
    CHECK(names.add_local("stock_" + std::to_string(number)) == table);
    CHECK(names.translate("stock_remote_" + std::to_string(25 + number)) == table);
  }
}

void a_remote_table_of_tpcc_gets_the_name_that_its_shard_uses() {
  TpccTableNames names(/*warehouses_per_shard=*/12);
  for (const char* name : {"item", "stock_0", "stock_11", "stock_data_0", "oorder_c_id_idx_0"}) {
    names.add_local(name);
  }
  CHECK(names.tablespaces() == 4);
  CHECK(names.translate("item_remote_13") == "item");
  CHECK(names.translate("stock_remote_1") == "stock_0");
  CHECK(names.translate("stock_remote_12") == "stock_11");
  CHECK(names.translate("stock_remote_13") == "stock_0");
  CHECK(names.translate("stock_data_remote_27") == "stock_data_2");
  CHECK(throws([&] { names.translate("history_remote_13"); }, "history_remote_13"));
  CHECK(throws([&] { names.translate("item"); }));
}

void a_missing_edit_is_named() {
  const Edits all = {true, true, true, true, true, true, true, true, true};
  CHECK(all.missing().empty());
  Edits partial = all;
  partial.has_wide_transaction = false;
  CHECK(partial.missing() == "the 64-bit tid_unique_ in sto/Transaction.hh");

  const TpccTables tables = {{1}, {2}, {3}};
  const auto missing = [&](uint64_t counter, const std::vector<stand_in::Write>& writes) {
    const char* const text =
        find_missing_edit(batch_of(encode(10 * counter, writes)), 10 * counter, tables);
    return std::string(text != nullptr ? text : "");
  };
  CHECK(missing(5, {{1, "district", "1"}, {2, "order", "1"}}).empty());
  CHECK(missing(5, {{0x8002, "delivered", "B"}}).empty());
  CHECK(missing(5, {{2, "order", "1"}}).find("g_new_order_fast_id_gen") != std::string::npos);
  for (const uint64_t counter : {uint64_t{9}, kWrap / 2 + 9, 5 * kWrap + 9}) {
    const auto date = static_cast<uint32_t>(kWrap / 2 + counter - 3);
    CHECK(missing(counter, {{3, std::to_string(date), "1"}}).empty());
  }
  CHECK(missing(9, {{3, "4", "1"}}).find("txn_payment") != std::string::npos);
}

void outcomes_are_final_once_the_leadership_has_ended() {
  using mako_raft::Outcome;
  Outcomes outcomes;
  CHECK(outcomes.of({}) == Outcome::kUnknown);
  outcomes.begin_leadership();
  CHECK(outcomes.of({1, 10}) == Outcome::kPending);
  outcomes.end_leadership(10, Outcome::kDropped);
  outcomes.end_leadership(0, Outcome::kUnknown);
  outcomes.begin_leadership();
  outcomes.note_durable(50);
  outcomes.begin_leadership();
  CHECK(outcomes.of({1, 10}) == Outcome::kDurable && outcomes.of({1, 20}) == Outcome::kDropped);
  CHECK(outcomes.of({2, 50}) == Outcome::kDurable && outcomes.of({2, 60}) == Outcome::kUnknown);
  CHECK(outcomes.of({3, 70}) == Outcome::kPending && outcomes.of({4, 10}) == Outcome::kUnknown);
}

}  // namespace

// These two replace the library's, so that a Host can run without a replica.
uint32_t mako_raft_partitions() { return 1; }
uint64_t mako_raft_replay_floor() { return purging::library_floor; }

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  const Edits edits = Database::set_up_process();
  CHECK(edits.missing().empty());
  replay_keeps_the_newest_write();
  timestamps_keep_their_order_when_their_low_bits_wrap();
  an_undo_restores_updates_and_deletes_and_removes_inserts();
  an_undo_fails_if_the_previous_value_was_too_long_for_a_link();
  changes_of_leader_leave_no_versions_behind();
  a_version_outlives_its_readers();
  a_reader_gets_whole_versions_beside_a_worker();
  replay_leaves_the_counter_alone();
  a_row_can_outgrow_its_buffer();
  a_scan_finds_a_row_that_has_moved_since_its_key_was_listed();
  a_load_replaces_any_contents(narrow());
  a_load_replaces_any_contents(wide());
  a_load_replaces_any_contents(named());
  long_rows_are_scanned_in_short_blocks();
  the_digest_covers_every_part_of_a_row();
  delivery_finds_the_oldest_order_from_a_stale_cursor();
  a_remote_table_of_tpcc_gets_the_name_that_its_shard_uses();
  only_warehouses_beyond_the_eighteenth_share_tables();
  a_missing_edit_is_named();
  outcomes_are_final_once_the_leadership_has_ended();
  replaying::run_all();
  purging::run_all();
  faulty_edits::run_all();
  loading::run_all();
  return 0;
}
