// One SQLite file as the state of a shard. A log is a time and SQL text.
#ifndef SQLITE_SERVICE_DATABASE_H
#define SQLITE_SERVICE_DATABASE_H

#include <fcntl.h>
#include <mako_raft/shard.h>
#include <sqlite3.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <functional>
#include <mutex>
#include <vector>

#include "connection.h"

// Any thread may call the methods. They throw if the file fails.
class Database {
 public:
  // Is told the slot and the size of the file whenever that is durable.
  using Report = std::function<void(uint64_t slot, uint64_t bytes)>;

  explicit Database(const std::string& path) : path_(std::filesystem::absolute(path)) {
    open();
    std::filesystem::remove(load_path());
  }

  // Every replica runs the SQL with the clock of the one that has accepted it.
  static std::string log_of(const std::string& sql) {
    return std::to_string(Connection::now_ms()) + ' ' + sql;
  }

  // Adds a log to the open transaction. Its statements take effect together or not at all.
  std::string apply(const std::string& log) {
    const std::lock_guard lock(mutex_);
    if (!sql_->is_in_transaction()) sql_->run("BEGIN");
    const Connection::Answer answer = execute(log);
    if (answer.is_ok) {
      batch_.push_back(log);
    } else if (!sql_->is_in_transaction()) {
      // A conflict clause or a trigger has rolled back the earlier logs too.
      sql_->run("BEGIN");
      for (const std::string& earlier : batch_) execute(earlier);
    }
    return answer.json;
  }

  // The slot is in the same transaction as the data, so no log is applied twice after a crash.
  void commit(uint64_t slot, const Report& report) {
    const std::lock_guard lock(mutex_);
    sql_->run("UPDATE _raft SET slot = " + std::to_string(slot) + "; COMMIT");
    batch_.clear();
    slot_ = slot;
    report(slot_, sql_->file_bytes());
  }

  void report_to(const Report& report) {
    const std::lock_guard lock(mutex_);
    report(slot_, sql_->file_bytes());
  }

  std::string read(const std::string& query) {
    const std::lock_guard lock(mutex_);
    if (!sql_) throw std::runtime_error("the database cannot be opened");
    return sql_->answer(query, Connection::now_ms(), Connection::kMayRead).json;
  }

  // Later transactions stay in the write-ahead log, so the main file stands still until the end of
  // save.
  void capture() {
    const std::lock_guard lock(mutex_);
    sql_->run("PRAGMA wal_checkpoint(TRUNCATE); PRAGMA wal_autocheckpoint = 0");
  }

  void save(mako_raft::ShardOutput& output) {
    const auto thaw = [this] {
      const std::lock_guard lock(mutex_);
      sql_->run("PRAGMA wal_autocheckpoint = 1000");
    };
    try {
      for (uint64_t at = 0, end = sql_->file_bytes(); at < end; at += kBlockBytes) {
        output.write(sql_->read_file(at, std::min(kBlockBytes, end - at)));
      }
    } catch (...) {
      thaw();
      throw;
    }
    thaw();
  }

  // The rename replaces the data and the slot in one step.
  void load(mako_raft::ShardInput& input) {
    std::ofstream file(load_path(), std::ios::binary);
    for (std::string block; !(block = input.read(kBlockBytes)).empty();) file << block;
    file.close();
    if (!file) throw std::runtime_error("cannot write " + load_path().string());
    sync(load_path());
    const std::lock_guard lock(mutex_);
    // The old write-ahead log must not meet the new file.
    if (sql_) sql_->run("PRAGMA wal_checkpoint(TRUNCATE)");
    sql_.reset();
    sync(path_.parent_path());
    std::filesystem::rename(load_path(), path_);
    open();
  }

  // A sum of the rows' hashes depends neither on their order nor on the layout of the file.
  uint64_t digest() {
    const std::lock_guard lock(mutex_);
    std::vector<std::string> queries{"SELECT name, sql FROM sqlite_schema"};
    sql_->run("SELECT printf('SELECT * FROM \"%w\"', name) FROM sqlite_schema WHERE type = 'table'",
              [&](const Connection::Row& row) { queries.emplace_back(*row[0]); });
    uint64_t sum = 0;
    for (const std::string& query : queries) {
      sql_->run(query, [&](const Connection::Row& row) {
        uint64_t hash = 0xcbf29ce484222325;
        for (const auto& value : row) {
          for (const unsigned char byte : value.value_or("")) hash = (hash ^ byte) * 0x100000001b3;
          hash = (hash ^ (value ? 0x100 : 0x200)) * 0x100000001b3;
        }
        sum += hash;
      });
    }
    return sum;
  }

 private:
  static constexpr uint64_t kBlockBytes = 1 << 20;

  // An existing database begins at slot 1, so that an empty replica knows that it lacks something.
  void open() {
    auto sql = std::make_unique<Connection>(path_);
    sql->run(
        "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
        "PRAGMA journal_size_limit = 16777216;"
        "CREATE TABLE IF NOT EXISTS _raft AS SELECT EXISTS ("
        "  SELECT 1 FROM sqlite_schema WHERE name != '_raft') AS slot;"
        "PRAGMA wal_checkpoint(TRUNCATE)");
    sync(path_.parent_path());
    sql->run("SELECT slot FROM _raft",
             [this](const Connection::Row& row) { slot_ = std::stoull(std::string(*row[0])); });
    sql_ = std::move(sql);
  }

  Connection::Answer execute(const std::string& log) {
    sql_->run("SAVEPOINT log");
    const Connection::Answer answer =
        sql_->answer(log.substr(log.find(' ') + 1), std::stoll(log), Connection::kMayWrite);
    if (sql_->is_in_transaction()) {
      sql_->run(answer.is_ok ? "RELEASE log" : "ROLLBACK TO log; RELEASE log");
    }
    return answer;
  }

  std::filesystem::path load_path() const { return path_.string() + ".load"; }

  static void sync(const std::filesystem::path& path) {
    const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    const bool is_synced = file >= 0 && fsync(file) == 0;
    if (file >= 0) close(file);
    if (!is_synced) throw std::runtime_error("cannot sync " + path.string());
  }

  const std::filesystem::path path_;
  std::mutex mutex_;
  std::unique_ptr<Connection> sql_;
  uint64_t slot_ = 0;
  // The logs in the open transaction.
  std::vector<std::string> batch_;
};

#endif  // SQLITE_SERVICE_DATABASE_H
