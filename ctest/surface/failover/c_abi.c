// Failover with the watermark from C, on the global functions and on a shard handle. A log is its
// timestamp.
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <string.h>

#include "lone_replica.h"

static mako_raft_shard *shard;  // Null for the default shard.
static mako_raft_gate *gate;
static sem_t started, stopped, applied, destroyed, entered;
static mako_raft_failover_log last_log;
static uint64_t started_after, undone_above;
static mako_raft_undo_callback undo;  // For the next replica that begins.
static const char long_log[2 << 20] = {15};

static uint64_t timestamp_of(void *context, uint32_t partition, const char *log, size_t length) {
  uint64_t timestamp = 0;
  CHECK(context == &destroyed && partition < 2 && length >= sizeof timestamp);
  pthread_testcancel();
  memcpy(&timestamp, log, sizeof timestamp);
  return timestamp;
}

static const char *apply(void *context, const mako_raft_failover_log *log) {
  CHECK(log->timestamp == timestamp_of(context, log->partition, log->bytes, log->length));
  last_log = *log;
  sem_post(&applied);
  return NULL;
}

static void start(void *context, uint64_t after, bool is_takeover) {
  CHECK(context == &destroyed && is_takeover);
  started_after = after;
  mako_raft_gate_open(gate);
  sem_post(&started);
}

static void stop(void *context) {
  CHECK(context == &destroyed);
  mako_raft_gate_close(gate);
  sem_post(&stopped);
}

static const char *record_cut(void *context, uint64_t cut) {
  CHECK(context == &destroyed && sem_trywait(&stopped) == 0);
  undone_above = cut;
  return NULL;
}

static void post(void *semaphore) { sem_post(semaphore); }

static const mako_raft_failover_callbacks callbacks = {timestamp_of, apply, start, stop};

static mako_raft_status submit_bytes(uint32_t partition, const void *log, size_t length) {
  return shard ? mako_raft_shard_submit(shard, partition, log, length, NULL)
               : mako_raft_submit(log, length, partition, NULL, NULL);
}

static mako_raft_status submit(uint64_t timestamp) {
  return submit_bytes(0, &timestamp, sizeof timestamp);
}

static mako_raft_status promise(uint32_t partition, uint64_t timestamp) {
  return shard ? mako_raft_shard_promise(shard, partition, timestamp)
               : mako_raft_promise(partition, timestamp);
}

static uint64_t watermark(void) {
  return shard ? mako_raft_shard_watermark(shard) : mako_raft_watermark();
}

static uint64_t replay_floor(void) {
  return shard ? mako_raft_shard_replay_floor(shard) : mako_raft_replay_floor();
}

static mako_raft_status start_handle(mako_raft_extended_host host, const char *data_dir) {
  char address[32];
  own_address(address, sizeof address, ":7001");
  const mako_raft_pair member = {"a", address};
  const mako_raft_pair on_disk = {"data_dir", data_dir};
  const mako_raft_pair in_memory = {"durability", "memory"};
  const mako_raft_pair settings[] = {
      {"max_log_bytes", "1MiB"}, {"bootstrap", "auto"}, data_dir ? on_disk : in_memory};
  host.base.size = sizeof host;
  host.base.context = &destroyed;
  host.base.destructor = post;
  return mako_raft_shard_start_with("a", 2, &member, 1, settings, 3, &host.base, &shard);
}

static void begin(bool has_handle, const char *data_dir) {
  sem_t *const semaphores[] = {&started, &stopped, &applied, &entered};
  for (int at = 0; at < 4; ++at) CHECK(sem_init(semaphores[at], 0, 0) == 0);
  gate = mako_raft_gate_new();
  if (has_handle) {
    const mako_raft_extended_host host = {
        .failover = callbacks, .undo = undo, .timestamp_limit = 1000};
    CHECK(start_handle(host, data_dir) == MAKO_RAFT_OK);
  } else {
    set_up_lone_replica();
    CHECK((undo ? mako_raft_register_failover_with_undo(&callbacks, undo, NULL, &destroyed, post)
                : mako_raft_register_failover(&callbacks, NULL, &destroyed, post)) == MAKO_RAFT_OK);
    CHECK(mako_raft_setup2(0, 0) == MAKO_RAFT_OK);
  }
  sem_wait(&started);
}

static void shut_down(void) {
  CHECK((shard ? mako_raft_shard_shutdown(shard) : mako_raft_shutdown()) == MAKO_RAFT_OK);
}

static void end(void) {
  shut_down();
  mako_raft_shard_free(shard);
  shard = NULL;
  mako_raft_gate_free(gate);
  CHECK(sem_trywait(&destroyed) == 0 && sem_trywait(&destroyed) != 0);
}

// Commits a log with the timestamp 10 while the watermark stays at 5.
static void hold_a_log(void) {
  CHECK(submit(10) == MAKO_RAFT_OK && promise(1, 5) == MAKO_RAFT_OK);
  while (watermark() != 5) sched_yield();
  CHECK(sem_trywait(&applied) != 0);
}

static void *work(void *unused) {
  const uint32_t *const flag = mako_raft_gate_open_flag(gate);
  while (mako_raft_gate_enter(gate)) {
    sem_post(&entered);
    while (MAKO_RAFT_GATE_IS_OPEN(flag)) sched_yield();
    CHECK(submit(20) == MAKO_RAFT_OK);
    mako_raft_gate_leave(gate);
  }
  return unused;
}

static void promises_and_the_shutdown_release_logs(bool has_handle) {
  pthread_t worker;
  begin(has_handle, NULL);
  CHECK(started_after == 0 && promise(2, 1) == MAKO_RAFT_INVALID);
  CHECK(submit(0) == MAKO_RAFT_OK && sem_wait(&applied) == 0 && watermark() == 0);
  hold_a_log();
  CHECK(promise(1, 10) == MAKO_RAFT_OK && sem_wait(&applied) == 0);
  while (replay_floor() != 10) sched_yield();
  if (!has_handle) {
    CHECK(mako_raft_wait_until_applied(10, 30000) == 10 &&
          mako_raft_wait_until_applied(11, 1) == 10);
    CHECK(mako_raft_read_barrier(30000) == MAKO_RAFT_OK);
  }
  CHECK(last_log.slot == 2 && last_log.is_own && last_log.cut == MAKO_RAFT_NO_CUT);

  CHECK(pthread_create(&worker, NULL, work, NULL) == 0 && sem_wait(&entered) == 0);
  shut_down();
  CHECK(sem_trywait(&stopped) == 0 && last_log.timestamp == 20 && watermark() == 20);
  mako_raft_gate_shut_down(gate);
  CHECK(pthread_join(worker, NULL) == 0 && sem_trywait(&entered) != 0);
  end();
}

static void the_watermark_never_passes_a_refused_log(bool has_handle) {
  const struct {
    uint32_t partition;
    const char *log;
    size_t length;
  } logs[] = {{0, NULL, 8}, {0, long_log, SIZE_MAX}, {0, long_log, 2 << 20}, {2, long_log, 8}};
  for (size_t at = 0; at < sizeof logs / sizeof *logs; ++at) {
    begin(has_handle, NULL);
    CHECK(submit_bytes(logs[at].partition, logs[at].log, logs[at].length) == MAKO_RAFT_INVALID);
    submit(20);
    promise(1, 20);
    sem_wait(&stopped);
    shut_down();
    CHECK(watermark() == 0 && sem_trywait(&applied) != 0 && sem_trywait(&started) != 0);
    end();
  }
}

static void a_host_that_undoes_a_refused_log_is_started_again(bool has_handle) {
  undo = record_cut;
  undone_above = 0;
  begin(has_handle, NULL);
  hold_a_log();
  CHECK(submit_bytes(1, long_log, sizeof long_log) == MAKO_RAFT_INVALID);
  CHECK(sem_wait(&started) == 0 && undone_above == 5 && started_after == 10);
  CHECK(submit(20) == MAKO_RAFT_OK && promise(1, 20) == MAKO_RAFT_OK && sem_wait(&applied) == 0);
  CHECK(last_log.slot == 2 && last_log.timestamp == 20);
  end();
  undo = NULL;
}

static void the_declared_limit_on_timestamps_is_reported(void) {
  begin(true, NULL);
  CHECK(mako_raft_shard_timestamp_limit(shard) == 1000);
  end();
}

static void *submit_while_cancelled(void *status) {
  pthread_cancel(pthread_self());
  *(mako_raft_status *)status = submit(0);
  pthread_testcancel();
  return NULL;
}

static void a_cancelled_thread_drops_no_log(bool has_handle) {
  pthread_t thread;
  mako_raft_status status = MAKO_RAFT_INTERNAL;
  void *result = NULL;
  begin(has_handle, NULL);
  CHECK(pthread_create(&thread, NULL, submit_while_cancelled, &status) == 0);
  CHECK(pthread_join(thread, &result) == 0 && result == PTHREAD_CANCELED);
  CHECK(status == MAKO_RAFT_OK && sem_wait(&applied) == 0);
  end();
}

static void a_takeover_cuts_a_held_log(const char *data_dir) {
  begin(true, data_dir);
  hold_a_log();
  // The refusal prevents a clean stop.
  CHECK(submit_bytes(1, NULL, 8) == MAKO_RAFT_INVALID);
  end();
  begin(true, data_dir);
  CHECK(started_after == 10 && sem_trywait(&applied) == 0);
  CHECK(last_log.timestamp == 10 && last_log.cut == 5 && !last_log.is_own);
  end();
}

static void expect_error(mako_raft_status status, mako_raft_status expected, const char *text) {
  CHECK(status == expected && strstr(mako_raft_last_error(), text) != NULL);
  CHECK(sem_trywait(&destroyed) == 0);
}

static void wrong_registrations_are_refused(void) {
  const mako_raft_failover_callbacks partial = {timestamp_of, apply, start, NULL};
  const mako_raft_extended_host mixed = {.base = {.pause = stop, .resume = stop},
                                         .failover = callbacks};
  CHECK(mako_raft_promise(0, 1) == MAKO_RAFT_ORDER && mako_raft_watermark() == 0);
  expect_error(mako_raft_register_failover(NULL, NULL, &destroyed, post), MAKO_RAFT_INVALID,
               "null");
  expect_error(mako_raft_register_failover(&partial, NULL, &destroyed, post), MAKO_RAFT_INVALID,
               "callbacks.stop_executing");
  expect_error(start_handle((mako_raft_extended_host){.failover = partial}, NULL),
               MAKO_RAFT_INVALID, "host.failover.stop_executing");
  expect_error(start_handle(mixed, NULL), MAKO_RAFT_INVALID, "replaces");
  expect_error(start_handle((mako_raft_extended_host){.undo = record_cut}, NULL), MAKO_RAFT_INVALID,
               "host.undo needs host.failover");
  expect_error(start_handle((mako_raft_extended_host){.timestamp_limit = 9}, NULL),
               MAKO_RAFT_INVALID, "host.timestamp_limit needs host.failover");
  begin(false, NULL);
  expect_error(mako_raft_register_failover(&callbacks, NULL, &destroyed, post), MAKO_RAFT_ORDER,
               "before setup2");
  end();
}

int main(int argc, char **argv) {
  CHECK(argc == 2 && sem_init(&destroyed, 0, 0) == 0);
  wrong_registrations_are_refused();
  for (int has_handle = 0; has_handle <= 1; ++has_handle) {
    promises_and_the_shutdown_release_logs(has_handle);
    the_watermark_never_passes_a_refused_log(has_handle);
    a_host_that_undoes_a_refused_log_is_started_again(has_handle);
    a_cancelled_thread_drops_no_log(has_handle);
  }
  the_declared_limit_on_timestamps_is_reported();
  a_takeover_cuts_a_held_log(argv[1]);
  return 0;
}
