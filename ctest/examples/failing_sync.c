/* Preloaded into a replica. While the file that MAKO_RAFT_TEST_FAILING_SYNC names exists, every
 * sync fails. While that of MAKO_RAFT_TEST_SLOW_SYNC does, a sync takes as many milliseconds as
 * that file has bytes. With MAKO_RAFT_TEST_ONLY_SNAPSHOTS, both apply only to the first sync of
 * each snapshot. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool is_affected(int file) {
  static atomic_ulong last_index;
  if (getenv("MAKO_RAFT_TEST_ONLY_SNAPSHOTS") == NULL) {
    return true;
  }
  char link[64];
  char path[4096] = "";
  (void)snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  const char *name = readlink(link, path, sizeof path - 1) > 0 ? strstr(path, "/state-") : NULL;
  if (name == NULL || strstr(name, ".new") == NULL) {
    return false;
  }
  const unsigned long index = strtoul(name + strlen("/state-"), NULL, 10);
  return index > 0 && atomic_exchange(&last_index, index) != index;
}

static bool is_triggered(const char *variable, struct stat *found) {
  const char *path = getenv(variable);
  return path != NULL && stat(path, found) == 0;
}

int fdatasync(int file) {
  struct stat trigger;
  if (is_triggered("MAKO_RAFT_TEST_FAILING_SYNC", &trigger) && is_affected(file)) {
    errno = EIO;
    return -1;
  }
  if (is_triggered("MAKO_RAFT_TEST_SLOW_SYNC", &trigger) && is_affected(file)) {
    usleep((useconds_t)trigger.st_size * 1000);
  }
  return (int)syscall(SYS_fdatasync, file);
}
