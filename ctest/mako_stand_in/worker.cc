// A replica with two partitions, for the tests of mako_raft/worker.h:
//
//   worker PROCESS SHARD_FILE MAKO_SHARD_CONFIG [TABLE...]
//
// Without tables, it runs the tests here on a shard of one replica. With tables, it opens those and
// takes the commands of commands.h. One program does both, because each is slow to compile.
// If WORKER_WITHOUT_TIMERS is set, it runs the tests of early_flushes.h instead.
#include <mako_raft/worker.h>

#include <chrono>
#include <cstdlib>
#include <future>
#include <iostream>
#include <iterator>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>

#include "checks.h"
#include "commands.h"
#include "early_flushes.h"
#include "other_worker.h"
#include "scans.h"
#include "service.h"
#include "views.h"

namespace {

using mako_raft::Database;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::Worker;
using Clock = std::chrono::steady_clock;

constexpr size_t kMaxPendingBytes = 1'000'000;

Outcome final_outcome(const Database& database, Receipt receipt) {
  const Outcome outcome = database.wait_for_outcome(receipt);
  CHECK(outcome == database.outcome(receipt));
  return outcome;
}

void workers_wait_while_too_much_is_pending(Database& database, Worker& worker, Table& table) {
  const std::string value(10'000, 'x');
  size_t rows = 0;
  const auto add_row = [&](Txn& txn) { txn.put(table, std::to_string(rows), value); };
  const auto soon = [] { return Clock::now() + std::chrono::milliseconds(20); };
  Receipt last;
  {
    const BlockedWorker other(database);
    CHECK(throws<mako_raft::DeadlineExceeded>(
        [&] {
          for (; rows < 200; ++rows) last = worker.execute(add_row, soon()).value();
        },
        "not become durable"));
    CHECK(rows == kMaxPendingBytes / value.size() && stand_in::stored_rows(table) == rows);
    CHECK(!worker.receipt() && !worker.has_lost_conflict());
    const Clock::time_point deadline = soon();
    CHECK(database.wait_for_outcome(last, deadline) == Outcome::kPending);
    CHECK(Clock::now() >= deadline);
  }
  CHECK(worker.execute(add_row) && final_outcome(database, last) == Outcome::kDurable);
}

// Nothing writes the rows again, and their keys are too long to fit into a std::string.
void updates_leave_no_versions_and_no_keys_behind(Worker& worker, Table& table) {
  constexpr int64_t kRows = 50;
  const int64_t blocks = stand_in::live_blocks;
  const auto for_each_row = [&](bool removes) {
    CHECK(worker.execute([&](Txn& txn) {
      for (int64_t row = 0; row < kRows; ++row) {
        const std::string key = "a key of more than 15 bytes " + std::to_string(row);
        removes ? txn.remove(table, key) : txn.put(table, key, "value");
      }
    }));
    // The keys stay until the next transaction.
    CHECK(worker.execute([](Txn&) {}));
  };
  for (int round = 0; round < 20; ++round) for_each_row(/*removes=*/false);
  // Each row has its newest version in its own buffer.
  CHECK(eventually([&] { return stand_in::live_blocks == blocks + kRows; }));
  for_each_row(/*removes=*/true);
  CHECK(eventually([&] { return stand_in::live_blocks == blocks; }));
}

void an_insert_revives_a_deleted_row(Database& database, Worker& worker, Table& table) {
  const BlockedWorker keeps_deleted_rows(database);
  const auto insert = [&](const std::string& value) {
    const std::string encoded = mako::Encode(value);
    str_arena arena;
    void* const transaction = database.new_txn(0, arena, nullptr);
    table.insert(transaction, "a", encoded);
    CHECK(database.commit_txn(transaction));
    std::optional<std::string> found;
    CHECK(worker.execute([&](Txn& txn) { found = txn.get(table, "a"); }));
    return found;
  };
  CHECK(insert("first") == "first" && insert("second") == "first");
  CHECK(worker.execute([&](Txn& txn) { txn.remove(table, "a"); }));
  CHECK(stand_in::stored_rows(table) == 1 && insert("third") == "third");
}

void makos_interface_refuses_what_its_logs_would_truncate(Database& database, Table& table) {
  str_arena arena;
  void* const transaction = database.new_txn(0, arena, nullptr);
  const std::string value = mako::Encode(std::string(1 << 16, 'x'));
  const std::string key(1'025, 'k');
  CHECK(throws<std::invalid_argument>([&] { table.put(transaction, "a", value); }, "65,535"));
  CHECK(throws<std::invalid_argument>([&] { table.insert(transaction, "a", value); }));
  CHECK(throws<std::invalid_argument>([&] { table.put(transaction, key, mako::Encode("v")); }));
  CHECK(database.commit_txn(transaction) && stand_in::stored_rows(table) == 0);
}

void conflicts_are_retried_with_pauses_until_the_deadline(Worker& worker) {
  int attempts = 0;
  const auto conflict_until = [&](int last) {
    return [&attempts, last](Txn&) {
      if (++attempts < last) throw abstract_db::abstract_abort_exception();
    };
  };
  CHECK(worker.execute(conflict_until(10)) && attempts == 10);
  // The pauses grow to 5 ms on average, so 200 attempts take about a second.
  attempts = 0;
  const Clock::time_point deadline = Clock::now() + std::chrono::milliseconds(200);
  CHECK(
      throws<mako_raft::DeadlineExceeded>([&] { worker.execute(conflict_until(200), deadline); }));
  CHECK(Clock::now() >= deadline && !worker.receipt() && worker.has_lost_conflict());
  CHECK(worker.execute([&](Txn&) { CHECK(!worker.has_lost_conflict()); }));
}

void a_function_that_throws_has_a_receipt_for_its_reads(Database& database, Worker& worker,
                                                        Table& table) {
  int attempts = 0;
  const auto refuse = [&](Txn& txn) {
    const std::string seen = txn.get(table, "a").value_or("nothing");
    txn.put(table, "b", "never written");
    if (++attempts == 1) execute_elsewhere(database, [&](Txn& it) { it.put(table, "a", "new"); });
    throw std::out_of_range("has seen " + seen);
  };
  // The first error rests on a stale read.
  CHECK(throws<std::out_of_range>([&] { worker.execute(refuse); }, "has seen new"));
  CHECK(attempts == 2 && stand_in::stored_rows(table) == 1);
  Receipt receipt;
  {
    const BlockedWorker other(database);
    const Receipt write = worker.execute([&](Txn& txn) { txn.put(table, "a", "pending"); }).value();
    CHECK(throws<std::out_of_range>([&] { worker.execute(refuse); }, "has seen pending"));
    receipt = worker.receipt().value();
    CHECK(receipt.timestamp > write.timestamp && database.outcome(receipt) == Outcome::kPending);
  }
  CHECK(final_outcome(database, receipt) == Outcome::kDurable);
  CHECK(throws([&] { worker.execute([&](Txn&) { database.wait_for_outcome(receipt); }); },
               "cannot await"));
  CHECK(final_outcome(database, Receipt()) == Outcome::kUnknown);
}

// The test's own worker has one of the two partitions.
void a_worker_that_has_ended_makes_way_for_another(Database& database, Table& table) {
  CHECK(throws([&] { const Worker again(database); }, "a worker already"));
  std::thread([&] {
    for (const char* value : {"first", "second", "third"}) {
      CHECK(Worker(database).execute([&](Txn& txn) { txn.put(table, "c", value); }));
    }
  }).join();
  const auto write = [&](Txn& txn) { txn.put(table, "c", "last"); };
  CHECK(final_outcome(database, execute_elsewhere(database, write)) == Outcome::kDurable);
  const BlockedWorker second(database);
  CHECK(throws([&] { execute_elsewhere(database, write); }, "more workers"));
}

void a_transaction_sees_its_own_writes(Worker& worker, Table& table) {
  CHECK(worker.execute([&](Txn& txn) {
    CHECK(!txn.get(table, "a") && !txn.get(table, "b"));
    txn.put(table, "a", "first");
    txn.put(table, "a", "second");
    txn.put(table, "b", "gone");
    txn.remove(table, "b");
    CHECK(txn.get(table, "a") == "second" && !txn.get(table, "b"));
  }));
  CHECK(worker.execute(
      [&](Txn& txn) { CHECK(txn.get(table, "a") == "second" && !txn.get(table, "b")); }));
}

void a_transaction_beyond_a_limit_writes_nothing(Worker& worker, Table& table) {
  const auto is_refused = [&](size_t count, size_t key_bytes, const std::string& value) {
    return throws<std::invalid_argument>([&] {
      worker.execute([&](Txn& txn) {
        txn.put(table, "a", std::to_string(count));
        for (size_t i = 0; i < count; ++i) {
          // Pairs of keys that differ only at their end are the most work for Mako's tree.
          std::string key = std::to_string(i / 2);
          key.resize(key_bytes, '.');
          if (!key.empty()) key.back() = i % 2 == 0 ? 'x' : 'y';
          txn.put(table, key, value);
        }
      });
    });
  };
  CHECK(!is_refused(7'999, 15, "value") && !is_refused(126, 1'000, "value"));
  CHECK(!is_refused(124, 8, std::string(Txn::kMaxValueBytes, 'x')));
  CHECK(is_refused(8'000, 15, "value") && is_refused(128, 1'000, "value"));
  CHECK(is_refused(125, 8, std::string(Txn::kMaxValueBytes, 'x')));
  CHECK(is_refused(1, 0, "value") && is_refused(1, 1'001, "value"));
  CHECK(is_refused(1, 8, "") && is_refused(1, 8, "B"));
  CHECK(is_refused(1, 8, std::string(Txn::kMaxValueBytes + 1, 'x')));
  CHECK(worker.execute([&](Txn& txn) { CHECK(txn.get(table, "a") == "124"); }));
}

void run_tests(Database& database, const std::string& process) {
  Table& table = database.open_table("table");
  for (int number = 2; number <= 200; ++number) database.open_table(std::to_string(number));
  CHECK(throws([&] { database.open_table("one more"); }, "\"one more\": Mako has at most 200"));
  CHECK(&database.open_table("table") == &table);
  auto unused_table = [&, number = 200]() mutable -> Table& {
    return database.open_table(std::to_string(number--));
  };
  CHECK(throws([&] { const Worker early(database); }) && !database.leader());
  service::every_kind_of_outcome_is_notified_once();
  service::the_highest_epoch_leads_another_shard();
  database.start();

  Worker worker(database);
  CHECK(database.wait_until_executing() && database.leader().value().name == process);
  // The other partition has no worker yet, and this one is idle while it waits.
  CHECK(final_outcome(database, worker.execute([](Txn&) {}).value()) == Outcome::kDurable);
  // These two count bytes and blocks, so they come first.
  workers_wait_while_too_much_is_pending(database, worker, unused_table());
  updates_leave_no_versions_and_no_keys_behind(worker, unused_table());
  an_insert_revives_a_deleted_row(database, worker, unused_table());
  makos_interface_refuses_what_its_logs_would_truncate(database, unused_table());
  conflicts_are_retried_with_pauses_until_the_deadline(worker);
  a_function_that_throws_has_a_receipt_for_its_reads(database, worker, unused_table());
  scans::a_scan_keeps_to_its_bounds_and_its_limit(worker, unused_table());
  scans::a_scan_sees_its_own_writes(worker, unused_table(), unused_table());
  scans::a_write_to_what_was_read_aborts_the_reader(database, worker, unused_table());
  scans::a_scan_passes_thousands_of_deleted_rows(database, worker, unused_table());
  scans::a_scan_skips_an_uncommitted_insert(database, worker, unused_table());
  scans::a_locked_row_is_a_conflict(database, worker, unused_table());
  scans::concurrent_scans_are_serializable(database, worker, unused_table());
  scans::a_reverse_scan_mirrors_a_scan(database, worker, unused_table(), unused_table());
  views::a_view_keeps_to_its_bounds_and_its_limit(database, worker, unused_table());
  views::a_view_has_only_durable_transactions(database, worker, unused_table());
  views::a_view_waits_for_a_locked_row(database, worker, unused_table());
  views::a_forgotten_view_ends_and_frees_its_rows(database, worker, unused_table());
  views::short_lived_readers_leave_nothing_behind(database, table);
  service::a_callback_waits_for_durability(database, worker, unused_table());
  service::a_callback_can_use_the_database(database, worker, unused_table());
  service::a_pipeline_stays_in_one_leadership(database, worker);
  service::a_peek_passes_busy_rows(database, worker, unused_table());
  a_transaction_sees_its_own_writes(worker, table);
  a_transaction_beyond_a_limit_writes_nothing(worker, table);
  a_worker_that_has_ended_makes_way_for_another(database, table);

  const Receipt read =
      worker.execute([&](Txn& txn) { CHECK(txn.get(table, "c") == "last"); }).value();
  CHECK(final_outcome(database, read) == Outcome::kDurable);
  const mako_raft::View last(database);
  service::a_watcher_sees_each_change(database, worker, unused_table());
  CHECK(throws<mako_raft::ViewUnavailable>([&] { last.get(table, "c"); }, "has shut down"));
  CHECK(throws<mako_raft::ViewUnavailable>([&] { mako_raft::View{database}; }, "has shut down"));
  CHECK(database.outcome(read) == Outcome::kDurable);
  CHECK(!database.wait_until_executing() && !worker.execute([](Txn&) {}) && !database.leader());
}

// The process ends with its input, or if the replica fails.
int take_commands(const std::shared_ptr<Database>& database,
                  const std::vector<std::string>& tables) {
  const auto commands = std::make_shared<Commands>(*database, tables);
  database->start();
  std::thread([database, commands] {
    for (std::string line; std::getline(std::cin, line);) {
      std::istringstream words(line);
      std::cout << commands->answer({std::istream_iterator<std::string>(words), {}}) << std::endl;
    }
    Database::request_exit();
  }).detach();
  Database::wait_for_exit();
  const std::optional<std::string> failure = database->shut_down();
  if (failure) std::cerr << "replica: " + *failure + '\n';
  return failure ? 1 : 0;
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  CHECK(argc >= 4);
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setPaxosProcName(argv[1]);
  settings.setPaxosConfigFile({argv[2]});
  settings.setConfig(new transport::Configuration(argv[3]));
  settings.setNshards(settings.getConfig()->nshards);
  settings.setNthreads(2);
  mako_raft::DatabaseOptions options;
  options.max_pending_bytes = kMaxPendingBytes;
  options.max_view_bytes = views::kMaxBytes;
  if (std::getenv("WORKER_WITHOUT_TIMERS") != nullptr) {
    options.flush_interval = std::chrono::hours(1);
    early_flushes::run_all(*Database::open(options));
    return 0;
  }
  const auto database = Database::open(options);
  if (argc > 4) return take_commands(database, {argv + 4, argv + argc});
  run_tests(*database, argv[1]);
  return 0;
}
