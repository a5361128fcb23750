// The boundary between the host's C++ and the C ABI: what failed is logged, and no exception goes
// into the library. Included by raft_main_helper.cc alone: what is here belongs to that object
// file.
#ifndef MAKO_RAFT_BOUNDARY_H
#define MAKO_RAFT_BOUNDARY_H

#include <cstdint>
#include <cstdio>
#include <cstring>
#include <exception>

#include "../mako_raft.h"

namespace {

enum LogLevel { kError = 1 };

// For functions that have no other way to say what went wrong. True when there was nothing to say.
bool ok_or_logged(const char* function, mako_raft_status status) {
  if (status == MAKO_RAFT_OK) return true;
  char line[4352];
  const char* error = mako_raft_last_error();
  // Some errors begin with the name of the call: it is the same for both surfaces, mostly.
  const size_t length = std::strlen(function);
  const bool is_named = std::strncmp(error, function, length) == 0 && error[length] == ':';
  std::snprintf(line, sizeof line, "%s%s%s", is_named ? "" : function, is_named ? "" : ": ", error);
  mako_raft_log(kError, line);
  return false;
}

// The end of a process whose callback threw. Called inside a catch block, so that a terminate
// handler of the host finds the exception.
[[noreturn]] void terminate_after(const char* where, const char* what) {
  char line[1024];
  std::snprintf(line, sizeof line,
                "%s threw an exception: %s. This replica cannot continue; terminating the process",
                where, what);
  mako_raft_log(kError, line);
  std::terminate();
}

// Calls `call`; an exception ends the process with a message that begins with what `name` writes.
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
