#include "mako_worker.h"

#include <algorithm>
#include <chrono>
#include <optional>
#include <stdexcept>
#include <string_view>
#include <utility>

#include "discovery.h"
#include "shard_clock.h"

namespace kv {
namespace {

using Clock = std::chrono::steady_clock;
using mako_raft::Txn;

static_assert(Rows::kMaxKeyBytes == Txn::kMaxKeyBytes &&
                  Rows::kMaxValueBytes == Txn::kMaxValueBytes &&
                  Rows::kMaxOperations == Txn::kMaxOperations && Rows::kMaxBytes == Txn::kMaxBytes,
              "both stores must have the same limits");

// After this time, the rest of a batch waits for the other connections.
constexpr std::chrono::seconds kTurn{1};
// A worker looks at one range after this much work, which costs little if no key is overdue.
constexpr std::chrono::milliseconds kSampleInterval{2};
// A removal is a transaction of its own, so it takes longer than one of many writes in a MULTI.
// Without a limit, no client would be served after many keys have expired at once.
constexpr int kSweepTimeFactor = 4;

// A key's slot decides its shard. A scan covers only this one.
class MakoRows : public Rows {
 public:
  MakoRows(Txn& txn, const std::vector<mako_raft::Table*>& tables) : txn_(txn), tables_(tables) {}

  // A round trip for each key would hold up the replies to all clients.
  void prefetch(const Transaction& transaction) {
    if (tables_.size() == 1) return;
    std::vector<Txn::TableKey> rows;
    for (const std::string& key : keys_to_read(transaction)) {
      if (!Keyspace::fits(key)) continue;
      const std::string stored = Keyspace::row_key(key);
      rows.emplace_back(&table_of(stored), stored);
    }
    txn_.prefetch(rows);
  }

  std::optional<std::string> get(const std::string& key) override {
    return txn_.get(table_of(key), key);
  }

  void put(const std::string& key, const std::string& value) override {
    txn_.put(table_of(key), key, value);
  }

  void remove(const std::string& key) override { txn_.remove(table_of(key), key); }

  std::vector<Row> scan(const std::string& from, const std::string& before, size_t limit) override {
    std::vector<Row> rows;
    for (Txn::Row& row : txn_.scan(*tables_[mako_raft::Database::shard()], from, before, limit)) {
      rows.push_back({std::move(row.key), std::move(row.value)});
    }
    return rows;
  }

 private:
  mako_raft::Table& table_of(const std::string& key) const {
    return *tables_[shard_of_row(key, tables_.size())];
  }

  Txn& txn_;
  const std::vector<mako_raft::Table*>& tables_;
};

}  // namespace

size_t shard_of_row(const std::string& row_key, size_t shards) {
  return shards == 1 ? 0 : shard_of(slot_of(Keyspace::key_in(row_key)), shards);
}

MakoWorker::MakoWorker(mako_raft::Database& database, const std::vector<mako_raft::Table*>& tables)
    : worker_(database), tables_(tables) {}

std::vector<HeldReply> MakoWorker::execute(const Batch& batch) {
  const Clock::time_point start = Clock::now();
  const mako_raft::Deadline deadline = start + kTurn;
  std::vector<HeldReply> replies;
  std::optional<mako_raft::Receipt> receipt;
  size_t batch_bytes = 0;
  Transaction transaction;
  for (Reader reader(batch.bytes()); !reader.at_end();) {
    Batch::decode(reader, transaction);
    std::string reply;
    size_t bytes_read = 0;
    const auto attempt = [&](Txn& txn) {
      MakoRows rows(txn, tables_);
      rows.prefetch(transaction);
      Keyspace keys(rows, ShardClock::now());
      reply = kv::execute(transaction, keys);
      bytes_read = keys.bytes_read();
    };
    try {
      receipt = worker_.execute_after(receipt, attempt, deadline);
    } catch (const std::invalid_argument& limit) {
      // Nothing is written, but the error rests on reads.
      receipt = worker_.receipt();
      if (!receipt) throw;
      reply = resp::error(std::string("ERR ") + limit.what());
    } catch (const mako_raft::DeadlineExceeded&) {
      break;
    }
    if (!receipt) break;
    replies.push_back({*receipt, std::move(reply)});
    batch_bytes += bytes_read;
    if (batch_bytes >= kBatchReadBytes || Clock::now() >= deadline) break;
  }
  busy_time_ += Clock::now() - start;
  return replies;
}

// One transaction for the whole range would lose to any busy key in it.
std::optional<Swept> MakoWorker::sweep(uint64_t cursor) {
  const int64_t now = ShardClock::now();
  Swept swept;
  std::vector<std::string> overdue;
  size_t seen = 0;
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (++seen > Keyspace::kMaxScanKeys && Keyspace::cursor_in(key) != cursor) {
      swept.cursor = Keyspace::cursor_in(key);
      return false;
    }
    if (!value.empty() && Keyspace::is_overdue(value, now)) {
      overdue.emplace_back(Keyspace::key_in(key));
    }
    return true;
  };
  mako_raft::Table& table = *tables_[mako_raft::Database::shard()];
  if (!worker_.peek(table, Keyspace::first_row_at(cursor), visit)) return std::nullopt;
  for (const std::string& key : overdue) {
    bool is_gone = false;
    const auto remove_if_overdue = [&](Txn& txn) {
      MakoRows rows(txn, tables_);
      // After a conflict, the other transaction replaces or removes the key, or a later sweep does.
      is_gone = !worker_.has_lost_conflict() && !Keyspace(rows, now).get(key);
    };
    if (!worker_.execute(remove_if_overdue)) return std::nullopt;
    swept.removed += is_gone;
  }
  return swept;
}

void MakoWorker::catch_up_on_sweep() {
  if (busy_time_ < kSampleInterval) return;
  const std::chrono::nanoseconds share = kSweepTimeFactor * std::exchange(busy_time_, {});
  const Clock::time_point end = Clock::now() + std::min<std::chrono::nanoseconds>(share, kTurn);
  size_t removed = 0;
  size_t ranges = 0;
  while (const std::optional<Swept> swept = sweep(random_())) {
    removed += swept->removed;
    if (!is_sweep_behind(removed, ++ranges) || Clock::now() >= end) return;
  }
}

}  // namespace kv
