// A connection on which a client's SQL has the same effect on every replica.
#ifndef SQLITE_SERVICE_CONNECTION_H
#define SQLITE_SERVICE_CONNECTION_H

#include <sqlite3.h>

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

inline std::string json_string(std::string_view text) {
  std::string json = "\"";
  for (const unsigned char byte : text) {
    char escaped[7];
    const bool is_plain = byte >= ' ' && byte != '"' && byte != '\\';
    json.append(escaped, std::snprintf(escaped, sizeof escaped, is_plain ? "%c" : "\\u%04x", byte));
  }
  return json + '"';
}

class Connection {
 public:
  using Row = std::vector<std::optional<std::string_view>>;
  enum Rights : uint8_t { kMayRead, kMayWrite, kMayDoAnything };

  struct Answer {
    bool is_ok;
    std::string json;
  };

  explicit Connection(const std::string& path) {
    // The usual file system, with another clock.
    static sqlite3_vfs system = *sqlite3_vfs_find(nullptr);
    system.zName = "replicated";
    system.xCurrentTimeInt64 = [](sqlite3_vfs*, sqlite3_int64* julian_ms) {
      *julian_ms = 210'866'760'000'000 + time_ms_;
      return SQLITE_OK;
    };
    check(sqlite3_vfs_register(&system, 0));
    sqlite3* raw = nullptr;
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE;
    const int code = sqlite3_open_v2(path.c_str(), &raw, flags, system.zName);
    db_.reset(raw);
    check(code);
    check(sqlite3_file_control(raw, "main", SQLITE_FCNTL_FILE_POINTER, static_cast<void*>(&file_)));
    check(sqlite3_db_config(raw, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr));
    check(sqlite3_set_authorizer(raw, authorize, this));
    const auto refuse = [](sqlite3_context* call, int, sqlite3_value**) {
      sqlite3_result_error(call, "this function would differ between the replicas", -1);
    };
    for (const char* name : {"random", "randomblob", "changes", "total_changes"}) {
      check(sqlite3_create_function(raw, name, -1, SQLITE_UTF8, nullptr, refuse, nullptr, nullptr));
    }
  }

  static int64_t now_ms() {
    using namespace std::chrono;
    return duration_cast<milliseconds>(system_clock::now().time_since_epoch()).count();
  }

  bool is_in_transaction() const { return sqlite3_get_autocommit(db_.get()) == 0; }

  // The service's own statements, for which every error is a failure.
  void run(const std::string& sql, const std::function<void(const Row&)>& visit = {}) {
    rights_ = kMayDoAnything;
    check(step_through(sql, visit));
  }

  // A client's statements. An error in them is an answer, or it would stop every replica.
  Answer answer(const std::string& sql, int64_t time_ms, Rights rights) {
    rights_ = rights;
    time_ms_ = time_ms;
    sqlite3_set_last_insert_rowid(db_.get(), 0);
    std::string rows;
    const int code = step_through(sql, [&](const Row& row) {
      rows += rows.empty() ? "[" : ",[";
      for (const auto& value : row) rows += (value ? json_string(*value) : "null") + ',';
      rows.back() = ']';
    });
    for (const int rejection :
         {SQLITE_ERROR, SQLITE_CONSTRAINT, SQLITE_MISMATCH, SQLITE_TOOBIG, SQLITE_AUTH}) {
      if (code == rejection) return {false, "{\"error\":" + json_string(error_) + "}"};
    }
    check(code);
    return {true, "{\"rows\":[" + rows + "]}"};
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
  static void check(int code) {
    if (code != SQLITE_OK) throw std::runtime_error(std::string("SQLite: ") + sqlite3_errstr(code));
  }

  // Clients may not touch the slot, the transaction, or anything that is not in the file.
  static int authorize(void* context, int action, const char* first, const char* second,
                       const char* schema, const char*) {
    const Rights rights = static_cast<Connection*>(context)->rights_;
    const auto is = [](const char* name, const char* other) {
      return name != nullptr && sqlite3_stricmp(name, other) == 0;
    };
    const bool is_reserved = action == SQLITE_TRANSACTION || action == SQLITE_SAVEPOINT ||
                             action == SQLITE_PRAGMA || action == SQLITE_ATTACH ||
                             is(first, "_raft") || is(second, "_raft") ||
                             (action == SQLITE_INSERT && is(schema, "temp"));
    const bool only_reads = action == SQLITE_SELECT || action == SQLITE_READ ||
                            action == SQLITE_FUNCTION || action == SQLITE_RECURSIVE;
    const bool is_allowed = !is_reserved && (only_reads || rights == kMayWrite);
    return is_allowed || rights == kMayDoAnything ? SQLITE_OK : SQLITE_DENY;
  }

  int step_through(const std::string& sql, const std::function<void(const Row&)>& visit) {
    for (const char* rest = sql.c_str(); *rest != '\0';) {
      sqlite3_stmt* raw = nullptr;
      int code = sqlite3_prepare_v2(db_.get(), rest, -1, &raw, &rest);
      const std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)> statement(raw, sqlite3_finalize);
      while (raw != nullptr && (code = sqlite3_step(raw)) == SQLITE_ROW) {
        Row row(sqlite3_column_count(raw));
        for (int column = 0; column < static_cast<int>(row.size()); ++column) {
          const auto* text = reinterpret_cast<const char*>(sqlite3_column_text(raw, column));
          if (text != nullptr) row[column].emplace(text, sqlite3_column_bytes(raw, column));
        }
        if (visit) visit(row);
      }
      if (code != SQLITE_OK && code != SQLITE_DONE) {
        error_ = sqlite3_errmsg(db_.get());
        return code;
      }
    }
    return SQLITE_OK;
  }

  // What SQL sees as the present time.
  static inline thread_local int64_t time_ms_ = 0;

  std::unique_ptr<sqlite3, int (*)(sqlite3*)> db_{nullptr, sqlite3_close};
  sqlite3_file* file_ = nullptr;
  Rights rights_ = kMayDoAnything;
  std::string error_;
};

#endif  // SQLITE_SERVICE_CONNECTION_H
