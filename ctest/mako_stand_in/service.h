// Tests of what a network service needs: callbacks, addresses, pipelines and background scans.
#ifndef MAKO_RAFT_STAND_IN_SERVICE_H
#define MAKO_RAFT_STAND_IN_SERVICE_H

#include <mako_raft/worker.h>

#include <functional>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "checks.h"
#include "other_worker.h"

namespace service {

using mako_raft::Database;
using mako_raft::DatabaseState;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::Worker;

// Collects the arguments of callbacks.
template <class Value>
class Calls {
 public:
  std::function<void(const Value&)> callback() {
    return [this](const Value& value) {
      const std::lock_guard<std::mutex> guard(mutex_);
      values_.push_back(value);
    };
  }

  std::vector<Value> so_far() {
    const std::lock_guard<std::mutex> guard(mutex_);
    return values_;
  }

  bool become(const std::vector<Value>& expected) {
    return eventually([&] { return so_far() == expected; });
  }

 private:
  std::mutex mutex_;
  std::vector<Value> values_;
};

// Call it before the start, while the library's watermark is 0.
inline void every_kind_of_outcome_is_notified_once() {
  mako_raft::detail::Outcomes outcomes;
  Calls<Outcome> calls;
  mako_raft::detail::Notifier notifier(outcomes);
  notifier.start([] { return DatabaseState(); });
  outcomes.begin_leadership();
  for (const uint64_t timestamp : {30, 10, 20, 30}) notifier.add({1, timestamp}, calls.callback());
  outcomes.note_durable(10);
  notifier.note_outcomes();
  std::vector<Outcome> expected = {Outcome::kDurable};
  CHECK(calls.become(expected));

  // The next leadership passes the dropped transactions.
  outcomes.end_leadership(20, Outcome::kDropped);
  outcomes.begin_leadership();
  outcomes.note_durable(40);
  notifier.add({2, 50}, calls.callback());
  expected.insert(expected.end(), {Outcome::kDurable, Outcome::kDropped, Outcome::kDropped});
  CHECK(calls.become(expected));

  outcomes.end_leadership(0, Outcome::kUnknown);
  notifier.stop();
  notifier.add({2, 40}, calls.callback());
  expected.insert(expected.end(), {Outcome::kUnknown, Outcome::kDurable});
  CHECK(calls.so_far() == expected);
}

inline void the_highest_epoch_leads_another_shard() {
  using mako_raft::detail::Addresses;
  const mako_raft::ShardAddresses expected = {"b:2", {"a:1", "c:3", "d:4"}};
  CHECK(Addresses::of_other_shard(
            {{"a", "a:1 epoch=9"}, {"b", "b:2 epoch=10"}, {"c", "c:3 epoch=8"}, {"d", "d:4"}}) ==
        expected);
  CHECK(!Addresses::of_other_shard({{"a", "a:1"}}).leader);
}

inline void a_callback_waits_for_durability(Database& database, Worker& worker, Table& table) {
  Calls<Outcome> calls;
  {
    const BlockedWorker other(database);
    const auto write = [&](Txn& txn) { txn.put(table, "a", "1"); };
    const auto read = [&](Txn& txn) { txn.get(table, "a"); };
    database.on_outcome(worker.execute(write).value(), calls.callback());
    database.on_outcome(worker.execute(read).value(), calls.callback());
    database.on_outcome(Receipt(), calls.callback());
    CHECK(calls.become({Outcome::kUnknown}));
  }
  CHECK(calls.become({Outcome::kUnknown, Outcome::kDurable, Outcome::kDurable}));
  const auto add_inside = [&](Txn&) { database.on_outcome(Receipt(), calls.callback()); };
  CHECK(throws([&] { worker.execute(add_inside); }, "cannot add a callback"));
  CHECK(throws([&] { database.on_outcome(Receipt(), nullptr); }, "empty"));
}

inline void a_callback_can_use_the_database(Database& database, Worker& worker, Table& table) {
  Calls<Outcome> calls;
  const auto write = [&](Txn& txn) { txn.put(table, "a", "1"); };
  database.on_outcome(worker.execute(write).value(), [&](Outcome) {
    const Receipt next = execute_elsewhere(database, write);
    CHECK(database.wait_for_outcome(next) == Outcome::kDurable && database.state().is_leader);
    CHECK(throws([&] { (void)database.shut_down(); }, "use request_exit"));
    database.on_outcome(next, calls.callback());
  });
  CHECK(calls.become({Outcome::kDurable}));
}

inline void a_pipeline_stays_in_one_leadership(Database& database, Worker& worker) {
  int calls = 0;
  const auto count = [&](Txn&) { ++calls; };
  const Receipt first = worker.execute_after(std::nullopt, count).value();
  const Receipt second = worker.execute_after(first, count).value();
  CHECK(!worker.execute_after(Receipt{first.leadership - 1, first.timestamp}, count));
  CHECK(calls == 2 && !worker.receipt() && second.timestamp > first.timestamp);
  CHECK(database.wait_for_outcome(second) == Outcome::kDurable);
}

inline void a_peek_passes_busy_rows(Database& database, Worker& worker, Table& table) {
  CHECK(worker.execute([&](Txn& txn) {
    for (const char* key : {"a", "b", "deleted", "locked", "y", "z"}) txn.put(table, key, "1");
  }));
  const auto write = [&](Txn& txn) {
    txn.put(table, "locked", "2");
    txn.put(table, "new", "2");
  };
  const BlockedWorker other(database, write, /*in_commit=*/true);
  CHECK(worker.execute([&](Txn& txn) { txn.remove(table, "deleted"); }));
  const auto fail = [](auto, auto) -> bool { throw std::runtime_error("from the visitor"); };
  CHECK(throws([&] { worker.peek(table, "", fail); }, "from the visitor"));
  std::string seen;
  const uint64_t clock = mako_raft::detail::latest_timestamp();
  CHECK(worker.peek(table, "b", [&](std::string_view key, std::string_view value) {
    seen.append(key).append(value) += ' ';
    return key != "y";
  }));
  // A timestamp would make an idle shard write to its Raft log.
  CHECK(seen == "b1 deleted locked new y1 " && mako_raft::detail::latest_timestamp() == clock);
}

// It ends with the shutdown.
inline void a_watcher_sees_each_change(Database& database, Worker& worker, Table& table) {
  Calls<DatabaseState> states;
  std::vector<DatabaseState> expected = {database.state()};
  CHECK(expected[0].is_executing && expected[0].leader == database.leader().value().name);
  database.watch_state(states.callback());
  CHECK(states.become(expected) && !database.address_of(database.leader().value()));

  database.publish_address("db.example:6379");
  for (const std::string& wrong : std::vector<std::string>{"a b", "a\n", std::string(401, 'a')}) {
    CHECK(throws([&] { database.publish_address(wrong); }));
  }
  CHECK(database.address_of(database.leader().value()) == "db.example:6379");
  expected.push_back(expected[0]);
  expected[1].addresses.at(0).leader = "db.example:6379";
  CHECK(states.become(expected));

  Calls<Outcome> outcomes;
  const Receipt last = worker.execute([&](Txn& txn) { txn.put(table, "a", "1"); }).value();
  database.on_outcome(last, outcomes.callback());
  CHECK(!database.shut_down() && outcomes.so_far() == std::vector{Outcome::kDurable});
  expected = states.so_far();
  CHECK(expected.back().has_shut_down && !expected.back().is_executing && !expected.back().failure);
  database.watch_state(states.callback());
  CHECK(states.so_far().size() == expected.size() + 1);
  CHECK(!worker.peek(table, "", [](auto, auto) { return true; }));
}

}  // namespace service

#endif
