// A named, durable shard grows from one process to three, with the text of mako_raft_shard_members.
// The new members are this program again, and keep an acknowledged log when all three end.
#define _POSIX_C_SOURCE 200809L

#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "check.h"
#include "mako_raft.h"

enum { TIMEOUT_MS = 60000 };

static const char *const file = "members.yml";
static atomic_int applied;

static void apply(void *context, const mako_raft_committed_log *log, mako_raft_output *response) {
  (void)context, (void)log, (void)response;
  ++applied;
}

static const mako_raft_host host = {.size = sizeof host, .apply = apply};

// It depends on the process id, so that several copies of this test can run at once.
static const char *address_of(const char *name) {
  static char address[32];
  snprintf(address, sizeof address, "127.%d.%d.41:%d", 16 + (getpid() >> 8) % 200, getpid() & 255,
           7001 + name[0] - 'a');
  return address;
}

// Its configuration lists only "a".
static mako_raft_shard *launch_in_code(const char *name) {
  char shard_name[32];
  snprintf(shard_name, sizeof shard_name, "joining-%d", getpid());
  const mako_raft_pair member = {"a", address_of("a")};
  const mako_raft_pair settings[] = {
      {"shard_name", shard_name}, {"data_dir", name}, {"control_socket", "off"}};
  mako_raft_shard *shard = NULL;
  CHECK(mako_raft_shard_launch_with(name, 1, &member, 1, settings, 3, &host, &shard) ==
        MAKO_RAFT_OK);
  return shard;
}

static mako_raft_shard *launch_from_file(const char *name) {
  mako_raft_shard *shard = NULL;
  char own_file[32];
  snprintf(own_file, sizeof own_file, "%s.yml", name);
  const char *const files[] = {own_file, file};
  CHECK(mako_raft_shard_launch(name, files, 2, &host, &shard) == MAKO_RAFT_OK);
  return shard;
}

static void write_file(const char *path, const char *text) {
  FILE *output = fopen(path, "w");
  CHECK(output != NULL && fputs(text, output) >= 0 && fclose(output) == 0);
}

static void await_role(const mako_raft_shard *shard, const char *role, const char *or_role) {
  bool has_role = false;
  for (uint64_t seen = 0; !has_role;) {
    mako_raft_state *state = NULL;
    CHECK(mako_raft_shard_state(shard, seen, TIMEOUT_MS, &state) == MAKO_RAFT_OK);
    seen = state->version;
    has_role = strcmp(state->role, role) == 0 || strcmp(state->role, or_role) == 0;
    mako_raft_state_free(state);
  }
}

static void pause_before_retry(void) { nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL); }

static void await_the_log(const mako_raft_shard *shard) {
  while (mako_raft_shard_read_barrier(shard, 1000) != MAKO_RAFT_OK) pause_before_retry();
  CHECK(applied == 1);
}

// `*ready` becomes readable once the child votes and has the log.
static pid_t spawn(const char *name, int *ready) {
  int ends[2];
  CHECK(pipe(ends) == 0);
  const pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    dup2(ends[1], STDOUT_FILENO);
    execl("/proc/self/exe", "joining", ".", name, (char *)NULL);
    _exit(1);
  }
  close(ends[1]);
  *ready = ends[0];
  return child;
}

static void await_child(int ready) {
  char byte = 0;
  CHECK(read(ready, &byte, 1) == 1 && close(ready) == 0);
}

static void kill_child(pid_t child) {
  CHECK(kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child);
}

static pid_t add(const mako_raft_shard *founder, const char *name) {
  while (mako_raft_shard_add_member(founder, name, address_of(name), TIMEOUT_MS) != MAKO_RAFT_OK) {
    pause_before_retry();
  }
  char *text = NULL;
  CHECK(mako_raft_shard_members(founder, &text) == MAKO_RAFT_OK);
  write_file(file, text);
  mako_raft_text_free(text);

  mako_raft_shard *refused = NULL;
  CHECK(mako_raft_shard_launch(name, &file, 1, &host, &refused) == MAKO_RAFT_INVALID);
  CHECK(refused == NULL && strstr(mako_raft_last_error(), "raft.data_dir") != NULL);

  int ready = -1;
  const pid_t child = spawn(name, &ready);
  await_child(ready);
  return child;
}

static void a_mistyped_name_does_not_block(void) {
  mako_raft_shard *shard = launch_in_code("mistyped");
  await_role(shard, "unformed", "unformed");
  CHECK(mako_raft_shard_try_submit(shard, 0, "log", 3, NULL) == MAKO_RAFT_NOT_LEADER);
  mako_raft_receipt *space = NULL;
  CHECK(mako_raft_shard_watch_queue(shard, 0, 3, &space) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_wait(space, 0, NULL, NULL, NULL) != MAKO_RAFT_UNFINISHED);
  mako_raft_receipt_free(space);
  mako_raft_receipt *change = NULL;
  CHECK(mako_raft_shard_watch_state(shard, 1, &change) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_wait(change, 0, NULL, NULL, NULL) == MAKO_RAFT_UNFINISHED);
  mako_raft_shard_free(shard);
  CHECK(mako_raft_receipt_wait(change, 0, NULL, NULL, NULL) == MAKO_RAFT_SHUT_DOWN);
  mako_raft_receipt_free(change);
}

int main(int argc, char **argv) {
  CHECK(argc >= 2 && chdir(argv[1]) == 0);
  if (argc == 3) {
    const mako_raft_shard *shard = launch_from_file(argv[2]);
    await_role(shard, "follower", "leader");
    await_the_log(shard);
    CHECK(write(STDOUT_FILENO, "r", 1) == 1);
    for (;;) pause();
  }
  a_mistyped_name_does_not_block();

  mako_raft_shard *a = launch_in_code("a");
  CHECK(mako_raft_shard_init(a, TIMEOUT_MS) == MAKO_RAFT_OK);
  while (!mako_raft_shard_is_leader(a)) pause_before_retry();
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_submit(a, 0, "log", 3, &receipt) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_wait(receipt, TIMEOUT_MS, NULL, NULL, NULL) == MAKO_RAFT_OK);
  mako_raft_receipt_free(receipt);
  write_file("b.yml", "raft: {data_dir: b, control_socket: off}\n");
  write_file("c.yml", "raft: {data_dir: c, control_socket: off}\n");
  pid_t b = add(a, "b");
  const pid_t c = add(a, "c");
  kill_child(b);
  kill_child(c);
  mako_raft_shard_free(a);

  // Without its own Raft log, b would have no vote, and these two no majority.
  applied = 0;
  int ready = -1;
  b = spawn("b", &ready);
  a = launch_in_code("a");
  await_child(ready);
  await_the_log(a);
  kill_child(b);
  mako_raft_shard_free(a);

  // The process may also exit during a search.
  static mako_raft_shard *volatile searching;
  searching = launch_in_code("mistyped");
  CHECK(searching != NULL);
  return 0;
}
