// Sets up the default shard with one replica and two partitions.
#ifndef MAKO_RAFT_SURFACE_LONE_REPLICA_H_
#define MAKO_RAFT_SURFACE_LONE_REPLICA_H_

#include <unistd.h>

#include "../check.h"
#include "mako_raft.h"

// Each test process has its own loopback address.
static inline void own_address(char *text, size_t size, const char *suffix) {
  snprintf(text, size, "127.%d.%d.48%s", 16 + (getpid() >> 8) % 200, getpid() & 255, suffix);
}

static inline void set_up_lone_replica(void) {
  char file[] = "/tmp/mako-raft-failover-XXXXXX.yml", address[32];
  const char *const arguments[] = {"", "-f", file};
  const int descriptor = mkstemps(file, 4);
  own_address(address, sizeof address, "");
  CHECK(dprintf(descriptor,
                "site: {server: [['a:7001'], ['b:7002']]}\n"
                "process: {a: localhost, b: localhost}\n"
                "host: {localhost: %s}\n"
                "raft: {max_log_bytes: 1MiB}\n",
                address) > 0);
  CHECK(close(descriptor) == 0 && mako_raft_setup(3, arguments, NULL) == MAKO_RAFT_OK);
  CHECK(unlink(file) == 0);
}

#endif
