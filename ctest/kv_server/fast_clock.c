/* Preloaded into a replica, whose time of day is then an hour ahead. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t id, struct timespec *result) {
  const int status = (int)syscall(SYS_clock_gettime, id, result);
  if (status == 0 && id == CLOCK_REALTIME) result->tv_sec += 3600;
  return status;
}
