// SQLite's interface to the operating system, with the two changes that replicas need.
#ifndef SQLITE_SERVICE_FILE_SYSTEM_H
#define SQLITE_SERVICE_FILE_SYSTEM_H

#include <sqlite3.h>

#include <cstdint>
#include <map>
#include <mutex>

class FileSystem {
 public:
  // What SQL on this thread sees as the present time.
  static inline thread_local int64_t time_ms = 0;

  // For sqlite3_open_v2.
  static const char* name() {
    static sqlite3_vfs own = [] {
      sqlite3_vfs changed = *usual();
      changed.zName = "replicated";
      changed.xOpen = open;
      changed.xCurrentTimeInt64 = [](sqlite3_vfs*, sqlite3_int64* julian_ms) {
        *julian_ms = 210'866'760'000'000 + time_ms;
        return SQLITE_OK;
      };
      return changed;
    }();
    sqlite3_vfs_register(&own, 0);
    return own.zName;
  }

 private:
  static sqlite3_vfs* usual() { return sqlite3_vfs_find(nullptr); }

  // SQLITE_FULL also means that a table has used up its row ids, which is a client's error. A full
  // disk therefore gets another code.
  static int open(sqlite3_vfs* system, const char* path, sqlite3_file* file, int flags, int* used) {
    const int code = usual()->xOpen(system, path, file, flags, used);
    if (code != SQLITE_OK) return code;
    static const auto write = file->pMethods->xWrite;
    static std::mutex mutex;
    static auto& changed = *new std::map<const sqlite3_io_methods*, sqlite3_io_methods>();
    const std::lock_guard lock(mutex);
    const auto [methods, is_new] = changed.try_emplace(file->pMethods, *file->pMethods);
    if (is_new) {
      methods->second.xWrite = [](sqlite3_file* to, const void* bytes, int size, sqlite3_int64 at) {
        const int result = write(to, bytes, size, at);
        return result == SQLITE_FULL ? SQLITE_IOERR_WRITE : result;
      };
    }
    file->pMethods = &methods->second;
    return SQLITE_OK;
  }
};

#endif  // SQLITE_SERVICE_FILE_SYSTEM_H
