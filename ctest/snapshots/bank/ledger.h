// The bank's database. As in Mako, a log holds the values that a transaction wrote, and replay
// keeps the newest value of each row. Replay is therefore idempotent, and partitions replay in any
// order.
#ifndef BANK_LEDGER_H
#define BANK_LEDGER_H

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>

#include "../host/violation.h"

constexpr uint32_t kAccounts = 1024;
constexpr int64_t kOpeningBalance = 1000;

struct Account {
  int64_t balance = kOpeningBalance;
  uint64_t written_at = 0;
};

// A session is what one partition executes between a start and a stop. Its transfers are numbered
// from 1. No session is ever continued, so later transfers cannot hide a lost one.
//
// A transfer between two shards is one of these in each, with `from` equal to `to`. The payee's has
// session 0, which is not counted.
struct Transfer {
  uint64_t timestamp;
  uint64_t session;
  uint64_t number;
  uint32_t from, to;
  int64_t from_balance, to_balance;
};

struct Tables {
  std::array<Account, kAccounts> accounts;
  std::map<uint64_t, uint64_t> sessions;  // The number of transfers in each.

  int64_t money() const {
    int64_t sum = 0;
    for (const Account& account : accounts) sum += account.balance;
    return sum;
  }

  uint64_t digest() const {
    uint64_t hash = 0;
    const auto add = [&](uint64_t value) { hash = (hash ^ (hash >> 29U)) * 0x100000001b3 + value; };
    for (const Account& account : accounts) {
      add(account.balance);
      add(account.written_at);
    }
    for (const auto& session : sessions) {
      add(session.first);
      add(session.second);
    }
    return hash;
  }
};

class Ledger {
 public:
  // Any partition may use any account, so a transfer reads what other partitions have written.
  Transfer execute(uint64_t session, uint32_t from, uint32_t to, int64_t amount) {
    const std::lock_guard<std::mutex> lock(mutex_);
    Account& payer = tables_.accounts.at(from);
    Account& payee = tables_.accounts.at(to);
    ++clock_;
    undo_records_.push_back({clock_, session, from, to, payer, payee});
    payer = {payer.balance - amount, clock_};
    payee = {payee.balance + amount, clock_};
    return {clock_, session, ++tables_.sessions[session], from, to, payer.balance, payee.balance};
  }

  // In a cluster, a transfer locks its accounts first. It will get a timestamp above `*clock`.
  bool try_lock(uint32_t number, uint64_t* clock = nullptr) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (clock != nullptr) *clock = clock_;
    return locks_.emplace(number, clock_).second;
  }

  void unlock(uint32_t number) {
    const std::lock_guard<std::mutex> lock(mutex_);
    locks_.erase(number);
  }

  // The payer's half of a transfer to a shard whose clock is `theirs`.
  Transfer pay(uint64_t session, uint32_t number, int64_t amount, uint64_t theirs) {
    const std::lock_guard<std::mutex> lock(mutex_);
    Transfer half = post(session, number, -amount, std::max(clock_, theirs) + 1);
    half.number = ++tables_.sessions[session];
    return half;
  }

  Transfer receive(uint32_t number, int64_t amount, uint64_t timestamp) {
    const std::lock_guard<std::mutex> lock(mutex_);
    return post(0, number, amount, timestamp);
  }

  void replay(const Transfer& transfer) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (transfer.session != 0) {
      uint64_t& count = tables_.sessions[transfer.session];
      require(transfer.number <= count + 1, "a transfer is replayed without its predecessor");
      count = std::max(count, transfer.number);
    }
    write_if_newer(transfer.from, {transfer.from_balance, transfer.timestamp});
    write_if_newer(transfer.to, {transfer.to_balance, transfer.timestamp});
  }

  // Removes the transfers above `cut`, the newest first, and returns their number.
  uint64_t undo(uint64_t cut) {
    const std::lock_guard<std::mutex> lock(mutex_);
    uint64_t count = 0;
    for (; !undo_records_.empty(); undo_records_.pop_back()) {
      const UndoRecord& record = undo_records_.back();
      if (record.timestamp <= cut) continue;
      tables_.accounts.at(record.from) = record.payer;
      tables_.accounts.at(record.to) = record.payee;
      const bool is_last = record.session != 0 && --tables_.sessions.at(record.session) == 0;
      if (is_last) tables_.sessions.erase(record.session);
      ++count;
    }
    return count;
  }

  // The transfers up to `timestamp` will never be undone.
  void forget_through(uint64_t timestamp) {
    const std::lock_guard<std::mutex> lock(mutex_);
    while (!undo_records_.empty() && undo_records_.front().timestamp <= timestamp) {
      undo_records_.pop_front();
    }
  }

  // The clock relies on the library alone: neither a replay nor a load advances it.
  void continue_after(uint64_t timestamp) {
    const std::lock_guard<std::mutex> lock(mutex_);
    for (const Account& account : tables_.accounts) {
      require(account.written_at <= timestamp, "the database is newer than the start timestamp");
    }
    clock_ = timestamp;
  }

  // Every later transfer has a higher timestamp.
  uint64_t clock() const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return clock_;
  }

  // The same for those that other shards have begun here. `fastest` is the clock of the cluster.
  uint64_t promisable(uint64_t fastest) {
    const std::lock_guard<std::mutex> lock(mutex_);
    uint64_t lowest = clock_ = std::max(clock_, fastest);
    for (const auto& held : locks_) lowest = std::min(lowest, held.second);
    return lowest;
  }

  Account account(uint32_t number) const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return tables_.accounts.at(number);
  }

  Tables tables() const {
    const std::lock_guard<std::mutex> lock(mutex_);
    return tables_;
  }

  void install(const Tables& tables) {
    const std::lock_guard<std::mutex> lock(mutex_);
    tables_ = tables;
  }

 private:
  // The two accounts as a transfer found them.
  struct UndoRecord {
    uint64_t timestamp;
    uint64_t session;
    uint32_t from, to;
    Account payer, payee;
  };

  Transfer post(uint64_t session, uint32_t number, int64_t amount, uint64_t timestamp) {
    Account& account = tables_.accounts.at(number);
    require(timestamp > account.written_at, "a transfer is not above the one that it overwrites");
    undo_records_.push_back({timestamp, session, number, number, account, account});
    account = {account.balance + amount, timestamp};
    clock_ = std::max(clock_, timestamp);
    return {timestamp, session, 0, number, number, account.balance, account.balance};
  }

  void write_if_newer(uint32_t number, Account value) {
    Account& account = tables_.accounts.at(number);
    if (value.written_at > account.written_at) account = value;
  }

  mutable std::mutex mutex_;
  Tables tables_;
  std::deque<UndoRecord> undo_records_;
  std::map<uint32_t, uint64_t> locks_;  // The clock at which each account was locked.
  uint64_t clock_ = 0;
};

#endif  // BANK_LEDGER_H
