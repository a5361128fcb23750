// Tests mako_raft/worker.h on a shard of one replica with two partitions:
//
//   worker PROCESS SHARD_FILE MAKO_SHARD_CONFIG
#include <mako_raft/worker.h>

#include <future>
#include <stdexcept>
#include <string>
#include <thread>

#include "../surface/check.h"

namespace {

using mako_raft::Database;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::Worker;

template <class Error, class Call>
bool throws(const Call& call) {
  try {
    call();
    return false;
  } catch (const Error&) {
    return true;
  }
}

Outcome final_outcome(const Database& database, Receipt receipt) {
  while (database.outcome(receipt) == Outcome::kPending) std::this_thread::yield();
  return database.outcome(receipt);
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

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  CHECK(argc == 4);
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setPaxosProcName(argv[1]);
  settings.setPaxosConfigFile({argv[2]});
  settings.setConfig(new transport::Configuration(argv[3]));
  settings.setNthreads(2);
  const auto database = Database::open();
  Table& table = database->open_table("table");
  CHECK(throws<std::runtime_error>([&] { const Worker early(*database); }));
  database->start();

  Worker worker(*database);
  CHECK(database->wait_until_executing());
  // The other partition has no worker yet, and this one is idle while it waits.
  CHECK(final_outcome(*database, worker.execute([](Txn&) {}).value()) == Outcome::kDurable);
  a_transaction_sees_its_own_writes(worker, table);
  a_transaction_beyond_a_limit_writes_nothing(worker, table);

  const auto write_and_end = [&] {
    return Worker(*database).execute([&](Txn& txn) { txn.put(table, "c", "last"); }).value();
  };
  CHECK(final_outcome(*database, std::async(std::launch::async, write_and_end).get()) ==
        Outcome::kDurable);
  CHECK(throws<std::runtime_error>([&] { std::async(std::launch::async, write_and_end).get(); }));

  const Receipt read =
      worker.execute([&](Txn& txn) { CHECK(txn.get(table, "c") == "last"); }).value();
  CHECK(final_outcome(*database, read) == Outcome::kDurable);
  CHECK(!database->shut_down() && database->outcome(read) == Outcome::kDurable);
  CHECK(!database->wait_until_executing() && !worker.execute([](Txn&) {}));
  return 0;
}
