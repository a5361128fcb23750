// mako_raft_test_host from C, on a host that hands out ids.
#include <mako_raft_shard.h>
#include <string.h>

#include "check.h"

static uint64_t last_id;
static int live_hosts;

static void apply(void *context, const mako_raft_committed_log *log, mako_raft_output *response) {
  (void)context, (void)log;
  const char digit = (char)('0' + ++last_id);
  mako_raft_output_write(response, &digit, 1);
}

// The context says whether it forgets the last id.
static bool save(void *context, uint32_t partition, mako_raft_output *output) {
  (void)partition;
  const uint64_t saved = *(bool *)context ? 0 : last_id;
  return mako_raft_output_write(output, &saved, sizeof saved) == MAKO_RAFT_OK;
}

static bool load(void *context, uint32_t partition, mako_raft_input *input) {
  (void)context, (void)partition;
  size_t length = 0;
  return mako_raft_input_read(input, &last_id, sizeof last_id, &length) == MAKO_RAFT_OK;
}

static void destroy(void *context) {
  (void)context;
  --live_hosts;
}

static const mako_raft_host *new_host(void *context, const char *directory) {
  static mako_raft_host host;
  if (context == NULL) return NULL;
  CHECK(directory[0] != '\0' && ++live_hosts == 1);
  last_id = 0;
  host = (mako_raft_host){.size = sizeof host,
                          .context = context,
                          .destructor = destroy,
                          .apply = apply,
                          .save = save,
                          .load = load};
  return &host;
}

int main(void) {
  const mako_raft_test_log logs[] = {{0, "first", 5}, {0, "second", 6}};
  bool forgets = false;
  bool is_partial = false;
  CHECK(mako_raft_test_host(new_host, &forgets, logs, 2, &is_partial) == MAKO_RAFT_OK);
  CHECK(is_partial && live_hosts == 0);

  forgets = true;
  CHECK(mako_raft_test_host(new_host, &forgets, logs, 2, NULL) == MAKO_RAFT_INTERNAL);
  CHECK(strstr(mako_raft_last_error(),
               "logs[1], which is \"second\", has the response \"1\" instead of \"2\", after a "
               "load of the save at logs[0].") != NULL);
  CHECK(live_hosts == 0);

  CHECK(mako_raft_test_host(new_host, NULL, logs, 2, NULL) == MAKO_RAFT_INTERNAL);
  CHECK(mako_raft_test_host(new_host, &forgets, logs, 0, NULL) == MAKO_RAFT_INTERNAL);
  CHECK(mako_raft_test_host(NULL, NULL, logs, 2, NULL) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_test_host(new_host, &forgets, NULL, 2, NULL) == MAKO_RAFT_INVALID);
  return 0;
}
