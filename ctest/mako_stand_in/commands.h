// A replica that executes one command for each line of its input, and prints one line as the reply.
// An error is replied as "error: MESSAGE". A table is written SHARD/NAME.
#ifndef MAKO_RAFT_STAND_IN_COMMANDS_H
#define MAKO_RAFT_STAND_IN_COMMANDS_H

#include <mako_raft/view.h>
#include <mako_raft/worker.h>

#include <chrono>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "checks.h"
#include "other_worker.h"

class Commands {
 public:
  Commands(mako_raft::Database& database, const std::vector<std::string>& table_names)
      : database_(database) {
    for (const std::string& name : table_names) {
      for (uint32_t shard = 0; shard < mako_raft::Database::shards(); ++shard) {
        tables_[std::to_string(shard) + '/' + name] = &database.open_table(name, shard);
      }
    }
  }

  // After the word "once", a command does not retry or wait.
  std::string answer(std::vector<std::string> words) try {
    const bool is_once = words.at(0) == "once";
    if (is_once) words.erase(words.begin());
    deadline_ = is_once ? std::chrono::steady_clock::now() : mako_raft::kNoDeadline;
    return words.size() == 1 ? answer_for_replica(words[0]) : answer_for_table(words);
  } catch (const std::runtime_error& error) {
    return std::string("error: ") + error.what();
  }

 private:
  using Table = mako_raft::Table;
  using Txn = mako_raft::Txn;

  static std::string key_of(size_t number) { return "key " + std::to_string(1'000'000 + number); }

  std::string answer_for_replica(const std::string& verb) {
    if (verb == "leader") return database_.leader().value_or(mako_raft::ShardLeader{}).name;
    if (verb == "blocks") return std::to_string(stand_in::live_blocks);
    if (verb == "nodes") return std::to_string(stand_in::allocated_nodes);
    CHECK(database_.wait_until_executing());
    if (verb == "epoch") return std::to_string(mako_raft::Cluster().epoch());
    CHECK(verb == "block" || verb == "unblock");
    verb == "block" ? void(blocked_.emplace(database_)) : blocked_.reset();
    return "done";
  }

  std::string answer_for_table(const std::vector<std::string>& words) {
    const std::string& verb = words[0];
    Table& table = *tables_.at(words[1]);
    const auto number = [&](size_t index) { return std::stoul(words.at(index)); };
    if (verb == "rows") return std::to_string(stand_in::stored_rows(table));
    if (verb == "get") return get(table, words.at(2));
    if (verb == "view") return view(table, words.at(2), mako_raft::Freshness::kLinearizable);
    if (verb == "stale") return view(table, words.at(2), mako_raft::Freshness::kStale);
    if (verb == "put") return put_everywhere(words);
    if (verb == "fill") return fill(table, number(2), number(3));
    if (verb == "clear") return clear(table);
    if (verb == "flood") return flood(table);
    if (verb == "queue") return use_as_queue(table, number(2));
    if (verb == "scan") return scan(table, number(2), number(3));
    if (verb == "middle") return read_middle(table);
    CHECK(verb == "phantom");
    return scan_beside_an_insert(table, number(2), words.at(3));
  }

  // Returns when the transaction is durable.
  void execute(const Function& function) {
    for (mako_raft::Worker worker(database_);;) {
      CHECK(database_.wait_until_executing());
      const std::optional<mako_raft::Receipt> receipt = worker.execute(function, deadline_);
      if (receipt && database_.wait_for_outcome(*receipt) == mako_raft::Outcome::kDurable) return;
    }
  }

  std::string get(Table& table, const std::string& key) {
    std::string value;
    execute([&](Txn& txn) { value = txn.get(table, key).value_or("absent"); });
    return value;
  }

  std::string view(Table& table, const std::string& key, mako_raft::Freshness freshness) {
    const std::chrono::milliseconds timeout(deadline_ == mako_raft::kNoDeadline ? 30'000 : 200);
    return mako_raft::View(database_, freshness, timeout).get(table, key).value_or("absent");
  }

  // put TABLE... KEY VALUE
  std::string put_everywhere(const std::vector<std::string>& words) {
    execute([&](Txn& txn) {
      for (size_t index = 1; index + 2 < words.size(); ++index) {
        txn.put(*tables_.at(words[index]), words[words.size() - 2], words.back());
      }
    });
    return "done";
  }

  // Each value begins with its key.
  std::string fill(Table& table, size_t rows, size_t padding) {
    execute([&](Txn& txn) {
      for (size_t row = 0; row < rows; ++row) {
        txn.put(table, key_of(row), key_of(row) + std::string(padding, '.'));
      }
    });
    return "done";
  }

  std::string clear(Table& table) {
    execute([&](Txn& txn) {
      for (const Txn::Row& row : txn.scan(table, "", "", SIZE_MAX)) txn.remove(table, row.key);
    });
    return "done";
  }

  // Writes until the limit of pending bytes stops it.
  std::string flood(Table& table) {
    const std::string value(Txn::kMaxValueBytes, 'x');
    mako_raft::Worker worker(database_);
    for (int count = 0; count < 1'000; ++count) {
      worker.execute([&](Txn& txn) { txn.put(table, "flood", value); }, deadline_);
    }
    return "done";
  }

  // One thread inserts the rows, and another removes them. One further row stays for each call.
  std::string use_as_queue(Table& table, size_t rows) {
    constexpr size_t kRowsAtOnce = 100;
    std::thread producer([&, first = queued_] {
      for (size_t next = first; next < first + rows; next += kRowsAtOnce) {
        execute([&](Txn& txn) {
          for (size_t i = 0; i < kRowsAtOnce; ++i) txn.put(table, key_of(next + i), "value");
        });
      }
    });
    for (const size_t end = queued_ + rows; queued_ < end;) {
      std::vector<Txn::Row> taken;
      execute([&](Txn& txn) {
        taken = txn.scan(table, "key", "", kRowsAtOnce);
        for (const Txn::Row& row : taken) txn.remove(table, row.key);
      });
      for (const Txn::Row& row : taken) CHECK(row.key == key_of(queued_++));
    }
    producer.join();
    execute([&](Txn& txn) { txn.put(table, "after " + std::to_string(queued_), "value"); });
    return "done";
  }

  // Replies how many of the rows of `fill` a Txn has found after it has removed the first ones, and
  // how many rows Mako's interface has found. That transaction writes nothing.
  std::string scan(Table& table, size_t removed, size_t limit) {
    struct Rollback {};
    std::vector<Txn::Row> rows;
    std::vector<Txn::Row> last;
    KeyCollector all;
    try {
      execute([&](Txn& txn) {
        for (size_t row = 0; row < removed; ++row) txn.remove(table, key_of(row));
        rows = txn.scan(table, "key", "kez", limit);
        all.keys.clear();
        table.scan(nullptr, "key", nullptr, all, nullptr);
        last = txn.reverse_scan(table, "key", "kez", limit);
        throw Rollback();
      });
    } catch (const Rollback&) {
      for (size_t i = 0; i < all.keys.size(); ++i) CHECK(all.keys[i] == key_of(i));
      CHECK(last.size() == rows.size());
      for (size_t i = 0; i < rows.size(); ++i) {
        CHECK(last[i].key == key_of(all.keys.size() - 1 - i));
        CHECK(rows[i].key == key_of(removed + i) && rows[i].value.rfind(rows[i].key, 0) == 0);
      }
    }
    return std::to_string(rows.size()) + " of " + std::to_string(all.keys.size());
  }

  std::string read_middle(Table& table) {
    std::string value;
    execute([&](Txn&) { table.scanRemoteOne(nullptr, "", "", value); });
    return value;
  }

  // Replies how many attempts the scan has taken.
  std::string scan_beside_an_insert(Table& table, size_t limit, const std::string& key) {
    int attempts = 0;
    execute([&](Txn& txn) {
      txn.scan(table, "", "", limit);
      if (++attempts == 1) execute_elsewhere(database_, [&](Txn& it) { it.put(table, key, "1"); });
    });
    return std::to_string(attempts);
  }

  mako_raft::Database& database_;
  std::map<std::string, Table*> tables_;
  mako_raft::Deadline deadline_;
  std::optional<BlockedWorker> blocked_;
  size_t queued_ = 0;
};

#endif
