#include "mako_worker.h"

#include <chrono>
#include <optional>
#include <stdexcept>
#include <string_view>
#include <utility>

#include "discovery.h"

namespace kv {
namespace {

using mako_raft::Txn;

static_assert(Rows::kMaxKeyBytes == Txn::kMaxKeyBytes &&
                  Rows::kMaxValueBytes == Txn::kMaxValueBytes &&
                  Rows::kMaxOperations == Txn::kMaxOperations && Rows::kMaxBytes == Txn::kMaxBytes,
              "both stores must have the same limits");

// After this time or this much data, the rest of a batch waits for the other connections.
constexpr std::chrono::seconds kTurn{1};
constexpr size_t kBatchReadBytes = 1 << 20;
// Looking at four keys for each write keeps the overdue ones below a quarter of all.
constexpr size_t kWritesPerSweep = Keyspace::kMaxScanKeys / 4;
// It has always passed, so a sweep makes one attempt and never waits.
constexpr mako_raft::Deadline kAtOnce;

// A key's slot decides its shard. A scan covers only this one.
class MakoRows : public Rows {
 public:
  MakoRows(Txn& txn, const std::vector<mako_raft::Table*>& tables) : txn_(txn), tables_(tables) {}

  size_t expiring_writes() const { return expiring_writes_; }

  std::optional<std::string> get(const std::string& key) override {
    return txn_.get(table_of(key), key);
  }

  void put(const std::string& key, std::string value) override {
    txn_.put(table_of(key), key, value);
    expiring_writes_ += Keyspace::deadline_in(value) != 0;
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
    if (tables_.size() == 1) return *tables_[0];
    return *tables_[shard_of(slot_of(Keyspace::key_in(key)), tables_.size())];
  }

  Txn& txn_;
  const std::vector<mako_raft::Table*>& tables_;
  size_t expiring_writes_ = 0;
};

}  // namespace

MakoWorker::MakoWorker(mako_raft::Database& database, const std::vector<mako_raft::Table*>& tables)
    : worker_(database), tables_(tables) {}

std::vector<HeldReply> MakoWorker::execute(const std::vector<Transaction>& batch) {
  const mako_raft::Deadline deadline = std::chrono::steady_clock::now() + kTurn;
  std::vector<HeldReply> replies;
  std::optional<mako_raft::Receipt> receipt;
  size_t batch_bytes = 0;
  for (const Transaction& transaction : batch) {
    std::string reply;
    size_t bytes_read = 0, expiring_writes = 0;
    const auto attempt = [&](Txn& txn) {
      MakoRows rows(txn, tables_);
      Keyspace keys(rows, wall_clock());
      reply = kv::execute(transaction, keys);
      bytes_read = keys.bytes_read();
      expiring_writes = rows.expiring_writes();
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
    unswept_writes_ += expiring_writes;
    batch_bytes += bytes_read;
    if (batch_bytes >= kBatchReadBytes || std::chrono::steady_clock::now() >= deadline) break;
  }
  return replies;
}

// One transaction for the whole range would lose to any busy key in it.
Swept MakoWorker::sweep(uint64_t cursor) {
  const int64_t now = wall_clock();
  Swept swept;
  std::vector<std::string> overdue;
  size_t seen = 0;
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (++seen > Keyspace::kMaxScanKeys && Keyspace::cursor_in(key) != cursor) {
      swept.cursor = Keyspace::cursor_in(key);
      return false;
    }
    if (Keyspace::is_overdue(value, now)) overdue.emplace_back(Keyspace::key_in(key));
    return true;
  };
  try {
    mako_raft::Table& table = *tables_[mako_raft::Database::shard()];
    if (!worker_.peek(table, Keyspace::first_row_at(cursor), visit, kAtOnce)) return {cursor, 0};
  } catch (const mako_raft::DeadlineExceeded&) {
    return {cursor, 0};
  }
  for (const std::string& key : overdue) swept.removed += remove_if_overdue(key);
  return swept;
}

void MakoWorker::sweep_for_writes() {
  for (; unswept_writes_ >= kWritesPerSweep; unswept_writes_ -= kWritesPerSweep) sweep(random_());
}

bool MakoWorker::remove_if_overdue(const std::string& key) {
  bool is_gone = false;
  const auto read = [&](Txn& txn) {
    MakoRows rows(txn, tables_);
    is_gone = !Keyspace(rows, wall_clock()).get(key);
  };
  try {
    return worker_.execute(read, kAtOnce) && is_gone;
  } catch (const mako_raft::DeadlineExceeded&) {
    // Another transaction is replacing or removing the key, or a later sweep will.
    return false;
  }
}

}  // namespace kv
