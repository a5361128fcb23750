// Runs random transactions on lists, and records them for a check of strict serializability.
// process_test/src/history/ drives it, on the stand-in or on Mako. Read group.h first.
//
//   mako_lists PROCESS SHARD_FILE MAKO_SHARD_CONFIG WORKERS DIRECTORY INCARNATION ORIGIN_NS
//
// INCARNATION differs for every start of any process. ORIGIN_NS is the start of the test on
// CLOCK_MONOTONIC. The process shuts down at the end of its input.
//
//   input    output
//            "durable NS" regularly, for a transaction across shards that was invoked at NS
//   ballast  nothing. The leader writes large rows outside the history, to fill the Raft log
//   stop     "stopped" from each worker, once all its outcomes are final
//   read     "has read" from the leader, once its read of the whole shard is durable
#include <mako_raft/worker.h>

#include <atomic>
#include <chrono>
#include <cinttypes>
#include <cstdint>
#include <cstdio>
#include <deque>
#include <exception>
#include <iostream>
#include <memory>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "group.h"
#include "recorder.h"
#include "workload.h"

namespace lists_test {
namespace {

using mako_raft::Database;
using mako_raft::Outcome;
using mako_raft::Receipt;
using mako_raft::Txn;
using std::chrono::milliseconds;

enum class Stage { kRun, kStop, kRead };
std::atomic<Stage> stage{Stage::kRun};
std::atomic<bool> wants_ballast{false};

mako_raft::Deadline after(std::chrono::microseconds time) {
  return std::chrono::steady_clock::now() + time;
}

// A transaction's function throws it after its writes.
struct Rollback : std::exception {};

// Records the outcomes of one worker's transactions as they become final.
class Pending {
 public:
  Pending(Database& database, Recorder& recorder) : database_(database), recorder_(recorder) {}

  // For the recorder's current attempt.
  void add(Receipt receipt, bool spans_shards) {
    waiting_.push_back({receipt, recorder_.keep(), recorder_.invoked_ns(), spans_shards});
  }

  void poll() {
    for (; !waiting_.empty(); waiting_.pop_front()) {
      const Waiting& first = waiting_.front();
      const Outcome outcome = database_.outcome(first.receipt);
      if (outcome == Outcome::kPending) return;
      if (outcome != Outcome::kDurable) ++failures_;
      if (outcome == Outcome::kUnknown) continue;
      const bool is_durable = outcome == Outcome::kDurable;
      recorder_.complete(first.ticket, is_durable ? Ending::kDurable : Ending::kDropped);
      if (is_durable && first.spans_shards && ++durable_across_shards_ % kReportEvery == 0) {
        std::printf("durable %" PRIu64 "\n", first.invoked_ns);
      }
    }
  }

  void wait(mako_raft::Deadline deadline = mako_raft::Deadline::max()) {
    for (poll(); !waiting_.empty(); poll()) {
      if (database_.wait_for_outcome(waiting_.front().receipt, deadline) == Outcome::kPending)
        break;
    }
  }

  // The number of outcomes so far that are not kDurable.
  uint64_t failures() const { return failures_; }

 private:
  static constexpr uint64_t kReportEvery = 16;

  struct Waiting {
    Receipt receipt;
    Recorder::Ticket ticket;
    uint64_t invoked_ns;
    bool spans_shards;
  };

  Database& database_;
  Recorder& recorder_;
  std::deque<Waiting> waiting_;
  uint64_t durable_across_shards_ = 0;
  uint64_t failures_ = 0;
};

// The thread of one worker.
class Client {
 public:
  Client(Database& database, const KeySpace& keys, const std::string& directory,
         uint32_t incarnation, uint32_t id)
      : database_(database),
        keys_(keys),
        id_(id),
        worker_(database),
        recorder_(directory, incarnation * database.workers() + id),
        pending_(database, recorder_),
        random_(recorder_.id().recorder) {}

  void run() {
    for (; stage == Stage::kRun && !database_.has_shut_down(); pending_.poll()) {
      if (wants_ballast.exchange(false)) write_ballast();
      if (database_.wait_until_executing(milliseconds(50))) execute_random_transaction();
    }
    pending_.wait();
    std::puts("stopped");
    while (!database_.has_shut_down()) {
      if (id_ == 0 && stage == Stage::kRead && read_whole_shard()) {
        std::puts("has read");
        return;
      }
      std::this_thread::sleep_for(milliseconds(10));
    }
  }

 private:
  bool one_in(uint32_t times) { return random_() % times == 0; }

  void execute_random_transaction() {
    const auto seed = static_cast<uint32_t>(random_());
    const Purpose purpose = one_in(16) ? Purpose::kThrows : Purpose::kOrdinary;
    const auto deadline = after(one_in(16) ? std::chrono::microseconds(200) : milliseconds(100));
    bool spans_shards = false;
    const auto function = [&](Txn& txn) {
      recorder_.begin_attempt();
      RandomTransaction transaction(txn, recorder_, keys_, seed);
      transaction.run(Database::shard() * database_.workers() + id_);
      spans_shards = transaction.spans_shards();
      recorder_.write(purpose);
      if (purpose == Purpose::kThrows) throw Rollback();
    };
    std::optional<Receipt> receipt;
    try {
      receipt = worker_.execute(function, deadline);
    } catch (const Rollback&) {
      receipt = worker_.receipt();
    } catch (const mako_raft::DeadlineExceeded&) {
      receipt = std::nullopt;
    }
    if (!receipt) return recorder_.discard();
    pending_.add(*receipt, spans_shards);
    // A worker that waits makes no call, so its promises pass a transaction that another shard may
    // not have installed yet. The driver cuts the connection at such a moment.
    if (one_in(128)) pending_.wait(after(milliseconds(500)));
  }

  void write_ballast() {
    worker_.execute([&](Txn& txn) {
      for (const char* const key : {"ballast 1", "ballast 2", "ballast 3", "ballast 4"}) {
        txn.put(keys_.shards()[Database::shard()].counters, key,
                std::string(Txn::kMaxValueBytes, '.'));
      }
    });
  }

  // Returns whether all its transactions are durable.
  bool read_whole_shard() {
    const uint64_t failures = pending_.failures();
    const uint32_t last = keys_.newest_group();
    for (uint32_t number = 0; number <= last; ++number) {
      const std::optional<Receipt> receipt = worker_.execute([&](Txn& txn) {
        recorder_.begin_attempt();
        read_whole_group({txn, recorder_, keys_.shards()[Database::shard()], number},
                         number == last);
        recorder_.write(Purpose::kFinalRead);
      });
      if (!receipt) {
        recorder_.discard();
        pending_.wait();
        return false;
      }
      pending_.add(*receipt, /*spans_shards=*/false);
    }
    pending_.wait();
    return pending_.failures() == failures;
  }

  Database& database_;
  const KeySpace& keys_;
  const uint32_t id_;
  mako_raft::Worker worker_;
  Recorder recorder_;
  Pending pending_;
  std::mt19937 random_;
};

void follow_input() {
  for (std::string line; std::getline(std::cin, line);) {
    if (line == "ballast") wants_ballast = true;
    if (line == "stop") stage = Stage::kStop;
    if (line == "read") stage = Stage::kRead;
  }
  Database::request_exit();
}

void run(const std::vector<std::string>& arguments) {
  BenchmarkConfig& settings = BenchmarkConfig::getInstance();
  settings.setPaxosProcName(arguments[0]);
  settings.setPaxosConfigFile({arguments[1]});
  settings.setConfig(new transport::Configuration(arguments[2]));
  settings.setNshards(settings.getConfig()->nshards);
  settings.setNthreads(std::stoul(arguments[3]));
  const std::string& directory = arguments[4];
  const auto incarnation = static_cast<uint32_t>(std::stoul(arguments[5]));

  const std::shared_ptr<Database> database = Database::open();
  std::vector<ShardTables> shards;
  shards.reserve(Database::shards());
  for (uint32_t shard = 0; shard < Database::shards(); ++shard) {
    shards.push_back(
        {shard, database->open_table("lists", shard), database->open_table("counters", shard)});
  }
  const KeySpace keys(std::move(shards), std::stoull(arguments[6]));
  database->start();
  std::vector<std::thread> workers;
  workers.reserve(database->workers());
  for (uint32_t id = 0; id < database->workers(); ++id) {
    workers.emplace_back([&, id] { Client(*database, keys, directory, incarnation, id).run(); });
  }
  std::thread(follow_input).detach();

  Database::wait_for_exit();
  const std::optional<std::string> failure = database->shut_down();
  for (std::thread& worker : workers) worker.join();
  if (failure) throw std::runtime_error(*failure);
}

}  // namespace
}  // namespace lists_test

int main(int argc, char** argv) try {
  if (argc != 8) {
    std::fputs(
        "usage: mako_lists PROCESS SHARD_FILE MAKO_SHARD_CONFIG WORKERS DIRECTORY INCARNATION "
        "ORIGIN_NS\n",
        stderr);
    return 2;
  }
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  lists_test::run({argv + 1, argv + argc});
  return 0;
} catch (const std::exception& error) {
  std::fprintf(stderr, "mako_lists: %s\n", error.what());
  return 1;
}
