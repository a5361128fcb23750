// The boundary between the host's C++ and the C ABI: failures are logged, and no exception
// propagates into the library. Only raft_main_helper.cc includes this header, and its definitions
// are private to that object file.
#ifndef MAKO_RAFT_BOUNDARY_H
#define MAKO_RAFT_BOUNDARY_H

#include <cstdint>
#include <cstdio>
#include <cstring>
#include <exception>

#include "../mako_raft.h"

namespace {

enum LogLevel { kError = 1 };

// Logs a failure, for functions that cannot return an error. Returns true if the call succeeded.
bool ok_or_logged(const char* function, mako_raft_status status) {
  if (status == MAKO_RAFT_OK) return true;
  char line[4352];
  const char* error = mako_raft_last_error();
  // Some errors already begin with the function's name, which is usually the same in C and C++.
  const size_t length = std::strlen(function);
  const bool is_named = std::strncmp(error, function, length) == 0 && error[length] == ':';
  std::snprintf(line, sizeof line, "%s%s%s", is_named ? "" : function, is_named ? "" : ": ", error);
  mako_raft_log(kError, line);
  return false;
}

// Terminates the process after a callback has thrown. Call it inside a catch block, so that the
// host's terminate handler can inspect the exception.
[[noreturn]] void terminate_after(const char* where, const char* what) {
  char line[1024];
  std::snprintf(line, sizeof line,
                "%s threw an exception: %s. This replica cannot continue; terminating the process",
                where, what);
  mako_raft_log(kError, line);
  std::terminate();
}

// Calls `call`. If it throws, terminates the process with a message whose prefix `name` writes.
template <class Call, class Name>
auto or_terminate(const Call& call, const Name& name) noexcept -> decltype(call()) {
  char where[128];
  try {
    return call();
  } catch (const std::exception& error) {
    name(where, sizeof where);
    terminate_after(where, error.what());
  } catch (...) {
    name(where, sizeof where);
    terminate_after(where, "not a std::exception");
  }
}

}  // namespace

#endif  // MAKO_RAFT_BOUNDARY_H
