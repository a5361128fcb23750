// How a host reports that the library has broken its contract.
#ifndef SNAPSHOTS_VIOLATION_H
#define SNAPSHOTS_VIOLATION_H

#include <cstdio>
#include <cstdlib>

// Ends the process, so that a later kill or load cannot hide the violation from the driver.
inline void require(bool holds, const char* violation) {
  if (holds) return;
  std::fprintf(stderr, "host: VIOLATION: %s\n", violation);
  std::_Exit(70);
}

#endif  // SNAPSHOTS_VIOLATION_H
