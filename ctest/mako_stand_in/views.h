// The tests of worker.cc for mako_raft/view.h. Each uses a table of its own.
#ifndef MAKO_RAFT_STAND_IN_VIEWS_H
#define MAKO_RAFT_STAND_IN_VIEWS_H

#include <mako_raft/view.h>
#include <mako_raft/worker.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "checks.h"
#include "other_worker.h"

namespace views {

using mako_raft::Database;
using mako_raft::Freshness;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::View;
using mako_raft::ViewUnavailable;
using mako_raft::Worker;

constexpr size_t kMaxBytes = 2'000'000;

inline void commit(Database& database, Worker& worker, const Function& function) {
  CHECK(database.wait_for_outcome(worker.execute(function).value()) ==
        mako_raft::Outcome::kDurable);
}

inline void a_view_keeps_to_its_bounds_and_its_limit(Database& database, Worker& worker,
                                                     Table& table) {
  const std::string longest(Txn::kMaxKeyBytes, '\xff');
  std::map<std::string, std::string> model = {{{'\0'}, "0"}, {{'2', '\0'}, "1"}, {longest, "2"}};
  // The large values end a page early.
  for (int key = 0; key < 600; ++key) {
    model[std::to_string(key)] = std::string(key / 20 == 11 ? 30'000 : 1 + key % 9, 'v');
  }
  commit(database, worker, [&](Txn& txn) {
    for (const auto& [key, value] : model) txn.put(table, key, value);
  });
  const View view(database);
  commit(database, worker, [&](Txn& txn) {
    for (int key = 300; key < 700; ++key) {
      key % 2 == 0 ? txn.remove(table, std::to_string(key))
                   : txn.put(table, std::to_string(key), "n");
    }
  });

  const auto is_same = [](const View::Row& row, const auto& expected) {
    return row.key == expected.first && row.value == expected.second;
  };
  const std::vector<std::string> bounds = {
      "", {'\0'}, "2", {'2', '\0'}, "45x", longest, std::string(2'000, '3')};
  for (const std::string& from : bounds) {
    CHECK(view.get(table, from) == (model.count(from) ? std::optional(model[from]) : std::nullopt));
    for (const std::string& before : bounds) {
      const auto first = model.lower_bound(from);
      const auto end = before.empty() ? model.end() : model.lower_bound(std::max(from, before));
      for (const size_t limit : {size_t{0}, size_t{17}, SIZE_MAX}) {
        const std::vector<View::Row> up = view.scan(table, from, before, limit);
        const std::vector<View::Row> down = view.reverse_scan(table, from, before, limit);
        CHECK(up.size() == std::min<size_t>(limit, std::distance(first, end)));
        CHECK(down.size() == up.size() && std::equal(up.begin(), up.end(), first, is_same));
        CHECK(std::equal(down.begin(), down.end(), std::reverse_iterator(end), is_same));
      }
    }
  }
  // A visitor holds no lock.
  view.reverse_scan(table, "", "4", [&](std::string_view key, std::string_view value) {
    commit(database, worker, [&](Txn& txn) { txn.put(table, std::string(key), "changed"); });
    CHECK(key == "399" && view.get(table, key) == value);
    return false;
  });
  const auto in_transaction = [&](Txn&) { view.get(table, "1"); };
  CHECK(throws([&] { worker.execute(in_transaction); }, "a transaction cannot use a view"));
}

inline void a_view_has_only_durable_transactions(Database& database, Worker& worker, Table& table) {
  commit(database, worker, [&](Txn& txn) { txn.put(table, "a", "durable"); });
  std::optional<View> view;
  mako_raft::Receipt pending;
  {
    const std::string value = mako::Encode("1");
    const BlockedWorker other(database, [&](Txn&) { table.insert(nullptr, "b", value); });
    pending = worker.execute([&](Txn& txn) { txn.put(table, "a", "pending"); }).value();
    view.emplace(database, Freshness::kStale);
    CHECK(view->timestamp() < pending.timestamp && view->scan(table, "", "", 9).size() == 1);
  }
  CHECK(database.wait_for_outcome(pending) == mako_raft::Outcome::kDurable);
  CHECK(view->get(table, "a") == "durable" && View(database).get(table, "a") == "pending");
}

inline void a_view_waits_for_a_locked_row(Database& database, Worker& worker, Table& table) {
  commit(database, worker, [&](Txn& txn) {
    for (const char* key : {"a", "b", "c"}) txn.put(table, key, "old");
  });
  const View patient(database);
  const View hasty(database, Freshness::kStale, std::chrono::milliseconds(10));
  std::promise<void> has_begun;
  std::string seen;
  std::thread reader;
  {
    const auto write = [&](Txn& txn) { txn.put(table, "b", "new"); };
    const BlockedWorker writer(database, write, /*in_commit=*/true);
    reader = std::thread([&] {
      patient.scan(table, "", "", [&](std::string_view key, std::string_view value) {
        if (key == "a") has_begun.set_value();
        seen.append(key).append(value);
        return true;
      });
    });
    has_begun.get_future().wait();
    CHECK(throws<ViewUnavailable>([&] { hasty.get(table, "b"); }, "locked"));
    CHECK(hasty.get(table, "c") == "old");
  }
  reader.join();
  CHECK(seen == "aoldboldcold");
}

inline void a_forgotten_view_ends_and_frees_its_rows(Database& database, Worker& worker,
                                                     Table& table) {
  const auto write = [&](Txn& txn) { txn.put(table, "a", std::string(10'000, 'x')); };
  for (int round = 0; round < 2; ++round) commit(database, worker, write);
  const int64_t blocks = stand_in::live_blocks;
  const View forgotten(database);
  const auto has_ended = [&] {
    return throws<ViewUnavailable>([&] { forgotten.get(table, "a"); }, "max_view_bytes");
  };
  for (size_t bytes = 0; bytes < kMaxBytes * 9 / 10; bytes += 10'000)
    commit(database, worker, write);
  const View later(database);
  CHECK(!has_ended());
  for (int round = 0; round < 25; ++round) commit(database, worker, write);
  CHECK(eventually(has_ended) && later.get(table, "a"));
  CHECK(eventually([&] { return stand_in::live_blocks <= blocks + 25; }));
}

inline void short_lived_readers_leave_nothing_behind(Database& database, Table& table) {
  const auto count_threads = [] {
    int count = 0;
    for (auto* it = mako_raft::detail::Rcu::make_thread(); it != nullptr; it = it->next()) ++count;
    return count;
  };
  const int before = count_threads();
  for (int round = 0; round < 20; ++round)
    std::thread([&] { View(database).get(table, "a"); }).join();
  CHECK(count_threads() <= before + 2);
}

}  // namespace views

#endif
