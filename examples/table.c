// A replica with a table in memory. One that is started again gets the table of another, also when
// the logs that made it are long gone.
//
//   cc -o table table.c $(pkg-config --cflags --libs mako-raft)
//   ./table -f shard.yml -P localhost           and in two more terminals with -P p1 and -P p2
//
// Type into the leader: "fill 7" changes every record, "write 1000" some of them ("write 1000 256"
// in logs of 256 bytes), and with "sum" all replicas print the sum of their tables ("sum 3" prints
// the 3 with it).
#include <mako_raft.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WORDS = 128 };  // a record has 1 KiB
static size_t records = 1000;
static uint64_t *table;

// A log has the record and at least one of the values. A shorter one asks for the sum.
struct change {
  uint64_t record, values[WORDS];
};
enum { WORD = sizeof(uint64_t), SHORTEST_CHANGE = 2 * WORD };

// Called for each log, on all replicas in the same order: nothing else changes the table.
static uint32_t apply(void *context, const char *log, size_t len, uint32_t partition,
                      uint64_t slot) {
  (void)context, (void)partition;
  struct change change;
  if (len >= SHORTEST_CHANGE && len <= sizeof change) {
    memcpy(&change, log, len);
    uint64_t *record = table + change.record % records * WORDS;
    // Mixed in, not overwritten: a log that was lost or applied twice shows in every later sum.
    uint64_t mixed = slot;
    for (size_t i = 0; i < len / WORD - 1; ++i) mixed = mixed * 31 + change.values[i];
    for (int i = 0; i < WORDS; ++i) record[i] = record[i] * 31 + mixed + i;
  } else if (len == WORD) {
    unsigned long long label;
    memcpy(&label, log, WORD);
    uint64_t sum = 0;
    for (size_t i = 0; i < records * WORDS; ++i) sum = sum * 3 + table[i];
    printf("slot %llu: sum %llu is %llx\n", (unsigned long long)slot, label,
           (unsigned long long)sum);
  }
  return 0;
}

// No log is applied before this returns. So it takes a copy, which the library sends and frees.
static void save(void *context, uint32_t partition, uint64_t slot, mako_raft_state_writer *writer) {
  (void)context, (void)partition, (void)slot;
  size_t size = records * WORDS * sizeof *table;
  void *copy = malloc(size);
  if (copy) memcpy(copy, table, size);
  if (copy) mako_raft_state_give(writer, copy, size, copy, free);
  mako_raft_state_finish(writer, copy ? NULL : "no memory for a copy of the table");
}

// Called on a replica that was started again, before its first log.
static bool load(void *context, uint32_t partition, uint64_t slot, mako_raft_state_reader *reader) {
  (void)context, (void)partition;
  size_t size = records * WORDS * sizeof *table, had = 0, got = 0;
  char more;
  do {
    void *to = had < size ? (char *)table + had : &more;
    if (mako_raft_state_read(reader, to, had < size ? size - had : 1, &got) != MAKO_RAFT_OK) {
      return false;
    }
    had += got;
  } while (got > 0);
  printf("loaded %zu bytes, through slot %llu\n", had, (unsigned long long)slot);
  return had == size;
}

static void print_role(void *context, int32_t code) {
  (void)context;
  puts(code == 1 ? "This replica leads: type here." : "Another replica leads.");
}

// False, and the reason is printed, where the log is refused: another replica may lead by now.
static bool submit(const void *log, size_t len) {
  if (mako_raft_submit(log, len, 0, NULL, NULL) == MAKO_RAFT_OK) return true;
  puts(mako_raft_last_error());
  return false;
}

// `count` logs of `bytes` each, for records that lie `stride` apart.
static void submit_changes(uint64_t count, uint64_t stride, uint64_t first_value, size_t bytes) {
  struct change change;
  if (bytes < SHORTEST_CHANGE || bytes > sizeof change || bytes % WORD != 0) {
    printf("a log has %d to %zu bytes, in steps of %d\n", SHORTEST_CHANGE, sizeof change, WORD);
    return;
  }
  for (uint64_t i = 0; i < count; ++i) {
    change.record = i * stride;
    for (size_t j = 0; j < bytes / WORD - 1; ++j) change.values[j] = first_value + i + j;
    if (!submit(&change, bytes)) return;
  }
}

int main(int argc, char **argv) {
  setvbuf(stdout, NULL, _IOLBF, 0);
  if (getenv("TABLE_RECORDS")) records = strtoull(getenv("TABLE_RECORDS"), NULL, 10);
  table = calloc(records * WORDS, sizeof *table);
  if (!table || mako_raft_setup(argc, (const char *const *)argv, NULL) != MAKO_RAFT_OK) {
    fprintf(stderr, "%s\n", table ? mako_raft_last_error() : "no memory for the table");
    return 1;
  }
  mako_raft_register_for_leader(apply, NULL, NULL, 0);
  mako_raft_register_for_follower(apply, NULL, NULL, 0);
  mako_raft_register_leader_election_callback(print_role, NULL, NULL);
  // The table has nothing but what `apply` was given, so a lost log does not make it diverge, and
  // a leader may save it as well.
  mako_raft_set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER);
  mako_raft_register_database(0, save, load, true, NULL, NULL);
  if (mako_raft_setup2(0, -1) != MAKO_RAFT_OK) {
    fprintf(stderr, "%s\n", mako_raft_last_error());
    return 1;
  }

  char line[100];
  while (fgets(line, sizeof line, stdin)) {
    unsigned long long number = 0;
    size_t bytes = SHORTEST_CHANGE;
    if (sscanf(line, "fill %llu", &number) == 1) {
      submit_changes(records, 1, number, bytes);
    } else if (sscanf(line, "write %llu %zu", &number, &bytes) >= 1) {
      submit_changes(number, 7919, 0, bytes);
    } else {
      sscanf(line, "sum %llu", &number);
      submit(&number, WORD);
    }
  }
  mako_raft_pre_shutdown_step();
  return mako_raft_shutdown() == MAKO_RAFT_OK ? 0 : 1;
}
