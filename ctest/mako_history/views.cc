// Writes random rows and reads them through views, and records both for a comparison with a model.
// process_test/src/cases/surface/views/ drives it, on the stand-in or on Mako.
//
//   mako_views PROCESS SHARD_FILE RECORD_FILE
//
// All processes append their lines to one RECORD_FILE. Times are on CLOCK_MONOTONIC.
//
//   commit ID PREVIOUS TIMESTAMP SHARD/KEY=LENGTH...   before a commit, which may still abort
//   durable ID TIME                                    once it is acknowledged
//   view SHARD TIME TIMESTAMP KEY=ID:LENGTH...         TIME is before it opened, and 0 if it is
//   stale last ID                                            a worker's last transaction, after
//   "stop"
//
// PREVIOUS is the same worker's last surviving transaction, and the LENGTH 0 is a removal. The
// process prints "read" after each view, and "executes" when it leads. After the input "stop", the
// leader prints "stopped" once for each worker.
#include <fcntl.h>
#include <mako_raft/view.h>
#include <mako_raft/worker.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <climits>
#include <cstdint>
#include <cstdio>
#include <iostream>
#include <map>
#include <optional>
#include <random>
#include <string>
#include <thread>
#include <vector>

#include "../surface/check.h"

namespace {

using mako_raft::Database;
using mako_raft::Freshness;
using mako_raft::Outcome;
using mako_raft::Table;
using mako_raft::Txn;
using mako_raft::View;
using std::to_string;
using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;

constexpr unsigned kKeys = 100;

int record_file = -1;
std::atomic<bool> is_stopping{false};

struct Tables {
  // By shard.
  std::vector<Table*> rows;
  Table& journal;
};

void record(std::string line) {
  line += '\n';
  CHECK(write(record_file, line.data(), line.size()) == static_cast<ssize_t>(line.size()));
}

std::string now() {
  return to_string(std::chrono::nanoseconds(Clock::now().time_since_epoch()).count());
}

uint64_t random_below(uint64_t limit) {
  static thread_local std::mt19937_64 random(std::random_device{}());
  return random() % limit;
}

// Some share a prefix that gives them a layer of their own in Masstree.
std::string key_of(uint64_t number) { return std::string(number % 3 * 9, 'k') + to_string(number); }

std::string value_of(const std::string& id, size_t length) {
  std::string value;
  while (value.size() < length) value += id + ' ';
  value.resize(length);
  return value;
}

class Writer {
 public:
  Writer(Database& database, const Tables& tables, uint32_t number)
      : database_(database), tables_(tables), name_(to_string(number)) {}

  void run() {
    while (!is_stopping && !database_.has_shut_down()) {
      if (database_.wait_until_executing(milliseconds(50))) write_once();
    }
    while (!database_.has_shut_down()) {
      if (database_.wait_until_executing(milliseconds(50)) && record_last()) return;
    }
  }

 private:
  void write_once() try {
    const auto receipt =
        worker_.execute([this](Txn& txn) { attempt(txn); }, Clock::now() + milliseconds(100));
    if (!receipt) return;
    database_.on_outcome(*receipt, [id = id_](Outcome outcome) {
      if (outcome == Outcome::kDurable) record("durable " + id + ' ' + now());
    });
    // This bounds the records, and leaves the cores to the readers.
    if (random_below(8) == 0) database_.wait_for_outcome(*receipt, Clock::now() + milliseconds(20));
  } catch (const mako_raft::DeadlineExceeded&) {
    return;
  }

  void attempt(Txn& txn) {
    id_ = to_string(1 + random_below(UINT64_MAX));
    previous_ = txn.get(tables_.journal, name_).value_or("0");
    txn.put(tables_.journal, name_, id_);
    writes_.clear();
    for (uint64_t left = 1 + random_below(4); left > 0; --left) {
      const uint64_t shard =
          random_below(8) == 0 ? random_below(Database::shards()) : Database::shard();
      const std::string key = key_of(random_below(1 + random_below(kKeys)));
      const size_t length = random_below(3) == 0 ? 0 : 24 + random_below(1U << random_below(13));
      Table& table = *tables_.rows[shard];
      length == 0 ? txn.remove(table, key) : txn.put(table, key, value_of(id_, length));
      writes_ += ' ' + to_string(shard) + '/' + key + '=' + to_string(length);
    }
    record_step_.add_to_transaction();
  }

  bool record_commit() const {
    const uint64_t timestamp =
        uint64_t{TThread::txn->tid_unique_} * mako_raft::detail::kTimestampStep;
    record("commit " + id_ + ' ' + previous_ + ' ' + to_string(timestamp) + writes_);
    return true;
  }

  bool record_last() {
    std::string last;
    const auto receipt =
        worker_.execute([&](Txn& txn) { last = txn.get(tables_.journal, name_).value_or("0"); });
    if (!receipt || database_.wait_for_outcome(*receipt) != Outcome::kDurable) return false;
    record("last " + last);
    std::puts("stopped");
    return true;
  }

  Database& database_;
  const Tables& tables_;
  const std::string name_;
  mako_raft::Worker worker_{database_};
  std::string id_, previous_, writes_;
  const mako_raft::detail::CommitStep record_step_{[this] { return record_commit(); }};
};

// Reads all rows in one of three ways, and describes them in their order.
std::string read_rows(const View& view, Table& table) {
  std::map<std::string, std::string> rows;
  const auto add = [&](std::string_view key, std::string_view value) {
    const std::string id(value.substr(0, value.find(' ')));
    CHECK(value == value_of(id, value.size()));
    CHECK(rows.emplace(key, id + ':' + to_string(value.size())).second);
    return true;
  };
  const uint64_t way = random_below(3);
  if (way == 0) view.scan(table, "", "", add);
  if (way == 1) view.reverse_scan(table, "", "", add);
  for (uint64_t number = 0; way == 2 && number < kKeys; ++number) {
    if (const auto value = view.get(table, key_of(number))) add(key_of(number), *value);
  }
  std::string text;
  for (const auto& [key, value] : rows) text.append(" ").append(key).append("=").append(value);
  return text;
}

// Each view is read several times, so that writes and faults overtake it.
void read_views(const Database& database, Table& table, int reads, milliseconds pause) {
  while (!database.has_shut_down()) {
    const bool is_stale = random_below(2) == 0;
    const std::string head =
        "view " + to_string(Database::shard()) + ' ' + (is_stale ? "0" : now());
    try {
      const View view(database, is_stale ? Freshness::kStale : Freshness::kLinearizable);
      for (int round = 0; round < reads; ++round) {
        record(head + ' ' + to_string(view.timestamp()) + read_rows(view, table));
        std::this_thread::sleep_for(pause);
      }
      std::puts("read");
    } catch (const mako_raft::ViewUnavailable& error) {
      std::fprintf(stderr, "%s\n", error.what());
      CHECK(std::string(error.what()).find("not kept") == std::string::npos);
      std::this_thread::sleep_for(milliseconds(10));
    }
  }
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main(int argc, char** argv) {
  CHECK(argc == 4);
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  record_file = open(argv[3], O_WRONLY | O_APPEND | O_CREAT, 0600);
  const auto database = Database::open(argv[1], {argv[2]});
  std::vector<Table*> rows;
  rows.reserve(Database::shards());
  for (uint32_t shard = 0; shard < Database::shards(); ++shard) {
    rows.push_back(&database->open_table("rows", shard));
  }
  const Tables tables = {rows, database->open_table("journal")};
  database->start();
  database->watch_state([](const mako_raft::DatabaseState& state) {
    if (state.is_executing) std::puts("executes");
  });

  std::vector<std::thread> threads;
  threads.reserve(database->workers());
  for (uint32_t number = 0; number < database->workers(); ++number) {
    threads.emplace_back([&, number] { Writer(*database, tables, number).run(); });
  }
  Table& own_rows = *rows[Database::shard()];
  threads.emplace_back([&] { read_views(*database, own_rows, 4, milliseconds(10)); });
  threads.emplace_back([&] { read_views(*database, own_rows, 8, milliseconds(200)); });
  // These views last until they are ended.
  threads.emplace_back([&] { read_views(*database, own_rows, INT_MAX, milliseconds(200)); });
  for (std::string line; std::getline(std::cin, line);) is_stopping = line == "stop";
  const std::optional<std::string> failure = database->shut_down();
  for (std::thread& thread : threads) thread.join();
  return failure ? 1 : 0;
}
