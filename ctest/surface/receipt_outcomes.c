// The three outcomes of a receipt, in a shard of two replicas. The follower is a child process, so
// that it can be frozen.
#define _POSIX_C_SOURCE 200809L

#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "mako_raft.h"

enum { TIMEOUT_MS = 30000 };

static void apply(void *context, const mako_raft_committed_log *log, mako_raft_output *response) {
  (void)context;
  CHECK(mako_raft_output_write(response, log->bytes, log->length) == MAKO_RAFT_OK);
}

// The addresses depend on `parent`, so that several copies of this test can run at once.
static mako_raft_shard *start(const char *name, pid_t parent, int first_port) {
  char addresses[2][32];
  for (int at = 0; at < 2; ++at) {
    snprintf(addresses[at], sizeof addresses[at], "127.%d.%d.23:%d", 16 + (parent >> 8) % 200,
             parent & 255, first_port + at);
  }
  const mako_raft_pair members[] = {{"a", addresses[0]}, {"b", addresses[1]}};
  const mako_raft_pair settings[] = {
      {"durability", "memory"}, {"election_ms", "5000"}, {"drain_ms", "200"}};
  const mako_raft_host host = {.size = sizeof host, .apply = apply};
  mako_raft_shard *shard = NULL;
  CHECK(mako_raft_shard_start_with(name, 1, members, 2, settings, 3, &host, &shard) ==
        MAKO_RAFT_OK);
  return shard;
}

static mako_raft_receipt *submit(const mako_raft_shard *shard) {
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_submit(shard, 0, "log", 3, &receipt) == MAKO_RAFT_OK);
  return receipt;
}

static mako_raft_status outcome(const mako_raft_receipt *receipt, int64_t timeout_ms) {
  return mako_raft_receipt_wait(receipt, timeout_ms, NULL, NULL, NULL);
}

// A replica that has never led has proposed nothing.
static void a_queued_log_is_lost(void) {
  mako_raft_shard *shard = start("a", getpid(), 7011);
  mako_raft_receipt *receipt = submit(shard);
  CHECK(outcome(receipt, 0) == MAKO_RAFT_UNFINISHED);
  mako_raft_shard_free(shard);
  CHECK(outcome(receipt, 0) == MAKO_RAFT_LOST);
  mako_raft_receipt_free(receipt);
}

static void a_proposed_log_is_applied_or_unknown(pid_t follower) {
  mako_raft_shard *shard = start("a", getpid(), 7001);
  mako_raft_receipt *applied = submit(shard);
  CHECK(outcome(applied, TIMEOUT_MS) == MAKO_RAFT_OK);

  int status = 0;
  CHECK(kill(follower, SIGSTOP) == 0);
  CHECK(waitpid(follower, &status, WUNTRACED) == follower && WIFSTOPPED(status));
  mako_raft_receipt *proposed = submit(shard);
  // The event loop answers these in separate turns, so it has had a whole turn to propose the log.
  for (int turn = 0; turn < 3; ++turn) {
    char *json = NULL;
    CHECK(mako_raft_shard_status(shard, &json) == MAKO_RAFT_OK);
    mako_raft_text_free(json);
  }
  CHECK(outcome(proposed, 0) == MAKO_RAFT_UNFINISHED);
  CHECK(mako_raft_shard_shutdown(shard) == MAKO_RAFT_OK);
  CHECK(outcome(proposed, 0) == MAKO_RAFT_OUTCOME_UNKNOWN);
  CHECK(strstr(mako_raft_last_error(), "unknown") != NULL);

  mako_raft_shard_free(shard);
  CHECK(outcome(applied, 0) == MAKO_RAFT_OK && outcome(proposed, 0) == MAKO_RAFT_OUTCOME_UNKNOWN);
  mako_raft_receipt_free(applied);
  mako_raft_receipt_free(proposed);
}

int main(void) {
  const pid_t parent = getpid();
  const pid_t follower = fork();
  CHECK(follower >= 0);
  if (follower == 0) {
    // A frozen child must not outlive a parent that has failed.
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent);
    start("b", parent, 7001);
    for (;;) pause();
  }
  a_queued_log_is_lost();
  a_proposed_log_is_applied_or_unknown(follower);
  CHECK(kill(follower, SIGKILL) == 0 && waitpid(follower, NULL, 0) == follower);
  return 0;
}
