// A replica of a shard, on the C ABI. The lines that you type into the leader arrive on all
// replicas, in one order.
//
//   cc -o replica replica.c $(pkg-config --cflags --libs mako-raft)
//   ./replica -f shard.yml -P localhost         and in two more terminals with -P p1 and -P p2
#include <mako_raft.h>
#include <stdio.h>
#include <string.h>

// Called for each log, on a thread of the library. `log` ends in a NUL.
static uint32_t print_line(void *context, const char *log, size_t len, uint32_t partition,
                           uint64_t slot) {
  (void)context, (void)len, (void)partition;
  printf("%llu: %s\n", (unsigned long long)slot, log);
  return 0;
}

// Called when this process becomes the leader, and when another has taken over.
static void print_role(void *context, int32_t code) {
  (void)context;
  puts(code == 1 ? "This replica leads: type here." : "Another replica leads.");
}

static int failed(void) {
  fprintf(stderr, "%s\n", mako_raft_last_error());
  return 1;
}

int main(int argc, char **argv) {
  setvbuf(stdout, NULL, _IOLBF, 0);
  if (mako_raft_setup(argc, (const char *const *)argv, NULL) != MAKO_RAFT_OK) return failed();

  // The first gets the logs that this process submitted, the second all others.
  mako_raft_register_for_leader(print_line, NULL, NULL, 0);
  mako_raft_register_for_follower(print_line, NULL, NULL, 0);
  mako_raft_register_leader_election_callback(print_role, NULL, NULL);
  // This host acts only on committed logs, so a lost log does not make it diverge.
  mako_raft_set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER);
  if (mako_raft_setup2(0, -1) != MAKO_RAFT_OK) return failed();

  char line[4096];
  while (fgets(line, sizeof line, stdin)) {
    size_t len = strcspn(line, "\n");
    if (mako_raft_submit(line, len, 0, NULL, NULL) != MAKO_RAFT_OK) failed();
  }

  // Ctrl-D: what was accepted is replicated, and another replica takes over.
  mako_raft_pre_shutdown_step();
  return mako_raft_shutdown() == MAKO_RAFT_OK ? 0 : failed();
}
