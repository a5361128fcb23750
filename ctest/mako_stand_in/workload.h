// The stand-in's workload. Each transaction increments one shared counter and inserts a row, so it
// depends on the other partition's transactions. A wrong cut leaves fewer rows than the count.
#ifndef MAKO_RAFT_STAND_IN_WORKLOAD_H
#define MAKO_RAFT_STAND_IN_WORKLOAD_H

#include <mako_raft/dbtest.h>

#include <chrono>
#include <string>
#include <thread>

#include "../surface/check.h"

namespace stand_in {

constexpr uint16_t kInitialTable = 1, kCounterTable = 2, kRowTable = 3;
constexpr size_t kInitialRows = 600;

inline mbta_ordered_index& table(abstract_db* database, int id) {
  return static_cast<mbta_ordered_index&>(*database->get_index_by_table_id(id));
}

struct ThreadScope {
  abstract_db& database;
  ThreadScope(abstract_db& of, bool is_loader) : database(of) { of.thread_init(is_loader, 0); }
  ~ThreadScope() { database.thread_end(); }
};

inline void work(abstract_db* database) {
  const ThreadScope scope(*database, false);
  str_arena arena;
  while (BenchmarkConfig::getInstance().isRunning()) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));  // limits the load
    database->new_txn(0, arena, nullptr);
    // After the shutdown, a follower's rows may be those of any moment.
    if (!BenchmarkConfig::getInstance().isRunning()) return database->abort_txn(nullptr);
    std::string counter = "0";
    table(database, kCounterTable).get(nullptr, "count", counter);
    const size_t count = std::stoul(counter);
    CHECK(table(database, kInitialTable).size() == kInitialRows);
    CHECK(table(database, kRowTable).size() == count);
    const std::string next = std::to_string(count + 1);
    table(database, kCounterTable).put(nullptr, "count", mako::Encode(next + "."));
    table(database, kRowTable).put(nullptr, next, mako::Encode("row"));
    if (count % 300 == 299) std::puts("executes");
    try {
      database->commit_txn(nullptr);
    } catch (const abstract_db::abstract_abort_exception&) {
      database->abort_txn(nullptr);
    }
  }
}

}  // namespace stand_in

// With DIE_WHILE_LOADING, the process exits once half of the initial rows are committed. With
// SUBMIT_BAD_LOG, it commits a log that cannot be replayed.
inline void bench_loader::run() {
  const stand_in::ThreadScope scope(*database, true);
  mbta_ordered_index& table = stand_in::table(database, stand_in::kInitialTable);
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
    const std::string key = std::to_string(row);
    if (std::string value; !table.get(nullptr, key, value)) {
      table.put(nullptr, key, mako::Encode("initial"));
    }
    database->commit_txn(nullptr);
  }
}

inline void bench_runner::run() {
  std::thread other(stand_in::work, database);
  stand_in::work(database);
  other.join();
  std::puts("reports");
}

#endif
