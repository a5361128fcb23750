// A host with mako_raft_extended_host: it submits without blocking, fails in try_apply, resumes
// after what it has stored, frees its handle inside a callback, and saves beside delivery.
#define _POSIX_C_SOURCE 200809L

#include <sched.h>
#include <semaphore.h>
#include <string.h>
#include <unistd.h>

#include "check.h"
#include "mako_raft_shard.h"

enum { TIMEOUT_MS = 30000 };

static mako_raft_shard *shard;
// Stands in for the host's files, which outlive a replica.
static uint64_t stored;
static bool disk_is_full;
static sem_t ready, failed, destroyed, submitted;

static bool try_apply(void *context, const mako_raft_committed_log *log,
                      mako_raft_output *response) {
  (void)context;
  if (disk_is_full) {
    CHECK(mako_raft_output_write(response, "no space", 8) == MAKO_RAFT_OK);
    return false;
  }
  CHECK(log->slot == ++stored);
  CHECK(mako_raft_shard_set_persisted(shard, 0, stored) == MAKO_RAFT_OK);
  if (log->length == 4 && memcmp(log->bytes, "free", 4) == 0) {
    sem_wait(&submitted);
    mako_raft_shard_free(shard);
  }
  return true;
}

static uint64_t persisted(void *context, uint32_t partition) {
  CHECK(context == &destroyed && partition == 0);
  return stored;
}

static void replica_failed(void *context, const char *reason) {
  (void)context;
  CHECK(strstr(reason, "slot 2") != NULL && strstr(reason, "no space") != NULL);
  sem_post(&failed);
}

static bool digest(void *context, uint32_t partition, uint64_t *value, uint32_t *version) {
  CHECK(context == &destroyed && partition == 0 && !mako_raft_digest_is_cancelled());
  *value = stored;
  *version = 9;
  return !disk_is_full;
}

static void post(void *semaphore) { sem_post(semaphore); }

static void start(size_t member_count, mako_raft_pair setting) {
  char addresses[2][32];
  for (int at = 0; at < 2; ++at) {
    snprintf(addresses[at], sizeof addresses[at], "127.%d.%d.24:%d", 16 + (getpid() >> 8) % 200,
             getpid() & 255, 7001 + at);
  }
  const mako_raft_pair members[] = {{"a", addresses[0]}, {"b", addresses[1]}};
  const mako_raft_pair settings[] = {
      setting, {"drain_ms", "0"}, {"bootstrap", "auto"}, {"durability", "memory"}};
  const size_t setting_count = strcmp(setting.name, "data_dir") == 0 ? 3 : 4;
  const mako_raft_extended_host host = {
      .base = {.size = sizeof host, .context = &destroyed, .destructor = post},
      .try_apply = try_apply,
      .replica_failed = replica_failed,
      .persisted = persisted,
      .digest = digest};
  CHECK(mako_raft_shard_start_with("a", 1, members, member_count, settings, setting_count,
                                   &host.base, &shard) == MAKO_RAFT_OK);
}

static void wait_until_leading(void) {
  uint64_t seen = 0;
  for (bool leads = false; !leads;) {
    mako_raft_state *state = NULL;
    CHECK(mako_raft_shard_state(shard, seen, TIMEOUT_MS, &state) == MAKO_RAFT_OK);
    CHECK(state->version > seen);
    seen = state->version;
    leads = state->is_leader;
    CHECK(!leads || (state->has_quorum && strcmp(state->leader, "a") == 0 &&
                     strcmp(state->role, "leader") == 0 && strcmp(state->database, "clean") == 0));
    mako_raft_state_free(state);
  }
}

static mako_raft_status write_log(void) {
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_try_submit(shard, 0, "", 0, &receipt) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_notify(receipt, post, &ready) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_notify(receipt, post, &ready) == MAKO_RAFT_ORDER);
  sem_wait(&ready);
  const mako_raft_status outcome = mako_raft_receipt_wait(receipt, 0, NULL, NULL, NULL);
  mako_raft_receipt_free(receipt);
  return outcome;
}

static void nothing_blocks_without_a_quorum(void) {
  static const char log[400000];
  mako_raft_receipt *early = NULL, *late = NULL;
  mako_raft_state *state = NULL;
  start(2, (mako_raft_pair){"queue_bytes", "1MiB"});
  CHECK(mako_raft_shard_state(shard, 0, 0, &state) == MAKO_RAFT_OK);
  CHECK(!state->has_quorum && state->leader == NULL);
  mako_raft_state_free(state);
  CHECK(mako_raft_shard_try_submit(shard, 0, log, sizeof log, &early) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_try_submit(shard, 0, log, sizeof log, &late) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_try_submit(shard, 0, log, sizeof log, NULL) == MAKO_RAFT_QUEUE_FULL);
  mako_raft_receipt *space = NULL;
  CHECK(mako_raft_shard_watch_queue(shard, 1, 0, &space) == MAKO_RAFT_INVALID && space == NULL);
  CHECK(mako_raft_shard_watch_queue(shard, 0, sizeof log, &space) == MAKO_RAFT_OK);
  CHECK(mako_raft_receipt_wait(space, 0, NULL, NULL, NULL) == MAKO_RAFT_UNFINISHED);
  CHECK(mako_raft_receipt_notify(early, post, &ready) == MAKO_RAFT_OK && sem_trywait(&ready) != 0);
  mako_raft_receipt_free(early);
  mako_raft_shard_free(shard);
  CHECK(sem_trywait(&ready) == 0 && sem_trywait(&destroyed) == 0);
  CHECK(mako_raft_receipt_notify(late, post, &ready) == MAKO_RAFT_OK && sem_trywait(&ready) == 0);
  mako_raft_receipt_free(late);
  CHECK(mako_raft_receipt_wait(space, TIMEOUT_MS, NULL, NULL, NULL) == MAKO_RAFT_OK);
  mako_raft_receipt_free(space);
}

static void a_failure_is_reported(mako_raft_pair data_dir) {
  mako_raft_state *state = NULL;
  start(1, data_dir);
  wait_until_leading();
  CHECK(write_log() == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_set_persisted(shard, 0, 2) == MAKO_RAFT_INVALID);
  disk_is_full = true;
  CHECK(write_log() == MAKO_RAFT_OUTCOME_UNKNOWN);
  sem_wait(&failed);
  CHECK(mako_raft_shard_state(shard, 0, 0, &state) == MAKO_RAFT_INTERNAL && state == NULL);
  CHECK(mako_raft_shard_shutdown(shard) == MAKO_RAFT_INTERNAL && sem_trywait(&destroyed) != 0);
  mako_raft_shard_free(shard);
  CHECK(sem_trywait(&destroyed) == 0 && sem_trywait(&failed) != 0);
  disk_is_full = false;
}

static void delivery_resumes_and_a_callback_frees_the_handle(mako_raft_pair data_dir) {
  start(1, data_dir);
  wait_until_leading();
  CHECK(stored == 2 && mako_raft_shard_submit(shard, 0, "free", 4, NULL) == MAKO_RAFT_OK);
  sem_post(&submitted);
  sem_wait(&destroyed);
  // The port and the directory are free again.
  start(1, data_dir);
  wait_until_leading();
  CHECK(stored == 3);
  mako_raft_shard_free(shard);
}

static sem_t saving, may_write;
static uint64_t captured;

static void count_log(void *context, const mako_raft_committed_log *log, mako_raft_output *out) {
  (void)context, (void)out;
  stored = log->slot;
}

static bool capture(void *context, uint32_t partition) {
  (void)context, (void)partition;
  captured = stored;
  return true;
}

// It ends only when the shutdown cancels it.
static bool save_for_ever(void *context, uint32_t partition, mako_raft_output *output) {
  (void)context, (void)partition;
  sem_post(&saving);
  sem_wait(&may_write);
  while (mako_raft_output_write(output, "", 0) == MAKO_RAFT_OK) sched_yield();
  sem_post(&saving);
  return false;
}

static bool refuse_to_load(void *context, uint32_t partition, mako_raft_input *input) {
  (void)context, (void)partition, (void)input;
  return false;
}

static void logs_are_applied_while_a_captured_point_is_saved(void) {
  char address[32];
  snprintf(address, sizeof address, "127.%d.%d.24:7001", 16 + (getpid() >> 8) % 200,
           getpid() & 255);
  const mako_raft_pair member = {"a", address};
  mako_raft_extended_host host = {.base = {.size = sizeof host,
                                           .apply = count_log,
                                           .save = save_for_ever,
                                           .load = refuse_to_load},
                                  .save_mode = MAKO_RAFT_SAVE_CAPTURED};
  const mako_raft_pair in_memory = {"durability", "memory"};
  CHECK(sem_init(&saving, 0, 0) == 0 && sem_init(&may_write, 0, 0) == 0);
  CHECK(mako_raft_shard_start_with("a", 1, &member, 1, &in_memory, 1, &host.base, &shard) ==
        MAKO_RAFT_INVALID);
  host.capture = capture;
  CHECK(mako_raft_shard_start_with("a", 1, &member, 1, &in_memory, 1, &host.base, &shard) ==
        MAKO_RAFT_OK);
  wait_until_leading();
  CHECK(write_log() == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_snapshot(shard, 0, NULL) == MAKO_RAFT_UNFINISHED);
  sem_wait(&saving);
  CHECK(write_log() == MAKO_RAFT_OK && captured == 1 && stored == 2);
  sem_post(&may_write);
  CHECK(mako_raft_shard_shutdown(shard) == MAKO_RAFT_OK && sem_trywait(&saving) == 0);
  mako_raft_shard_free(shard);
}

static void a_check_reports_the_digest_or_its_failure(mako_raft_pair data_dir) {
  bool is_equal = false;
  char *json = NULL;
  start(1, data_dir);
  CHECK(mako_raft_shard_check(shard, TIMEOUT_MS, NULL, NULL) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_check(shard, TIMEOUT_MS, &is_equal, &json) == MAKO_RAFT_OK && is_equal);
  CHECK(strstr(json, "\"digest\":\"0000000000000003\",\"version\":9") != NULL);
  mako_raft_text_free(json);
  disk_is_full = true;
  CHECK(mako_raft_shard_check(shard, TIMEOUT_MS, &is_equal, NULL) == MAKO_RAFT_OK && !is_equal);
  disk_is_full = false;
  mako_raft_shard_free(shard);
}

int main(int argc, char **argv) {
  sem_t *const semaphores[] = {&ready, &failed, &destroyed, &submitted};
  for (int at = 0; at < 4; ++at) CHECK(sem_init(semaphores[at], 0, 0) == 0);
  CHECK(argc == 2);
  const mako_raft_pair data_dir = {"data_dir", argv[1]};
  nothing_blocks_without_a_quorum();
  a_failure_is_reported(data_dir);
  delivery_resumes_and_a_callback_frees_the_handle(data_dir);
  a_check_reports_the_digest_or_its_failure(data_dir);
  logs_are_applied_while_a_captured_point_is_saved();
  return 0;
}
