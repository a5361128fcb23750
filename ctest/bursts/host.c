// A host that submits bursts of logs: burst_host -f FILE -P NAME
//
// It uses only the C functions of release 0.3.0, so that it builds with the header of every later
// release. Its database is a count and a hash of each partition's logs, under one lock. It answers
// each command on its input with one line of NAME=NUMBER pairs.
#include <inttypes.h>
#include <mako_raft.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PARTITIONS_MAX = 32, LOG_BYTES_MAX = 8 << 20, TIMEOUT_MS = 60000 };

typedef struct {
  uint64_t logs;
  uint64_t hash;
} summary;

static mako_raft_shard *shard;

static pthread_mutex_t database_lock = PTHREAD_MUTEX_INITIALIZER;
static summary database[PARTITIONS_MAX];
// What the database holds once every log that this process has submitted is applied.
static summary submitted[PARTITIONS_MAX];

static atomic_long apply_us;
static atomic_long leaderships_lost;
static atomic_bool holds_saves;
static atomic_long saves_begun;

static char log_bytes[LOG_BYTES_MAX];

static long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// The hash depends on the order of the logs. It samples their bytes, so that it takes no time.
static void add_log(summary *partition, const char *bytes, size_t length) {
  uint64_t serial;
  memcpy(&serial, bytes, sizeof serial);
  uint64_t hash = (partition->hash * 1000003 + serial) * 1000003 + length;
  for (size_t at = sizeof serial; at < length; at += 509) {
    hash = hash * 1000003 + (unsigned char)bytes[at];
  }
  partition->hash = hash;
  partition->logs++;
}

static summary total(const summary *partitions) {
  summary sum = {0, 0};
  for (int partition = 0; partition < PARTITIONS_MAX; partition++) {
    sum.logs += partitions[partition].logs;
    sum.hash = sum.hash * 1000003 + partitions[partition].hash;
  }
  return sum;
}

static void apply(void *context, const mako_raft_committed_log *log, mako_raft_output *response) {
  (void)context;
  (void)response;
  const long delay_us = apply_us;
  if (delay_us > 0) usleep((useconds_t)delay_us);
  // The logs of `flush` are too short for a serial number, and are not counted.
  if (log->length < sizeof(uint64_t)) return;
  pthread_mutex_lock(&database_lock);
  add_log(&database[log->partition], log->bytes, log->length);
  pthread_mutex_unlock(&database_lock);
}

static bool save(void *context, uint32_t partition, mako_raft_output *output) {
  (void)context;
  saves_begun++;
  while (holds_saves) usleep(1000);
  pthread_mutex_lock(&database_lock);
  const summary saved = database[partition];
  pthread_mutex_unlock(&database_lock);
  return mako_raft_output_write(output, &saved, sizeof saved) == MAKO_RAFT_OK;
}

static bool load(void *context, uint32_t partition, mako_raft_input *input) {
  (void)context;
  char saved[sizeof(summary) + 1];
  size_t length;
  if (mako_raft_input_read(input, saved, sizeof saved, &length) != MAKO_RAFT_OK) return false;
  if (length != sizeof(summary)) return false;
  pthread_mutex_lock(&database_lock);
  memcpy(&database[partition], saved, length);
  pthread_mutex_unlock(&database_lock);
  return true;
}

static void leadership_changed(void *context, int32_t leads) {
  (void)context;
  if (!leads) leaderships_lost++;
}

// Submits logs to the partitions in turn, and stops at the first refusal.
static mako_raft_status burst(bool waits, long count, size_t length, long partitions) {
  static uint64_t serial;
  const long began = now_ms();
  mako_raft_status status = MAKO_RAFT_OK;
  long accepted = 0;
  for (; accepted < count; accepted++) {
    const uint32_t partition = (uint32_t)(accepted % partitions);
    serial++;
    memcpy(log_bytes, &serial, sizeof serial);
    status = waits ? mako_raft_shard_submit(shard, partition, log_bytes, length, NULL)
                   : mako_raft_shard_try_submit(shard, partition, log_bytes, length, NULL);
    if (status != MAKO_RAFT_OK) break;
    add_log(&submitted[partition], log_bytes, length);
  }
  printf("accepted=%ld ms=%ld hash=%" PRIu64 " ", accepted, now_ms() - began,
         total(submitted).hash);
  return status;
}

// Commits one more log in each partition. Every earlier log is then applied here, or lost.
static mako_raft_status flush(long partitions) {
  mako_raft_status status = MAKO_RAFT_OK;
  for (uint32_t partition = 0; partition < partitions && status == MAKO_RAFT_OK; partition++) {
    mako_raft_receipt *receipt = NULL;
    status = mako_raft_shard_submit(shard, partition, ".", 1, &receipt);
    if (status != MAKO_RAFT_OK) break;
    status = mako_raft_receipt_wait(receipt, TIMEOUT_MS, NULL, NULL, NULL);
    mako_raft_receipt_free(receipt);
  }
  return status;
}

static mako_raft_status print_database(void) {
  const mako_raft_status status = mako_raft_shard_read_barrier(shard, TIMEOUT_MS);
  pthread_mutex_lock(&database_lock);
  const summary sum = total(database);
  pthread_mutex_unlock(&database_lock);
  printf("logs=%" PRIu64 " hash=%" PRIu64 " ", sum.logs, sum.hash);
  return status;
}

static mako_raft_status print_state(void) {
  mako_raft_state *state = NULL;
  const mako_raft_status status = mako_raft_shard_state(shard, 0, 0, &state);
  printf("leads=%d has_quorum=%d leaderships_lost=%ld saves_begun=%ld ", state && state->is_leader,
         state && state->has_quorum, (long)leaderships_lost, (long)saves_begun);
  mako_raft_state_free(state);
  return status;
}

// Prints the JSON on a line of its own, before the answer.
static mako_raft_status print_status(void) {
  char *json = NULL;
  const mako_raft_status status = mako_raft_shard_status(shard, &json);
  for (const char *next = json; next && *next; next++) {
    if (*next != '\n') putchar(*next);
  }
  putchar('\n');
  mako_raft_text_free(json);
  return status;
}

static void *take_snapshot(void *unused) {
  mako_raft_shard_snapshot(shard, TIMEOUT_MS, NULL);
  return unused;
}

static mako_raft_status run(const char *line) {
  char word[64];
  long count, number, partitions;
  if (sscanf(line, "burst %63s %ld %ld %ld", word, &count, &number, &partitions) == 4) {
    if (number < (long)sizeof(uint64_t) || number > LOG_BYTES_MAX) return MAKO_RAFT_INVALID;
    if (partitions < 1 || partitions > PARTITIONS_MAX) return MAKO_RAFT_INVALID;
    return burst(strcmp(word, "submit") == 0, count, (size_t)number, partitions);
  }
  if (sscanf(line, "flush %ld", &partitions) == 1) return flush(partitions);
  if (sscanf(line, "transfer %63s", word) == 1) {
    return mako_raft_shard_transfer_leadership(shard, word, TIMEOUT_MS);
  }
  if (strcmp(line, "snapshot") == 0) return mako_raft_shard_snapshot(shard, TIMEOUT_MS, NULL);
  if (strcmp(line, "database") == 0) return print_database();
  if (strcmp(line, "state") == 0) return print_state();
  if (strcmp(line, "status") == 0) return print_status();

  if (sscanf(line, "apply_us %ld", &number) == 1) {
    apply_us = number;
  } else if (sscanf(line, "hold_saves %ld", &number) == 1) {
    holds_saves = number != 0;
  } else if (strcmp(line, "lock") == 0) {
    pthread_mutex_lock(&database_lock);
  } else if (strcmp(line, "unlock") == 0) {
    pthread_mutex_unlock(&database_lock);
  } else if (strcmp(line, "begin_snapshot") == 0) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, take_snapshot, NULL) != 0) return MAKO_RAFT_INTERNAL;
    pthread_detach(thread);
  } else {
    return MAKO_RAFT_INVALID;
  }
  return MAKO_RAFT_OK;
}

// Release 0.7.0, whose results are recorded with this host too, lacks this function. It runs in
// memory by default, and refuses `durability: memory`.
__attribute__((weak)) mako_raft_status mako_raft_require_storage_choice(void);

int main(int argc, char **argv) {
  if (argc != 5) {
    fprintf(stderr, "Usage: burst_host -f FILE -P NAME\n");
    return 2;
  }
  for (uint32_t at = 0; at < LOG_BYTES_MAX; at++) log_bytes[at] = (char)(at * 2654435761u >> 24);
  setvbuf(stdout, NULL, _IOLBF, 0);

  const mako_raft_host host = {.size = sizeof host,
                               .apply = apply,
                               .save = save,
                               .load = load,
                               .leadership_changed = leadership_changed};
  if (mako_raft_require_storage_choice != NULL && getenv("MAKO_RAFT_DATA_DIR") == NULL) {
    setenv("MAKO_RAFT_DURABILITY", "memory", 1);
  }
  const char *file = argv[2];
  if (mako_raft_shard_start(argv[4], &file, 1, &host, &shard) != MAKO_RAFT_OK) {
    fprintf(stderr, "cannot start: %s\n", mako_raft_last_error());
    return 1;
  }
  for (char line[200]; fgets(line, sizeof line, stdin);) {
    line[strcspn(line, "\n")] = '\0';
    const mako_raft_status status = run(line);
    if (status != MAKO_RAFT_OK) fprintf(stderr, "%s: %s\n", line, mako_raft_last_error());
    printf("status=%d\n", (int)status);
  }
  return mako_raft_shard_shutdown(shard) == MAKO_RAFT_OK ? 0 : 1;
}
