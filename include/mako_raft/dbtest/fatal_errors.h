// Ends dbtest with a message and status 1 if an error cannot be returned through Mako's code.
#ifndef MAKO_RAFT_DBTEST_FATAL_ERRORS_H
#define MAKO_RAFT_DBTEST_FATAL_ERRORS_H

#include <cstdio>
#include <cstdlib>
#include <exception>

namespace mako_raft::dbtest {

// No destructor runs, because other threads may still use the objects. To the other replicas, this
// is a crash.
[[noreturn]] inline void exit_at_once(const char* cause) {
  std::fprintf(stderr, "dbtest: %s\n", cause);
  std::_Exit(1);
}

template <class Call>
auto exit_on_exception(const Call& call) -> decltype(call()) {
  try {
    return call();
  } catch (const std::exception& error) {
    exit_at_once(error.what());
  }
}

// Mako starts the workers itself, and they catch only aborted transactions. The handler runs on the
// thread that throws, before its stack is unwound.
inline void exit_on_uncaught_exceptions() {
  static const std::terminate_handler previous = std::get_terminate();
  std::set_terminate([] {
    try {
      if (const std::exception_ptr error = std::current_exception()) std::rethrow_exception(error);
    } catch (const std::exception& error) {
      exit_at_once(error.what());
    } catch (...) {
      previous();
    }
    previous();
  });
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_FATAL_ERRORS_H
