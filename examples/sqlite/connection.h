// A connection on which a client's SQL has the same effect on every replica.
//
// A result must depend only on the file and the log, and not on what the connection has done
// before.
#ifndef SQLITE_SERVICE_CONNECTION_H
#define SQLITE_SERVICE_CONNECTION_H

#include <sqlite3.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "file_system.h"
#include "json.h"

class Connection {
 public:
  using Visit = std::function<void(sqlite3_stmt* row)>;
  enum Rights : uint8_t { kMayRead, kMayWrite, kMayDoAnything };

  struct Answer {
    bool is_ok;
    std::string json;
  };

  explicit Connection(const std::string& path) {
    sqlite3* raw = nullptr;
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE;
    const int code = sqlite3_open_v2(path.c_str(), &raw, flags, FileSystem::name());
    db_.reset(raw);
    check(code);
    check(sqlite3_file_control(raw, "main", SQLITE_FCNTL_FILE_POINTER, static_cast<void*>(&file_)));
    check(sqlite3_db_config(raw, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr));
    check(sqlite3_set_authorizer(raw, authorize, this));
    sqlite3_update_hook(raw, check_row_id, this);
    // The other virtual tables keep state in memory, or show the state of this process.
    const char* kept_modules[] = {"json_each", "json_tree", nullptr};
    check(sqlite3_drop_modules(raw, kept_modules));
    run("PRAGMA locking_mode = EXCLUSIVE; PRAGMA foreign_keys = ON; PRAGMA synchronous = FULL;"
        "SELECT * FROM sqlite_temp_schema");
    refuse_varying_functions();
  }

  static int64_t now_ms() {
    using namespace std::chrono;
    return duration_cast<milliseconds>(system_clock::now().time_since_epoch()).count();
  }

  bool is_in_transaction() const { return sqlite3_get_autocommit(db_.get()) == 0; }

  // The service's own statements, for which every error is a failure.
  void run(const std::string& sql, const Visit& visit = {}) {
    rights_ = kMayDoAnything;
    if (step_through(sql, visit) != SQLITE_OK) throw std::runtime_error("SQLite: " + error_);
  }

  // A client's statements. An error in them is an answer, or it would stop every replica.
  Answer answer(const std::string& sql, int64_t time_ms, Rights rights) {
    if (sql.find('\0') != std::string::npos) return {false, json_error("the SQL has a NUL byte")};
    rights_ = rights;
    refusal_ = nullptr;
    steps_ = 0;
    FileSystem::time_ms = time_ms;
    sqlite3_set_last_insert_rowid(db_.get(), 0);
    std::string rows;
    const int own_limit = sqlite3_limit(db_.get(), SQLITE_LIMIT_LENGTH, kBytesMax);
    const int code = step_through(sql, [&](sqlite3_stmt* row) {
      rows += rows.empty() ? "[" : ",[";
      for (int column = 0; column < sqlite3_column_count(row); ++column) {
        if (rows.size() <= kBytesMax) rows += json_value(row, column) + ',';
      }
      rows.back() = ']';
      if (rows.size() > kBytesMax) refuse("the answer would be longer than 16 MiB");
    });
    sqlite3_limit(db_.get(), SQLITE_LIMIT_LENGTH, own_limit);
    if (!is_caused_by_sql(code)) throw std::runtime_error("SQLite: " + error_);
    if (code == SQLITE_OK && breaks_foreign_key()) refuse("FOREIGN KEY constraint failed");
    if (code == SQLITE_OK && refusal_ == nullptr) return {true, "{\"rows\":[" + rows + "]}"};
    is_schema_suspect_ |= rights == kMayWrite;
    return {false, json_error(refusal_ != nullptr ? refusal_ : error_)};
  }

  // Call it after a write has been released or rolled back. The schema and its statistics are then
  // in memory as they would be after a restart.
  void reread_schema() {
    if (std::exchange(is_schema_suspect_, false)) run("PRAGMA writable_schema = RESET");
  }

  // These two use SQLite's own descriptor, because closing another would release its locks.
  uint64_t file_bytes() const {
    sqlite3_int64 bytes = 0;
    check(file_->pMethods->xFileSize(file_, &bytes));
    return bytes;
  }

  std::string read_file(uint64_t offset, uint64_t length) const {
    std::string bytes(length, '\0');
    check(file_->pMethods->xRead(file_, bytes.data(), static_cast<int>(length),
                                 static_cast<sqlite3_int64>(offset)));
    return bytes;
  }

 private:
  // For a value, a row and an answer.
  static constexpr int kBytesMax = 16 << 20;
  // In thousands of SQLite's instructions. Unlike time, they are the same on every replica.
  static constexpr int kStepsMax = 50'000;

  static void check(int code) {
    if (code != SQLITE_OK) throw std::runtime_error(std::string("SQLite: ") + sqlite3_errstr(code));
  }

  // The other codes mean that this replica's disk or memory has failed.
  static bool is_caused_by_sql(int code) {
    const std::set<int> codes = {SQLITE_OK,     SQLITE_ERROR,    SQLITE_CONSTRAINT, SQLITE_MISMATCH,
                                 SQLITE_TOOBIG, SQLITE_AUTH,     SQLITE_FULL,       SQLITE_LOCKED,
                                 SQLITE_RANGE,  SQLITE_INTERRUPT};
    return codes.count(code) > 0;
  }

  // The first reason counts, because what follows it may differ between the replicas.
  void refuse(const char* reason) {
    if (refusal_ == nullptr) refusal_ = reason;
  }

  // The authorizer would miss a function in a column's default, so these are replaced.
  void refuse_varying_functions() {
    const std::set<std::string> allowed = {"current_date", "current_time", "current_timestamp",
                                           "last_insert_rowid"};
    std::vector<std::string> names;
    run("PRAGMA function_list", [&](sqlite3_stmt* row) {
      const bool varies = (sqlite3_column_int(row, 5) & SQLITE_DETERMINISTIC) == 0;
      if (varies && bytes_of(row, 2) == "s") names.emplace_back(bytes_of(row, 0));
    });
    const auto fail = [](sqlite3_context* call, int, sqlite3_value**) {
      sqlite3_result_error(call, "this function would differ between the replicas", -1);
    };
    for (const std::string& name : names) {
      // A function with the exact number of arguments would take precedence over one with any.
      for (int count = -1; count <= 2 && allowed.count(name) == 0; ++count) {
        check(sqlite3_create_function(db_.get(), name.c_str(), count, SQLITE_UTF8, nullptr, fail,
                                      nullptr, nullptr));
      }
    }
  }

  // Clients may not touch the slot, the transaction, or anything that is not in the file.
  static int authorize(void* context, int action, const char* first, const char* second,
                       const char* schema, const char*) {
    Connection& self = *static_cast<Connection*>(context);
    if (self.rights_ == kMayDoAnything) return SQLITE_OK;
    const auto is = [](const char* name, const char* pattern) {
      return name != nullptr && sqlite3_strlike(pattern, name, '!') == 0;
    };
    const bool writes =
        action == SQLITE_INSERT || action == SQLITE_UPDATE || action == SQLITE_DELETE;
    self.is_schema_suspect_ |= action == SQLITE_ANALYZE || (writes && is(first, "sqlite!_%"));
    const bool is_reserved = action == SQLITE_TRANSACTION || action == SQLITE_SAVEPOINT ||
                             action == SQLITE_PRAGMA || action == SQLITE_ATTACH ||
                             is(first, "!_raft") || is(second, "!_raft") ||
                             (action == SQLITE_INSERT && is(schema, "temp"));
    return is_reserved ? SQLITE_DENY : SQLITE_OK;
  }

  // After the highest row id, SQLite chooses the next ones at random.
  static void check_row_id(void* context, int action, const char*, const char*, sqlite3_int64 id) {
    if (id != INT64_MAX || action == SQLITE_DELETE) return;
    static_cast<Connection*>(context)->refuse("the row id is too large");
  }

  static int count_steps(void* context) {
    Connection& self = *static_cast<Connection*>(context);
    if (++self.steps_ > kStepsMax) self.refuse("the SQL takes too long; do less in one line");
    return self.steps_ > kStepsMax ? 1 : 0;
  }

  // A deferred constraint would otherwise fail the commit of the whole batch.
  bool breaks_foreign_key() const {
    int is_broken = 0;
    int unused = 0;
    check(sqlite3_db_status(db_.get(), SQLITE_DBSTATUS_DEFERRED_FKS, &is_broken, &unused, 0));
    return is_broken != 0;
  }

  int step_through(const std::string& sql, const Visit& visit) {
    const bool is_client = rights_ != kMayDoAnything;
    const auto may_continue = [&] { return !is_client || refusal_ == nullptr; };
    for (const char* rest = sql.c_str(); *rest != '\0' && may_continue();) {
      sqlite3_stmt* raw = nullptr;
      int code = sqlite3_prepare_v2(db_.get(), rest, -1, &raw, &rest);
      const std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)> statement(raw, sqlite3_finalize);
      if (sqlite3_stmt_isexplain(raw) != 0) refuse("EXPLAIN would differ between the replicas");
      if (rights_ == kMayRead && sqlite3_stmt_readonly(raw) == 0) {
        refuse("a line that begins with SELECT cannot write");
      }
      // Not during the preparation, which may have to read the schema.
      if (is_client) sqlite3_progress_handler(db_.get(), 1'000, count_steps, this);
      while (raw != nullptr && may_continue() && (code = sqlite3_step(raw)) == SQLITE_ROW) {
        if (visit) visit(raw);
      }
      sqlite3_progress_handler(db_.get(), 0, nullptr, nullptr);
      if (code != SQLITE_OK && code != SQLITE_ROW && code != SQLITE_DONE) {
        error_ = sqlite3_errmsg(db_.get());
        return code;
      }
    }
    return SQLITE_OK;
  }

  std::unique_ptr<sqlite3, int (*)(sqlite3*)> db_{nullptr, sqlite3_close};
  sqlite3_file* file_ = nullptr;
  Rights rights_ = kMayDoAnything;
  std::string error_;
  // Why the client's SQL must be rolled back, whatever SQLite has returned.
  const char* refusal_ = nullptr;
  int steps_ = 0;
  bool is_schema_suspect_ = false;
};

#endif  // SQLITE_SERVICE_CONNECTION_H
