// Runs the tester for hosts on examples/table.c. That host uses Mako's global functions, so this
// passes its snapshots to the streams of a Shard host.
#include <mako_raft.h>

static bool is_saved;

static void give(mako_raft_state_writer *writer, const void *bytes, size_t length, void *context,
                 void (*release)(void *)) {
  is_saved = mako_raft_output_write((mako_raft_output *)writer, bytes, length) == MAKO_RAFT_OK;
  release(context);
}

#define mako_raft_state_give give
#define mako_raft_state_finish(writer, failure) (is_saved = is_saved && (failure) == NULL)
#define mako_raft_state_read(reader, ...) \
  mako_raft_input_read((mako_raft_input *)(reader), __VA_ARGS__)
#define main table_main
#include "../../examples/table.c"
#undef main

enum { RECORDS = 4, LOGS = 12 };
static uint64_t words[RECORDS * WORDS];

// The example has no digest, so each response is its whole table.
static void apply_log(void *context, const mako_raft_committed_log *log,
                      mako_raft_output *response) {
  apply(context, log->bytes, log->length, log->partition, log->slot);
  mako_raft_output_write(response, words, sizeof words);
}

static bool save_table(void *context, uint32_t partition, mako_raft_output *output) {
  is_saved = false;
  save(context, partition, 0, (mako_raft_state_writer *)output);
  return is_saved;
}

static bool load_table(void *context, uint32_t partition, mako_raft_input *input) {
  return load(context, partition, 0, (mako_raft_state_reader *)input);
}

static const mako_raft_host *new_host(void *context, const char *directory) {
  static const mako_raft_host host = {
      .size = sizeof host, .apply = apply_log, .save = save_table, .load = load_table};
  (void)context, (void)directory;
  records = RECORDS;
  table = memset(words, 0, sizeof words);
  return &host;
}

int main(void) {
  static struct change changes[LOGS];
  mako_raft_test_log logs[LOGS];
  for (size_t i = 0; i < LOGS; ++i) {
    changes[i] = (struct change){.record = i / 3, .values = {i, i * i}};
    logs[i] = (mako_raft_test_log){0, (const char *)&changes[i], WORD * (i % 4)};
  }
  if (mako_raft_test_host(new_host, NULL, logs, LOGS, NULL) == MAKO_RAFT_OK) return 0;
  fprintf(stderr, "%s\n", mako_raft_last_error());
  return 1;
}
