// Two shards of three replicas in one process, through mako_raft_shard_*. One is stopped while the
// other goes on, and the other is still running when the process exits.
#define _POSIX_C_SOURCE 200809L

#include <stdatomic.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "check.h"
#include "mako_raft_shard.h"

enum { REPLICAS = 3, TIMEOUT_MS = 30000 };

static const char *const names[REPLICAS] = {"a", "b", "c"};

// A replicated sum.
struct replica {
  mako_raft_shard *shard;
  _Atomic uint64_t sum;
  atomic_int loads, elections, destructions;
};

static void apply(void *context, const mako_raft_committed_log *log, mako_raft_output *response) {
  struct replica *replica = context;
  uint64_t number = 0;
  CHECK(log->length >= sizeof number && log->partition == 0);
  memcpy(&number, log->bytes, sizeof number);
  const uint64_t sum = replica->sum += number;
  CHECK(mako_raft_output_write(response, &sum, sizeof sum) == MAKO_RAFT_OK);
}

static bool save(void *context, uint32_t partition, mako_raft_output *output) {
  const uint64_t sum = ((struct replica *)context)->sum;
  return partition == 0 && mako_raft_output_write(output, &sum, sizeof sum) == MAKO_RAFT_OK;
}

static bool load(void *context, uint32_t partition, mako_raft_input *input) {
  struct replica *replica = context;
  uint64_t sums[2];
  size_t length = 0;
  if (mako_raft_input_read(input, sums, sizeof sums, &length) != MAKO_RAFT_OK) return false;
  CHECK(partition == 0 && length == sizeof sums[0]);
  replica->sum = sums[0];
  ++replica->loads;
  return true;
}

static void leadership_changed(void *context, int32_t is_leader) {
  struct replica *replica = context;
  // The handle is stored before the first callback, which must not wait for the library.
  CHECK(mako_raft_shard_shutdown(replica->shard) == MAKO_RAFT_ORDER);
  replica->elections += is_leader;
}

static void destroy(void *context) { ++((struct replica *)context)->destructions; }

static mako_raft_host host_of(struct replica *replica) {
  return (mako_raft_host){.size = sizeof(mako_raft_host),
                          .context = replica,
                          .destructor = destroy,
                          .apply = apply,
                          .save = save,
                          .load = load,
                          .leadership_changed = leadership_changed};
}

static void start(struct replica *replica, int shard, int number, const char *directory) {
  char addresses[REPLICAS][32], data_dir[4096];
  mako_raft_pair members[REPLICAS];
  for (int at = 0; at < REPLICAS; ++at) {
    snprintf(addresses[at], sizeof addresses[at], "127.%d.%d.%d:%d", 16 + (getpid() >> 8) % 200,
             getpid() & 255, 20 + shard, 7001 + at);
    members[at] = (mako_raft_pair){names[at], addresses[at]};
  }
  snprintf(data_dir, sizeof data_dir, "%s/%d%s", directory, shard, names[number]);
  const mako_raft_pair settings[] = {{"data_dir", data_dir},
                                     {"election_ms", "5000"},
                                     {"log_disk_bytes", "1MiB"},
                                     {"bootstrap", shard == 0 ? "manual" : "auto"}};
  const mako_raft_host host = host_of(replica);
  CHECK(mako_raft_shard_start_with(names[number], 1, members, REPLICAS, settings, 4, &host,
                                   &replica->shard) == MAKO_RAFT_OK);
}

// Returns the sum that the leader's apply callback has computed for this log.
static uint64_t add(const struct replica *leader, uint64_t number) {
  mako_raft_receipt *receipt = NULL;
  const char *response = NULL;
  size_t length = 0;
  uint64_t sum = 0;
  CHECK(mako_raft_shard_submit(leader->shard, 0, &number, sizeof number, &receipt) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_wait(receipt, -1, NULL, &response, &length) == MAKO_RAFT_OK &&
        length == sizeof sum);
  memcpy(&sum, response, sizeof sum);
  mako_raft_receipt_free(receipt);
  return sum;
}

// A replica that is still joining or loading refuses a read at once.
static uint64_t read_sum(const struct replica *replica) {
  const time_t began = time(NULL);
  mako_raft_status status = MAKO_RAFT_OK;
  while ((status = mako_raft_shard_read_barrier(replica->shard, TIMEOUT_MS)) != MAKO_RAFT_OK) {
    CHECK(status == MAKO_RAFT_UNAVAILABLE && time(NULL) - began < TIMEOUT_MS / 1000);
    nanosleep(&(struct timespec){.tv_nsec = 5000000}, NULL);
  }
  return replica->sum;
}

static void wrong_hosts_are_refused(void) {
  struct replica replica = {0};
  const char *const file = "missing.yml";
  mako_raft_host host = host_of(&replica);
  CHECK(mako_raft_shard_start("a", &file, 1, &host, &replica.shard) == MAKO_RAFT_INVALID);
  CHECK(strstr(mako_raft_last_error(), file) != NULL && replica.shard == NULL &&
        replica.destructions == 1);
  host.load = NULL;
  CHECK(mako_raft_shard_start("a", &file, 1, &host, &replica.shard) == MAKO_RAFT_INVALID);
  CHECK(strstr(mako_raft_last_error(), "host.load") != NULL && replica.destructions == 2);
  host.size = 0;
  CHECK(mako_raft_shard_start("a", &file, 1, &host, &replica.shard) == MAKO_RAFT_INVALID);
  CHECK(strstr(mako_raft_last_error(), "host.size") != NULL && replica.destructions == 3);
  CHECK(mako_raft_shard_submit(NULL, 0, "", 0, NULL) == MAKO_RAFT_INVALID &&
        !mako_raft_shard_is_leader(NULL));
}

static void a_forked_child_is_refused(const struct replica *leader) {
  const uint64_t number = 1;
  int status = 0;
  const pid_t child = fork();
  if (child == 0) _exit(mako_raft_shard_submit(leader->shard, 0, &number, sizeof number, NULL));
  CHECK(waitpid(child, &status, 0) == child && WIFEXITED(status) &&
        WEXITSTATUS(status) == MAKO_RAFT_ORDER);
}

// Until its log has been compacted, a replica replays the log instead of loading its snapshot.
static void restart_from_a_snapshot(struct replica *shard, const char *directory) {
  static const char zeros[1 << 20];
  const uint64_t sum = read_sum(&shard[2]);
  for (int round = 1; shard[2].loads == 0; ++round) {
    CHECK(round < 20 &&
          mako_raft_shard_submit(shard[0].shard, 0, zeros, sizeof zeros, NULL) == MAKO_RAFT_OK);
    CHECK(add(&shard[0], 0) == sum && read_sum(&shard[2]) == sum);
    CHECK(mako_raft_shard_snapshot(shard[2].shard, TIMEOUT_MS, NULL) == MAKO_RAFT_OK);
    mako_raft_shard_free(shard[2].shard);
    shard[2].sum = 0;
    start(&shard[2], 0, 2, directory);
    CHECK(read_sum(&shard[2]) == sum && shard[2].destructions == round);
  }
}

static void administration(struct replica *shard) {
  char *text = NULL;
  CHECK(mako_raft_shard_init(shard[1].shard, TIMEOUT_MS) == MAKO_RAFT_ORDER);
  CHECK(mako_raft_shard_resume(shard[1].shard) == MAKO_RAFT_ORDER);
  CHECK(mako_raft_shard_submit(shard[1].shard, 0, "", 0, NULL) == MAKO_RAFT_NOT_LEADER);
  CHECK(strstr(mako_raft_last_error(), "the leader is a") != NULL);
  CHECK(mako_raft_shard_status(shard[1].shard, &text) == MAKO_RAFT_OK &&
        strstr(text, "\"follower\"") != NULL);
  mako_raft_text_free(text);
  CHECK(mako_raft_shard_add_member(shard[1].shard, "d", "nowhere", TIMEOUT_MS) ==
        MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_transfer_leadership(shard[1].shard, "b", TIMEOUT_MS) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_is_leader(shard[1].shard));
  CHECK(mako_raft_shard_remove_member(shard[1].shard, "c", TIMEOUT_MS) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_members(shard[1].shard, &text) == MAKO_RAFT_OK);
  CHECK(strstr(text, ":7002") != NULL && strstr(text, ":7003") == NULL);
  mako_raft_text_free(text);
}

static void recovery(mako_raft_shard *follower, const char *directory) {
  char path[4096];
  uint64_t index = 0;
  snprintf(path, sizeof path, "%s/backup", directory);
  CHECK(mako_raft_shard_backup(follower, path, TIMEOUT_MS, &index) == MAKO_RAFT_OK && index > 0);
  CHECK(mako_raft_shard_backup(follower, path, TIMEOUT_MS, NULL) == MAKO_RAFT_IO);
  CHECK(strstr(mako_raft_last_error(), "exists") != NULL);
  CHECK(mako_raft_shard_backup(follower, NULL, TIMEOUT_MS, NULL) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_force_new_cluster(follower, TIMEOUT_MS) == MAKO_RAFT_ORDER);
  CHECK(strstr(mako_raft_last_error(), "no new cluster is needed") != NULL);
}

static void a_backup_without_a_majority_is_kept_and_is_an_error(struct replica *shard,
                                                                const char *directory) {
  char path[4096];
  snprintf(path, sizeof path, "%s/stale", directory);
  CHECK(mako_raft_shard_shutdown(shard[0].shard) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_backup(shard[1].shard, path, TIMEOUT_MS, NULL) == MAKO_RAFT_UNAVAILABLE);
  CHECK(strstr(mako_raft_last_error(), "cannot confirm") != NULL);
  CHECK(remove(path) == 0);
}

int main(int argc, char **argv) {
  static struct replica shards[2][REPLICAS];
  CHECK(argc == 2);
  wrong_hosts_are_refused();
  for (int shard = 0; shard < 2; ++shard) {
    for (int at = 0; at < REPLICAS; ++at) start(&shards[shard][at], shard, at, argv[1]);
    if (shard == 0) CHECK(mako_raft_shard_init(shards[0][0].shard, TIMEOUT_MS) == MAKO_RAFT_OK);
    CHECK(mako_raft_shard_transfer_leadership(shards[shard][0].shard, "a", TIMEOUT_MS) ==
          MAKO_RAFT_OK);
  }
  struct replica *stopped = shards[0], *running = shards[1];
  CHECK(add(&stopped[0], 5) == 5 && add(&running[0], 70) == 70);
  for (int at = 0; at < REPLICAS; ++at)
    CHECK(read_sum(&stopped[at]) == 5 && read_sum(&running[at]) == 70);
  CHECK(mako_raft_withdraw_module(shards) == MAKO_RAFT_ORDER);

  restart_from_a_snapshot(stopped, argv[1]);

  for (int at = REPLICAS - 1; at >= 0; --at) {
    CHECK(mako_raft_shard_shutdown(stopped[at].shard) == MAKO_RAFT_OK);
    CHECK(mako_raft_shard_submit(stopped[at].shard, 0, "", 0, NULL) == MAKO_RAFT_SHUT_DOWN);
    const int destructions = stopped[at].destructions;
    mako_raft_shard_free(stopped[at].shard);
    CHECK(stopped[at].destructions == destructions + 1);
    CHECK(add(&running[0], 1) == (uint64_t)(73 - at));
  }
  for (int at = 0; at < REPLICAS; ++at)
    CHECK(read_sum(&running[at]) == 73 && running[at].elections == (at == 0));

  a_forked_child_is_refused(&running[0]);
  recovery(running[1].shard, argv[1]);
  administration(running);
  CHECK(add(&running[1], 7) == 80);
  a_backup_without_a_majority_is_kept_and_is_an_error(running, argv[1]);
  return 0;
}
