// The stand-in's workload. Each transaction increments one shared counter and inserts a row, so it
// depends on the other partition's transactions. A wrong cut leaves fewer rows than the count.
#ifndef MAKO_RAFT_STAND_IN_WORKLOAD_H
#define MAKO_RAFT_STAND_IN_WORKLOAD_H

#include <mako_raft/dbtest.h>

#include <chrono>
#include <string>
#include <thread>
#include <vector>

#include "../surface/check.h"

namespace stand_in {

constexpr uint16_t kInitialTable = 1, kCounterTable = 2, kRowTable = 3;
constexpr size_t kInitialRows = 600;

struct Write {
  uint16_t table;
  std::string key;
  std::string value;
};

template <class Number>
std::string bytes_of(Number number) {
  return std::string(reinterpret_cast<const char*>(&number), sizeof number);
}

inline std::string encode(uint32_t timestamp, const std::vector<Write>& writes) {
  std::string body;
  for (const Write& write : writes) {
    body += bytes_of<uint16_t>(write.key.size()) + write.key;
    body += bytes_of<uint16_t>(write.value.size()) + write.value + bytes_of(write.table);
  }
  return bytes_of(timestamp) + bytes_of<uint16_t>(writes.size()) + bytes_of<uint32_t>(body.size()) +
         body;
}

// What follows the timestamp differs from a replayed row, as the link to older versions does.
inline std::string stored(const std::string& value, uint32_t timestamp) {
  return value + bytes_of(timestamp) + std::string(mako::EXTRA_BITS_FOR_VALUE - 4, '*');
}

inline void execute(abstract_db& database, const std::vector<Write>& writes) {
  static thread_local StringAllocator batch;
  pending_batch = &batch;
  const uint32_t timestamp = 10U * sync_util::sync_logger::local_replica_id++;
  for (const Write& write : writes) {
    database.get_index_by_table_id(write.table)->rows[write.key] = stored(write.value, timestamp);
  }
  batch.used += encode(timestamp, writes).copy(batch.bytes + batch.used, std::string::npos);
  batch.latest_commit_timestamp = timestamp;
  // Different sizes keep the partitions from submitting in step.
  if (batch.used > (TThread::partition == 0 ? 100 : 1500)) {
    mako_raft::dbtest::submit_pending_batch();
  }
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
    const auto& counter = database->get_index_by_table_id(kCounterTable)->rows;
    const size_t count = counter.empty() ? 0 : std::stoul(counter.at("count"));
    CHECK(database->get_index_by_table_id(kInitialTable)->rows.size() == kInitialRows);
    CHECK(database->get_index_by_table_id(kRowTable)->rows.size() == count);
    const std::string next = std::to_string(count + 1);
    execute(*database, {{kCounterTable, "count", next + "."}, {kRowTable, next, "row"}});
    if (count % 300 == 299) std::puts("executes");
    database->commit_txn(nullptr);
  }
}

}  // namespace stand_in

// With DIE_WHILE_LOADING, the process exits once half of the initial rows are committed. With
// SUBMIT_BAD_LOG, it commits a log that cannot be replayed.
inline void bench_loader::run() {
  const stand_in::ThreadScope scope(*database, true);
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
    if (database->get_index_by_table_id(stand_in::kInitialTable)->rows.count(key) == 0) {
      stand_in::execute(*database, {{stand_in::kInitialTable, key, "initial"}});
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
