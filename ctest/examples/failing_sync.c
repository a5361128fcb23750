/* Preloaded into a replica: while the file that MAKO_RAFT_TEST_FAILING_SYNC names is there, the
 * disk takes nothing for good. While that of MAKO_RAFT_TEST_SLOW_SYNC is, a sync takes 200 ms. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
  const char *fails = getenv("MAKO_RAFT_TEST_FAILING_SYNC");
  if (fails != NULL && access(fails, F_OK) == 0) {
    errno = EIO;
    return -1;
  }
  const char *is_slow = getenv("MAKO_RAFT_TEST_SLOW_SYNC");
  if (is_slow != NULL && access(is_slow, F_OK) == 0) {
    usleep(200 * 1000);
  }
  return (int)syscall(SYS_fdatasync, file);
}
