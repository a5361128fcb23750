// Tests of a database whose flush interval is so long that no timer can help them.
#ifndef MAKO_RAFT_STAND_IN_EARLY_FLUSHES_H
#define MAKO_RAFT_STAND_IN_EARLY_FLUSHES_H

#include <mako_raft/worker.h>

#include <chrono>
#include <future>
#include <thread>

#include "checks.h"
#include "other_worker.h"
#include "service.h"

namespace early_flushes {

using mako_raft::Database;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::Worker;

// A wait that nothing wakes would also find the outcome, at its deadline.
inline bool is_woken_when_durable(const Database& database, Receipt receipt) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  return database.wait_for_outcome(receipt, deadline) == Outcome::kDurable &&
         std::chrono::steady_clock::now() < deadline;
}

inline Receipt write(Worker& worker, Table& table) {
  return worker.execute([&](Txn& txn) { txn.put(table, "a", "1"); }).value();
}

inline Receipt read(Worker& worker, Table& table) {
  return worker.execute([&](Txn& txn) { txn.get(table, "a"); }).value();
}

inline void a_worker_that_waits_is_answered(Database& database, Worker& worker, Table& table) {
  for (int round = 0; round < 20; ++round) {
    CHECK(is_woken_when_durable(database, write(worker, table)));
    CHECK(is_woken_when_durable(database, read(worker, table)));
    write(worker, table);
    CHECK(is_woken_when_durable(database, read(worker, table)));
  }
}

inline void a_flush_covers_the_batch_of_an_idle_worker(Database& database, Worker& worker,
                                                       Table& table) {
  service::Calls<Outcome> calls;
  std::promise<void> written, finished;
  std::thread other([&] {
    Worker idle(database);
    database.on_outcome(write(idle, table), calls.callback());
    written.set_value();
    finished.get_future().wait();
  });
  written.get_future().wait();
  database.on_outcome(read(worker, table), calls.callback());
  CHECK(calls.so_far().empty());
  worker.flush();
  CHECK(calls.become({Outcome::kDurable, Outcome::kDurable}));
  finished.set_value();
  other.join();
}

inline void a_batch_fills_while_a_flush_is_under_way(Database& database, Worker& worker,
                                                     Table& table) {
  Receipt first, last;
  {
    const BlockedWorker other(database);
    first = write(worker, table);
    worker.flush();
    CHECK(pending_batch->used == 0);
    for (int i = 0; i < 3; ++i) {
      const size_t before = pending_batch->used;
      last = write(worker, table);
      worker.flush();
      CHECK(pending_batch->used > before);
    }
  }
  // The other worker has done its part of the flush after its transaction.
  CHECK(eventually([&] { return database.outcome(first) == Outcome::kDurable; }));
  CHECK(database.outcome(last) == Outcome::kPending && is_woken_when_durable(database, last));
}

inline void run_all(Database& database) {
  Table& table = database.open_table("table");
  database.start();
  Worker worker(database);
  worker.flush();
  CHECK(database.wait_until_executing());
  a_worker_that_waits_is_answered(database, worker, table);
  a_flush_covers_the_batch_of_an_idle_worker(database, worker, table);
  a_batch_fills_while_a_flush_is_under_way(database, worker, table);
  CHECK(throws([&] { worker.execute([&](Txn&) { worker.flush(); }); }, "cannot flush"));
  CHECK(!database.shut_down());
  worker.flush();
}

}  // namespace early_flushes

#endif
