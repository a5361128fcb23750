// The tests of worker.cc for scans and for reads of absent keys. Each uses a table of its own.
#ifndef MAKO_RAFT_STAND_IN_SCANS_H
#define MAKO_RAFT_STAND_IN_SCANS_H

#include <mako_raft/worker.h>

#include <algorithm>
#include <string>
#include <vector>

#include "checks.h"
#include "other_worker.h"

namespace scans {

using mako_raft::Database;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::Worker;

// Each key and its value, without separators.
inline std::string scan(Txn& txn, Table& table, const std::string& from, const std::string& before,
                        size_t limit = SIZE_MAX) {
  std::string text;
  for (const Txn::Row& row : txn.scan(table, from, before, limit)) text += row.key + row.value;
  return text;
}

// Each character is a key.
inline void fill(Worker& worker, Table& table, const std::string& keys) {
  CHECK(worker.execute([&](Txn& txn) {
    for (const Txn::Row& row : txn.scan(table, "", "", SIZE_MAX)) txn.remove(table, row.key);
    for (const char key : keys) txn.put(table, {key}, "0");
  }));
}

inline void a_scan_keeps_to_its_bounds_and_its_limit(Worker& worker, Table& table) {
  fill(worker, table, "bdf\xff");
  CHECK(worker.execute([&](Txn& txn) {
    CHECK(scan(txn, table, "", "z") == "b0d0f0" && scan(txn, table, "e", "") ==
                                                       "f0\xff"
                                                       "0");
    CHECK(scan(txn, table, "b", "f") == "b0d0" && scan(txn, table, "c", "g") == "d0f0");
    CHECK(scan(txn, table, "", "", 2) == "b0d0" && scan(txn, table, "", "", 0).empty());
    CHECK(scan(txn, table, "d", "d").empty() && scan(txn, table, "f", "b").empty());
    CHECK(scan(txn, table, {'b', '\0'}, "", 1) == "d0");
    CHECK(scan(txn, table, std::string(1'001, 'b'), "", 1) == "d0");
    CHECK(throws<std::invalid_argument>([&] { scan(txn, table, std::string(1'002, 'b'), ""); }));

    KeyCollector descending;
    const std::string after = "b";
    table.rscan(nullptr, "f", &after, descending, nullptr);
    CHECK((descending.keys == std::vector<std::string>{"f", "d"}));
  }));
}

inline void a_scan_sees_its_own_writes(Worker& worker, Table& table, Table& other) {
  fill(worker, table, "bdfh");
  CHECK(worker.execute([&](Txn& txn) {
    txn.put(other, "c", "1");
    for (const char* key : {"a", "d", "e", "i", "j"}) txn.put(table, key, "1");
    for (const char* key : {"b", "g", "j"}) txn.remove(table, key);
    CHECK(scan(txn, table, "", "") == "a1d1e1f0h0i1" && scan(txn, table, "b", "i") == "d1e1f0h0");
    CHECK(scan(txn, table, "", "", 1) == "a1" && scan(txn, table, "b", "", 1) == "d1");
    CHECK(scan(txn, table, "b", "", 3) == "d1e1f0" && scan(txn, other, "", "") == "c1");
  }));
  CHECK(worker.execute([&](Txn& txn) { CHECK(scan(txn, table, "", "") == "a1d1e1f0h0i1"); }));
}

inline void a_write_to_what_was_read_aborts_the_reader(Database& database, Worker& worker,
                                                       Table& table) {
  const auto put = [&](const char* key) -> Function {
    return [&table, key](Txn& txn) { txn.put(table, key, "1"); };
  };
  const auto remove = [&](const char* key) -> Function {
    return [&table, key](Txn& txn) { txn.remove(table, key); };
  };
  // The writes commit between the read and its commit.
  const auto aborts = [&](const Function& read, const std::vector<Function>& writes) {
    fill(worker, table, "bdfh");
    int attempts = 0;
    CHECK(worker.execute([&](Txn& txn) {
      read(txn);
      if (++attempts > 1) return;
      for (const Function& write : writes) execute_elsewhere(database, write);
    }));
    return attempts > 1;
  };

  const Function range = [&](Txn& txn) { txn.scan(table, "c", "g", 100); };
  CHECK(aborts(range, {put("c")}) && aborts(range, {put("ff")}) && aborts(range, {put("d")}));
  CHECK(aborts(range, {remove("f")}) && aborts(range, {put("e"), remove("e")}));
  CHECK(!aborts(range, {put("b"), put("g"), remove("h")}));

  const Function first_two = [&](Txn& txn) { txn.scan(table, "", "", 2); };
  CHECK(aborts(first_two, {put("c")}) && aborts(first_two, {put("d")}));
  CHECK(!aborts(first_two, {put("da"), put("f")}));

  const Function empty_range = [&](Txn& txn) { txn.scan(table, "x", "", 1); };
  CHECK(aborts(empty_range, {put("y")}));

  const Function absent_key = [&](Txn& txn) { txn.get(table, "e"); };
  CHECK(aborts(absent_key, {put("e")}) && aborts(absent_key, {put("e"), remove("e")}));
  CHECK(!aborts(absent_key, {put("d"), put("ee")}));
  CHECK(aborts([&](Txn& txn) { txn.get(table, "d"); }, {remove("d")}));
}

inline void a_reverse_scan_mirrors_a_scan(Database& database, Worker& worker, Table& table,
                                          Table& other) {
  const std::string longest(Txn::kMaxKeyBytes, '\xff');
  const std::vector<std::string> keys = {{'\0'}, "a", "b", {'b', '\0'}, "b\xff", "c", "d", longest};
  CHECK(worker.execute([&](Txn& txn) {
    for (const std::string& key : keys) txn.put(table, key, "0");
  }));
  std::vector<std::string> bounds = keys;
  bounds.insert(bounds.end(), {"", "bb", longest + '\0'});
  CHECK(worker.execute([&](Txn& txn) {
    txn.put(other, "c", "1");
    for (const char* key : {"bb", "c", "e"}) txn.put(table, key, "1");
    txn.remove(table, "d");
    for (const std::string& from : bounds) {
      for (const std::string& before : bounds) {
        const std::vector<Txn::Row> all = txn.scan(table, from, before, SIZE_MAX);
        for (const size_t limit : {size_t{0}, size_t{2}, SIZE_MAX}) {
          const std::vector<Txn::Row> rows = txn.reverse_scan(table, from, before, limit);
          CHECK(rows.size() == std::min(limit, all.size()));
          CHECK(std::equal(rows.begin(), rows.end(), all.rbegin(), [](auto& one, auto& its) {
            return one.key == its.key && one.value == its.value;
          }));
        }
      }
    }
  }));

  const auto is_aborted_by = [&](const char* key, size_t limit) {
    fill(worker, table, "bdfh");
    int attempts = 0;
    CHECK(worker.execute([&](Txn& txn) {
      txn.reverse_scan(table, "c", "h", limit);
      if (++attempts == 1) execute_elsewhere(database, [&](Txn& it) { it.put(table, key, "1"); });
    }));
    return attempts > 1;
  };
  CHECK(is_aborted_by("c", 9) && is_aborted_by("g", 1) && is_aborted_by("f", 1));
  CHECK(!is_aborted_by("b", 9) && !is_aborted_by("h", 9) && !is_aborted_by("e", 1));
}

inline void a_scan_passes_thousands_of_deleted_rows(Database& database, Worker& worker,
                                                    Table& table) {
  constexpr size_t kRows = 5'000;
  CHECK(worker.execute([&](Txn& txn) {
    for (size_t key = 0; key < kRows; ++key) txn.put(table, std::to_string(key), "0");
    txn.put(table, "last", "0");
  }));
  {
    const BlockedWorker keeps_deleted_rows(database);
    CHECK(worker.execute([&](Txn& txn) {
      for (size_t key = 0; key < kRows; ++key) txn.remove(table, std::to_string(key));
    }));
    CHECK(worker.execute([&](Txn& txn) { CHECK(scan(txn, table, "", "", 1) == "last0"); }));
    CHECK(stand_in::stored_rows(table) == kRows + 1);
  }
  CHECK(eventually([&] { return stand_in::stored_rows(table) == 1; }));
}

inline void a_scan_skips_an_uncommitted_insert(Database& database, Worker& worker, Table& table) {
  fill(worker, table, "b");
  const std::string value = mako::Encode("1");
  const BlockedWorker inserter(database, [&](Txn&) { table.insert(nullptr, "a", value); });
  CHECK(stand_in::stored_rows(table) == 2);
  CHECK(worker.execute(
      [&](Txn& txn) { CHECK(scan(txn, table, "", "") == "b0" && !txn.get(table, "a")); }));
}

inline void a_locked_row_is_a_conflict(Database& database, Worker& worker, Table& table) {
  fill(worker, table, "b");
  std::string first;
  KeyCollector descending;
  const Function reads[] = {
      [&](Txn& txn) { txn.get(table, "b"); },
      [&](Txn& txn) { txn.scan(table, "", "", 1); },
      [&](Txn&) { table.rscan(nullptr, "z", nullptr, descending, nullptr); },
      [&](Txn&) { table.scanRemoteOne(nullptr, "a", "z", first); },
  };
  {
    const BlockedWorker writer(
        database, [&](Txn& txn) { txn.put(table, "b", "1"); }, /*in_commit=*/true);
    for (const Function& read : reads) {
      CHECK(throws<mako_raft::DeadlineExceeded>(
          [&] { worker.execute(read, std::chrono::steady_clock::now()); }, "conflicts"));
    }
    CHECK(first.empty() && descending.keys.empty());
  }
  for (const Function& read : reads) CHECK(worker.execute(read));
  CHECK(first == "1" && descending.keys.size() == 1);
}

// Only the protection of the range keeps two workers from both adding a row to an empty table.
inline void concurrent_scans_are_serializable(Database& database, Worker& worker, Table& table) {
  const auto toggle = [&](Worker& own, const std::string& prefix) {
    for (int round = 0; round < 1'000; ++round) {
      std::vector<Txn::Row> rows;
      CHECK(own.execute([&](Txn& txn) {
        rows = txn.scan(table, "", "", 2);
        stand_in::maybe_yield();
        if (rows.empty()) return txn.put(table, prefix + std::to_string(round % 7), "value");
        txn.remove(table, rows[0].key);
      }));
      CHECK(rows.empty() || (rows.size() == 1 && rows[0].value == "value"));
    }
  };
  std::thread other([&] {
    Worker second(database);
    toggle(second, "second");
  });
  toggle(worker, "first");
  other.join();
  CHECK(eventually([&] { return stand_in::stored_rows(table) == 0; }));
}

}  // namespace scans

#endif
