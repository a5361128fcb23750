// One SQLite file as the state of a shard. A log is a time and SQL text.
#ifndef SQLITE_SERVICE_DATABASE_H
#define SQLITE_SERVICE_DATABASE_H

#include <fcntl.h>
#include <mako_raft/shard.h>
#include <sqlite3.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "connection.h"

// Any thread may call the methods. They throw if the file fails.
class Database {
 public:
  // Is told the slot and the size of the file whenever that is durable.
  using Report = std::function<void(uint64_t slot, uint64_t bytes)>;

  explicit Database(const std::string& path) : path_(std::filesystem::absolute(path)) {
    open();
    remove_loaded_files();
  }

  // Every replica runs the SQL with the clock of the one that has accepted it.
  static std::string log_of(const std::string& sql) {
    return std::to_string(Connection::now_ms()) + ' ' + sql;
  }

  // Adds a log to the open transaction. Its statements take effect together or not at all.
  std::string apply(const std::string& log) {
    const std::lock_guard lock(mutex_);
    open_batch();
    const Connection::Answer answer = execute(log);
    if (answer.is_ok) batch_.push_back(log);
    open_batch();
    return answer.json;
  }

  // The slot is in the same transaction as the data, so no log is applied twice after a crash.
  void commit(uint64_t slot, const Report& report) {
    const std::lock_guard lock(mutex_);
    open_batch();
    sql_->run(replace_row(slot, id_) + "COMMIT");
    batch_.clear();
    slot_ = slot;
    report(slot_, sql_->file_bytes());
  }

  void report_to(const Report& report) {
    const std::lock_guard lock(mutex_);
    report(slot_, sql_->file_bytes());
  }

  // The callbacks of a shard's host. `report` is called after each batch.
  static mako_raft::ShardHost callbacks(const std::shared_ptr<Database>& self, Report report) {
    mako_raft::ShardHost host;
    host.apply = [self](const mako_raft_committed_log& log) {
      return self->apply({log.bytes, log.length});
    };
    host.end_batch = [self, report = std::move(report)](uint32_t, uint64_t slot) {
      self->commit(slot, report);
    };
    // Only the start and the partition's thread call these three.
    host.persisted = [self](uint32_t partition) {
      if (partition == 0) return self->slot_;
      std::fputs("the shard's file must have a single partition\n", stderr);
      std::_Exit(2);
    };
    host.files_id = [self] { return self->id_; };
    host.set_files_id = [self](uint64_t id) {
      const std::lock_guard lock(self->mutex_);
      self->sql_->run("BEGIN;" + replace_row(self->slot_, id) + "COMMIT");
      self->id_ = id;
    };
    host.save_mode = MAKO_RAFT_SAVE_CAPTURED;
    host.capture = [self](uint32_t) { self->capture(); };
    host.save = [self](uint32_t, mako_raft::ShardOutput& output) { self->save(output); };
    host.load = [self](uint32_t, mako_raft::ShardInput& input) { self->load(input); };
    host.digest = [self](uint32_t) { return self->digest(); };
    host.digest_version = 1;
    return host;
  }

  std::string read(const std::string& query) {
    const std::lock_guard lock(mutex_);
    if (!sql_) throw std::runtime_error("the database cannot be opened");
    return sql_->answer(query, Connection::now_ms(), Connection::kMayRead).json;
  }

  // The main file then has everything, so an operator can copy or replace it.
  void checkpoint() {
    const std::lock_guard lock(mutex_);
    if (sql_) sql_->run("PRAGMA wal_checkpoint(TRUNCATE)");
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

  // The rename replaces the data and the slot in one step. The file keeps the id of this replica.
  void load(mako_raft::ShardInput& input) {
    remove_loaded_files();
    std::ofstream file(load_path(), std::ios::binary);
    for (std::string block; !(block = input.read(kBlockBytes)).empty();) file << block;
    file.close();
    if (!file) throw std::runtime_error("cannot write " + load_path().string());
    sync(load_path());
    {
      Connection loaded(load_path());
      loaded.run(replace_row(read_row(loaded).slot, id_) + "PRAGMA wal_checkpoint(TRUNCATE)");
    }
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
    std::vector<std::string> queries = for_each_table(*sql_, "SELECT * FROM \"%w\"");
    queries.emplace_back("SELECT name, sql FROM sqlite_schema WHERE name != '_raft'");
    uint64_t sum = 0;
    for (const std::string& query : queries) {
      sql_->run(query, [&](sqlite3_stmt* row) {
        uint64_t hash = 0xcbf29ce484222325;
        const auto add = [&](uint64_t number) { hash = (hash ^ number) * 0x100000001b3; };
        for (const unsigned char byte : query) add(byte);
        for (int column = 0; column < sqlite3_column_count(row); ++column) {
          add(0x100 + sqlite3_column_type(row, column));
          for (const unsigned char byte : bytes_of(row, column)) add(byte);
        }
        sum += hash;
      });
    }
    return sum;
  }

 private:
  static constexpr uint64_t kBlockBytes = 1 << 20;

  // The one row of the table _raft.
  struct Row {
    uint64_t slot = 0;
    uint64_t id = 0;
  };

  // Creates the table, or adds the column that the first version of this program lacked.
  static Row read_row(Connection& sql) {
    Row found;
    bool has_id = false;
    sql.run("CREATE TABLE IF NOT EXISTS _raft(slot, id); PRAGMA table_info(_raft)",
            [&](sqlite3_stmt* column) { has_id = bytes_of(column, 1) == "id"; });
    if (!has_id) sql.run("ALTER TABLE _raft ADD id");
    sql.run("SELECT slot, id FROM _raft", [&](sqlite3_stmt* row) {
      found.slot = sqlite3_column_int64(row, 0);
      found.id = sqlite3_column_int64(row, 1);
    });
    return found;
  }

  static std::string replace_row(uint64_t slot, uint64_t id) {
    return "DELETE FROM _raft; INSERT INTO _raft VALUES (" + std::to_string(slot) + ", " +
           std::to_string(id) + ");";
  }

  // One statement for each ordinary table, whose name replaces the %w.
  static std::vector<std::string> for_each_table(Connection& sql, const std::string& statement) {
    std::vector<std::string> statements;
    sql.run("SELECT printf('" + statement +
                "', name) FROM sqlite_schema WHERE type = 'table' AND rootpage AND name != '_raft'",
            [&](sqlite3_stmt* row) { statements.emplace_back(bytes_of(row, 0)); });
    return statements;
  }

  void open() {
    auto sql = std::make_unique<Connection>(path_);
    sql->run("PRAGMA journal_mode = WAL; PRAGMA journal_size_limit = 16777216");
    Row row = read_row(*sql);
    // What another program has put into the file needs an import. It begins at slot 1, so that an
    // empty replica knows that it lacks something.
    bool is_empty = true;
    sql->run("SELECT 1 FROM sqlite_schema WHERE name != '_raft'",
             [&](sqlite3_stmt*) { is_empty = false; });
    if (row.slot == 0 && !is_empty) {
      check_row_ids(*sql);
      row = {1, 0};
      sql->run("BEGIN;" + replace_row(row.slot, row.id) + "COMMIT");
    }
    sql->run("PRAGMA wal_checkpoint(TRUNCATE)");
    sync(path_.parent_path());
    slot_ = row.slot;
    id_ = row.id;
    sql_ = std::move(sql);
  }

  // See Connection::check_row_id. The query fails for a table without row ids.
  static void check_row_ids(Connection& sql) {
    for (const std::string& query : for_each_table(sql, "SELECT max(_rowid_) FROM \"%w\"")) {
      if (sql.answer(query, 0, Connection::kMayRead).json.find(std::to_string(INT64_MAX)) !=
          std::string::npos) {
        throw std::runtime_error(
            "a table has the highest possible row id, after which SQLite "
            "chooses at random; change the row that this finds: " +
            query);
      }
    }
  }

  // A conflict clause, a trigger or an error can roll back the earlier logs too, so it repeats
  // them.
  void open_batch() {
    if (sql_->is_in_transaction()) return;
    // Some statements bypass the authorizer, so the row is absent while clients' SQL runs.
    sql_->run("BEGIN; DELETE FROM _raft");
    for (const std::string& earlier : batch_) {
      if (!execute(earlier).is_ok) throw std::runtime_error("a repeated log has failed");
    }
  }

  Connection::Answer execute(const std::string& log) {
    sql_->run("SAVEPOINT log");
    const Connection::Answer answer =
        sql_->answer(log.substr(log.find(' ') + 1), std::stoll(log), Connection::kMayWrite);
    if (sql_->is_in_transaction()) {
      sql_->run(answer.is_ok ? "RELEASE log" : "ROLLBACK TO log; RELEASE log");
    }
    sql_->reread_schema();
    return answer;
  }

  std::filesystem::path load_path() const { return path_.string() + ".load"; }

  void remove_loaded_files() const {
    for (const char* ending : {"", "-wal"}) std::filesystem::remove(load_path().string() + ending);
  }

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
  uint64_t id_ = 0;
  // The logs in the open transaction.
  std::vector<std::string> batch_;
};

#endif  // SQLITE_SERVICE_DATABASE_H
