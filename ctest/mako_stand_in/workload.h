// The stand-in's workload. Each transaction increments one shared counter and inserts a row, so it
// depends on the other partition's transactions. A wrong cut leaves fewer rows than the count.
#ifndef MAKO_RAFT_STAND_IN_WORKLOAD_H
#define MAKO_RAFT_STAND_IN_WORKLOAD_H

#include <mako_raft/dbtest.h>

#include <chrono>
#include <string>
#include <string_view>
#include <thread>

#include "../surface/check.h"

namespace stand_in {

constexpr size_t kInitialRows = 600;

struct ThreadScope {
  abstract_db& database;
  ThreadScope(abstract_db& of, bool is_loader) : database(of) { of.thread_init(is_loader, 0); }
  ~ThreadScope() { database.thread_end(); }
};

// If THROW_IN names this kind of thread, it makes a call that the headers refuse.
inline void maybe_throw(abstract_db& database, std::string_view thread) {
  const char* const chosen = std::getenv("THROW_IN");
  if (chosen == nullptr || thread != chosen) return;
  for (int call = 0; call < 2; ++call) database.thread_init(false, 0);
}

// The first warehouse's stock has the counter, and the second's has the rows.
inline void execute(abstract_db* database, const TpccTables& tables) {
  std::string counter = "0";
  tables.stock[0]->get(nullptr, "count", counter);
  const size_t count = std::stoul(counter);
  const size_t rows = stored_rows(*tables.stock[1]);
  const size_t initial_rows = stored_rows(*tables.item);
  const std::string next = std::to_string(count + 1);
  std::string value;
  const bool finds_last_row =
      count == 0 || tables.stock[1]->get(nullptr, std::to_string(count), value);
  const bool finds_next_row = tables.stock[1]->get(nullptr, next, value);
  // The other shard has no counter in that table.
  const bool finds_remote_tables =
      tables.remote_item == nullptr || (tables.remote_item->get(nullptr, "0", value) &&
                                        !tables.remote_stock->get(nullptr, "count", value));
  const std::string new_counter = mako::Encode(next + ".");
  const std::string row = mako::Encode("row");
  tables.stock[0]->put(nullptr, "count", new_counter);
  tables.stock[1]->put(nullptr, next, row);
  database->commit_txn(nullptr);

  // Only a transaction that has committed has read a consistent state. The other worker may have
  // had one uncommitted insert.
  CHECK(initial_rows == kInitialRows && finds_remote_tables);
  CHECK(finds_last_row && !finds_next_row && (rows == count || rows == count + 1));
  if (count % 300 == 299) std::puts("executes");
}

inline int client_key() {
#ifdef STAND_IN_TREE_3F2C08EC
  return TThread::partition;
#else
  const BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  return static_cast<int>(settings.getShardIndex()) * settings.getConfig()->warehouses +
         TThread::partition;
#endif
}

inline void work(abstract_db* database, const TpccTables& tables) {
  const ThreadScope scope(*database, false);
  maybe_throw(*database, "worker");
  if (BenchmarkConfig::getInstance().waits_for_ready_files()) {
    fail("the workers would wait for files of the other shards");
  }
  if (shardClientAll.count(client_key()) == 0) fail("the workers would insert into a map at once");
  str_arena arena;
  while (BenchmarkConfig::getInstance().isRunning()) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));  // limits the load
    database->new_txn(0, arena, nullptr);
    try {
      // After the shutdown, a follower's rows may be those of any moment.
      if (!BenchmarkConfig::getInstance().isRunning())
        throw abstract_db::abstract_abort_exception();
      execute(database, tables);
    } catch (const abstract_db::abstract_abort_exception&) {
      database->abort_txn(nullptr);
    }
  }
  TThread::sclient->statistics();
}

}  // namespace stand_in

// With DIE_WHILE_LOADING, the process exits once half of the initial rows are committed. With
// SUBMIT_BAD_LOG, it commits a log that cannot be replayed.
inline void bench_loader::run() {
  const stand_in::ThreadScope scope(*database, true);
  stand_in::maybe_throw(*database, "loader");
  const std::string initial = mako::Encode("initial");
  str_arena arena;
  if (std::getenv("SUBMIT_BAD_LOG")) {
    const std::string truncated(12, '\0');
    add_log_to_nc(truncated.data(), static_cast<int>(truncated.size()), TThread::partition, 0);
  }
  for (size_t row = 0; row < stand_in::kInitialRows; ++row) {
    if (row == stand_in::kInitialRows / 2 && std::getenv("DIE_WHILE_LOADING")) {
      wait_for_submit(TThread::partition);
      std::puts("dies");
      std::_Exit(0);
    }
    database->new_txn(0, arena, nullptr);
    tables.item->insert(nullptr, std::to_string(row), initial);
    database->commit_txn(nullptr);
  }
}

inline void bench_runner::run() {
  std::thread other(stand_in::work, database, tables);
  stand_in::work(database, tables);
  other.join();
  std::puts("reports");
}

#endif
