// One thread serves three replicas. It waits for results only in epoll_wait, and has no timer.
#define _POSIX_C_SOURCE 200809L

#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "check.h"
#include "mako_raft.h"

enum { REPLICAS = 3, READS = 2000, TIMEOUT_MS = 60000 };

static const char *const names[REPLICAS] = {"a", "b", "c"};
static const char *const texts[REPLICAS] = {"north:6379", "east:6379", "west:6379"};
static mako_raft_shard *shards[REPLICAS];
static _Atomic uint64_t applied[REPLICAS];
static int poller, wakeup;

// All are kept, so that the end of the test can count their calls.
typedef struct Notification {
  mako_raft_receipt *receipt;
  atomic_int calls;
  struct Notification *earlier;
} Notification;

static Notification *latest;

static void on_ready(void *notification) {
  ++((Notification *)notification)->calls;
  CHECK(eventfd_write(wakeup, 1) == 0);
}

static Notification *notify(mako_raft_receipt *receipt) {
  Notification *notification = calloc(1, sizeof *notification);
  CHECK(notification != NULL);
  notification->receipt = receipt;
  notification->earlier = latest;
  latest = notification;
  CHECK(mako_raft_receipt_notify(receipt, on_ready, notification) == MAKO_RAFT_OK);
  return notification;
}

// Runs the loop until the notification has arrived.
static mako_raft_status await(const Notification *notification, uint64_t *slot) {
  while (notification->calls == 0) {
    struct epoll_event event;
    eventfd_t count = 0;
    const int ready = epoll_wait(poller, &event, 1, TIMEOUT_MS);
    if (ready < 0 && errno == EINTR) continue;
    CHECK(ready == 1 && eventfd_read(wakeup, &count) == 0);
  }
  return mako_raft_receipt_wait(notification->receipt, 0, slot, NULL, NULL);
}

static mako_raft_state *state_of(int replica) {
  mako_raft_state *state = NULL;
  CHECK(mako_raft_shard_state(shards[replica], 0, 0, &state) == MAKO_RAFT_OK);
  return state;
}

// Frees `seen`.
static mako_raft_receipt *watch(int replica, mako_raft_state *seen) {
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_watch_state(shards[replica], seen->version, &receipt) == MAKO_RAFT_OK);
  mako_raft_state_free(seen);
  return receipt;
}

// Returns the term of the first state that satisfies `condition`.
static uint64_t await_state(int replica, bool (*condition)(const mako_raft_state *)) {
  mako_raft_state *state = state_of(replica);
  while (!condition(state)) {
    CHECK(await(notify(watch(replica, state)), NULL) == MAKO_RAFT_OK);
    state = state_of(replica);
  }
  const uint64_t term = state->term;
  mako_raft_state_free(state);
  return term;
}

static bool redirects_to(const mako_raft_state *state, const char *address) {
  CHECK(state->member_count == REPLICAS);
  for (size_t at = 0; state->leader && at < state->member_count; ++at) {
    if (strcmp(state->members[at], state->leader) == 0) {
      return state->published[at] && strcmp(state->published[at], address) == 0;
    }
  }
  return false;
}

static bool redirects_to_a(const mako_raft_state *state) { return redirects_to(state, texts[0]); }
static bool redirects_to_b(const mako_raft_state *state) { return redirects_to(state, texts[1]); }
static bool leads(const mako_raft_state *state) { return state->is_leader; }
static bool writes_format_2(const mako_raft_state *state) { return state->host_format == 2; }

static bool is_b_alone(const mako_raft_state *state) {
  return !state->has_quorum && !state->published[0] && state->published[1] && !state->published[2];
}

static Notification *begin_read(int replica, int64_t timeout_ms) {
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_begin_read_barrier(shards[replica], timeout_ms, &receipt) == MAKO_RAFT_OK);
  return notify(receipt);
}

static void apply(void *slot, const mako_raft_committed_log *log, mako_raft_output *response) {
  (void)response;
  *(_Atomic uint64_t *)slot = log->slot;
}

static void launch(int replica) {
  char addresses[REPLICAS][32];
  mako_raft_pair members[REPLICAS];
  for (int at = 0; at < REPLICAS; ++at) {
    snprintf(addresses[at], sizeof addresses[at], "127.%d.%d.37:%d", 16 + (getpid() >> 8) % 200,
             getpid() & 255, 7001 + at);
    members[at] = (mako_raft_pair){names[at], addresses[at]};
  }
  const mako_raft_pair settings[] = {{"durability", "memory"},
                                     {"election_ms", "5000"},
                                     {"drain_ms", "0"},
                                     {"queue_bytes", "1MiB"}};
  const mako_raft_extended_host host = {
      .base = {.size = sizeof host, .context = (void *)&applied[replica], .apply = apply},
      .format = 2 + (uint32_t)replica};
  CHECK(mako_raft_shard_launch_with(names[replica], 1, members, REPLICAS, settings, 4, &host.base,
                                    &shards[replica]) == MAKO_RAFT_OK);
  CHECK(mako_raft_shard_publish(shards[replica], texts[replica]) == MAKO_RAFT_OK);
}

static void wrong_arguments_are_refused(void) {
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_begin_read_barrier(shards[0], 0, NULL) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_watch_state(NULL, 0, &receipt) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_publish(shards[0], NULL) == MAKO_RAFT_INVALID);
  CHECK(mako_raft_shard_publish(shards[0], "two\r\nlines") == MAKO_RAFT_INVALID);
  CHECK(mako_raft_cluster_get_published(NULL, 0) == NULL);
}

// The state of a replica without peers does not change by itself.
static void a_freed_watch_notifies_at_the_change_and_not_before(void) {
  Notification *freed = notify(watch(0, state_of(0)));
  mako_raft_receipt_free(freed->receipt);
  freed->receipt = NULL;
  for (int abandoned = 0; abandoned < 100; ++abandoned) {
    mako_raft_receipt_free(watch(0, state_of(0)));
  }
  CHECK(freed->calls == 0);
  CHECK(mako_raft_shard_publish(shards[0], "") == MAKO_RAFT_OK && freed->calls == 1);
}

static void a_shutdown_ends_watches_and_reads(void) {
  const Notification *read = begin_read(0, -1);
  const Notification *change = notify(watch(0, state_of(0)));
  CHECK(mako_raft_shard_shutdown(shards[0]) == MAKO_RAFT_OK);
  CHECK(read->calls == 1 && change->calls == 1);
  CHECK(await(begin_read(0, -1), NULL) == MAKO_RAFT_SHUT_DOWN);
  mako_raft_shard_free(shards[0]);
  CHECK(await(read, NULL) == MAKO_RAFT_SHUT_DOWN && await(change, NULL) == MAKO_RAFT_SHUT_DOWN);
}

// The first member queues logs until the others are there.
static void a_full_queue_notifies_once_the_peers_have_started(void) {
  static const char log[100 << 10];
  mako_raft_status status = MAKO_RAFT_OK;
  while (status == MAKO_RAFT_OK) {
    status = mako_raft_shard_try_submit(shards[0], 0, log, sizeof log, NULL);
  }
  CHECK(status == MAKO_RAFT_QUEUE_FULL);
  mako_raft_receipt *receipt = NULL;
  CHECK(mako_raft_shard_watch_queue(shards[0], 0, sizeof log, &receipt) == MAKO_RAFT_OK);
  const Notification *space = notify(receipt);
  launch(1);
  launch(2);
  CHECK(await(space, NULL) == MAKO_RAFT_OK);
}

static uint64_t write_on(int leader) {
  await_state(leader, leads);
  mako_raft_receipt *receipt = NULL;
  mako_raft_status status = MAKO_RAFT_OK;
  while ((status = mako_raft_shard_try_submit(shards[leader], 0, "log", 3, &receipt)) ==
         MAKO_RAFT_QUEUE_FULL) {
    CHECK(mako_raft_shard_watch_queue(shards[leader], 0, 3, &receipt) == MAKO_RAFT_OK);
    CHECK(await(notify(receipt), NULL) == MAKO_RAFT_OK);
  }
  uint64_t slot = 0;
  CHECK(status == MAKO_RAFT_OK && await(notify(receipt), &slot) == MAKO_RAFT_OK);
  return slot;
}

static void concurrent_reads_see_a_write(int leader) {
  const uint64_t written = write_on(leader);
  const Notification *reads[READS];
  for (int at = 0; at < READS; ++at) reads[at] = begin_read(at % REPLICAS, TIMEOUT_MS);
  for (int at = 0; at < READS; ++at) {
    uint64_t slot = 1;
    CHECK(await(reads[at], &slot) == MAKO_RAFT_OK && slot == 0);
    CHECK(applied[at % REPLICAS] == written);
  }
}

static void a_follower_learns_the_address_and_term_of_a_new_leader(void) {
  const uint64_t term = await_state(2, redirects_to_a);
  const mako_raft_status status = mako_raft_shard_transfer_leadership(shards[0], "b", 0);
  CHECK(status == MAKO_RAFT_OK || status == MAKO_RAFT_UNFINISHED);
  CHECK(term > 0 && await_state(2, redirects_to_b) > term);
}

static void the_leader_learns_that_its_majority_is_lost(void) {
  mako_raft_shard_free(shards[0]);
  mako_raft_shard_free(shards[2]);
  await_state(1, is_b_alone);
  CHECK(await(begin_read(1, 20), NULL) == MAKO_RAFT_UNAVAILABLE);
  mako_raft_shard_free(shards[1]);
}

int main(void) {
  poller = epoll_create1(EPOLL_CLOEXEC);
  wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  struct epoll_event readable = {.events = EPOLLIN};
  CHECK(epoll_ctl(poller, EPOLL_CTL_ADD, wakeup, &readable) == 0);

  launch(0);
  wrong_arguments_are_refused();
  a_freed_watch_notifies_at_the_change_and_not_before();
  a_shutdown_ends_watches_and_reads();

  launch(0);
  a_full_queue_notifies_once_the_peers_have_started();
  for (int replica = 0; replica < REPLICAS; ++replica) await_state(replica, writes_format_2);
  CHECK(mako_raft_shard_host_format(shards[2]) == 2);
  concurrent_reads_see_a_write(0);
  a_follower_learns_the_address_and_term_of_a_new_leader();
  concurrent_reads_see_a_write(1);
  the_leader_learns_that_its_majority_is_lost();

  while (latest) {
    Notification *notification = latest;
    latest = notification->earlier;
    CHECK(notification->calls == 1);
    mako_raft_receipt_free(notification->receipt);
    free(notification);
  }
  return 0;
}
