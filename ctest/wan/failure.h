// Ends a program of the benchmark with a message.
#ifndef WAN_FAILURE_H
#define WAN_FAILURE_H

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <string>

[[noreturn]] inline void fail(const std::string& message) {
  std::cerr << program_invocation_short_name + (": " + message + '\n');
  std::_Exit(1);
}

// Returns the result of a system call, unless the call has failed.
template <class Result>
Result checked(Result result, const char* action) {
  if (result < 0) fail(std::string("cannot ") + action + ": " + std::strerror(errno));
  return result;
}

#endif  // WAN_FAILURE_H
