/* mako_raft.h - the C ABI of the mako-raft replication library.
 *
 * Written by cbindgen from src/ffi of the library. Do not edit: change the source and build.
 *
 * WHAT IT DOES
 *   A process is one replica of a shard. Its worker threads submit opaque byte strings ("logs") to
 *   partitions 0, 1, 2, ...; the library replicates each partition's stream to the shard's other
 *   processes and calls back on every one of them, in order, when a log is committed.
 *
 * ORDER OF CALLS
 *   mako_raft_setup, then the registrations, then mako_raft_setup2, then submissions, then
 *   mako_raft_pre_shutdown_step and mako_raft_shutdown. After a shutdown that returned
 *   MAKO_RAFT_OK, mako_raft_setup works again in the same process, as a new run.
 *
 *   Those functions act on one default shard. A host that needs several shards in one process,
 *   a response to each log, or linearizable reads calls mako_raft_shard_start instead, and then the
 *   mako_raft_shard_ functions with its handle.
 *
 * CONVENTIONS, for every function unless it says otherwise
 *   Threads    Any function may be called from any thread, several at once. "Inside a callback" is
 *              named where it is an error.
 *   Errors     A function that can fail returns a mako_raft_status and leaves its out-parameters
 *              untouched, except where it says what it stores. mako_raft_last_error() then tells
 *              what was wrong and what would be right. Nothing here aborts or exits the process,
 *              and no exception or panic leaves a function of this header; only memory that can't
 *              be had ends the process. Allow for raft.log_memory_bytes, twice the longest log, and
 *              raft.queue_bytes for each partition.
 *   fork       A child that was forked while the library is set up, or a shard handle is open, can only call exec or _exit: there
 *              a function with a status fails with MAKO_RAFT_ORDER, and one without does nothing and
 *              returns what it says of nothing (0, false, null, MAKO_RAFT_UNKNOWN_SITE). As ever work
 *              those that need no setup and no lock of ours: mako_raft_version, mako_raft_last_error,
 *              mako_raft_log (a line on standard error), the names_ and hosts_ functions. Until then
 *              the parent's port and data directory stay in use, also when the parent has died.
 *   exit       exit(), or a return from main, is allowed at any time. Callbacks end before the host's static
 *              objects are destroyed: a running one has 2 s to return, and no other begins. From then on no
 *              destructor of a context and no log sink is called either. Registered with atexit, or in a static
 *              destructor, mako_raft_shutdown works, and delivers nothing more here.
 *   dlclose    A host that is unloaded while the process goes on calls mako_raft_withdraw_module before.
 *              The library itself is never unloaded.
 *   Cancelling A thread that is cancelled (pthread_cancel) ends at its next call of mako_raft_submit or
 *              mako_raft_wait_for_submit, also while it waits there, and else when the call has returned.
 *   Pointers   An in-pointer must not be null where nothing else is said; a null one is reported as
 *              MAKO_RAFT_INVALID. An out-pointer may be null where the caller does not want the
 *              value and the text says "may be null".
 *   Strings    const char* in is NUL-terminated UTF-8 and is copied. const char* out belongs to the
 *              library; each function says how long it lives.
 *   Handles    A function that returns a handle through an out-pointer gives it to the caller, who
 *              gives it back to the matching _free function, once. _free takes null.
 *   Callbacks  A callback is a function pointer, a void* context that the library passes through
 *              and never looks at, and a destructor for the context, which may be null. The
 *              destructor is called exactly once for each registration call, also where that call
 *              fails: when the registration is replaced, when a clean shutdown forgets it, or
 *              before a failing call returns. It is called on the thread that replaces, that sets
 *              up or shuts down, or that delivered last; never while the callback runs, never before
 *              it returned for the last time. The thread of a callback that is still running when
 *              shutdown gives up on it (MAKO_RAFT_UNFINISHED) is left alone. If that callback returns
 *              later, the outcome callback is told there of what it delivered and of what is lost, the
 *              destructors of what the thread called run there, and the thread ends. The threads of
 *              other partitions have ended, and run the destructors of what they called, as ever. Only
 *              what no thread had taken up, registered since its partition's last log, keeps its context
 *              for ever.
 *              "Inside a callback" is also inside a destructor, and, on a thread of the library,
 *              inside the destructors of C++ thread_local objects that callbacks made there: these
 *              run when the thread ends, and shutdown waits for them.
 *              The library may call back from a thread other than the one that registered, and
 *              holds no lock of its own while it does. A callback must not unwind: no C++ exception
 *              and no longjmp may leave it.
 *              Log, outcome and election callbacks run with the signal mask that the caller of
 *              mako_raft_setup2 had, and the threads and programs that they start inherit it: the host's
 *              signal handlers may run there. The library's other threads, and so a log sink,
 *              block all signals but SIGPROF and those of a fault of their own.
 *              Their stack is 8 MiB, or the process's soft limit (RLIMIT_STACK) at setup2 where that is more
 *              and finite. A log sink has to do with 2 MiB.
 *
 * THE C++ FUNCTIONS OF MAKO AND THEIR TWINS HERE
 *   setup                                      mako_raft_setup
 *   setup2                                     mako_raft_setup2
 *   getHosts                                   mako_raft_get_hosts
 *   get_outstanding_logs                       mako_raft_get_outstanding_logs
 *   shutdown_paxos                             mako_raft_shutdown
 *   pre_shutdown_step                          mako_raft_pre_shutdown_step
 *   microbench_paxos, microbench_paxos_queue   mako_raft_microbench, mako_raft_microbench_queue
 *   register_for_leader[_par_id[_return]]      mako_raft_register_for_leader
 *   register_for_follower[_par_id[_return]]    mako_raft_register_for_follower
 *   register_leader_election_callback          mako_raft_register_leader_election_callback
 *   register_pause_callbacks                   mako_raft_register_pause
 *   set_on_step_down                           mako_raft_set_on_step_down
 *   submit, add_log, add_log_without_queue,
 *   add_log_to_nc                              mako_raft_submit
 *   wait_for_submit                            mako_raft_wait_for_submit
 *   get_database_state                         mako_raft_get_database_state
 *   get_epoch, set_epoch                       mako_raft_get_epoch, mako_raft_set_epoch
 *   upgrade_p1_to_leader                       mako_raft_upgrade_to_leader
 *   worker_info_stats                          mako_raft_worker_info_stats
 *   send_no_ops_for_mark                       mako_raft_send_no_ops_for_mark
 *   send_no_ops_to_all_workers                 mako_raft_send_no_ops_to_all_workers
 *   set_preferred_leader                       mako_raft_set_preferred_leader
 *   nc_setup_server                            mako_raft_nc_setup_server
 *   nc_get_..._requests                        mako_raft_nc_take_requests
 */


#ifndef MAKO_RAFT_H
#define MAKO_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// "Nobody knows", where a site id is returned.
#define MAKO_RAFT_UNKNOWN_SITE 65535

// For mako_raft_set_on_step_down: the host promises nothing. A former leader never loads a
// snapshot, and needs a restart if one of its logs was lost or refused.
#define MAKO_RAFT_STEP_DOWN_UNKNOWN 0

// The host takes back every transaction whose log was not accepted.
#define MAKO_RAFT_STEP_DOWN_UNDO 1

// When the election callback returns from announcing a step-down, the host's workers have stopped
// and dropped their batches. The library then replaces the database with a snapshot. The logs
// after it go to the follower callback, so the host may see a slot twice.
#define MAKO_RAFT_STEP_DOWN_RELOAD 2

// The host's save callbacks write committed state only, even while it leads.
#define MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER 3

// A kind of request: YCSB's read-modify-write.
#define MAKO_RAFT_NC_RMW 0

// YCSB's read.
#define MAKO_RAFT_NC_READ 1

// TPC-C's new-order.
#define MAKO_RAFT_NC_NEW_ORDER 2

// TPC-C's payment.
#define MAKO_RAFT_NC_PAYMENT 3

// TPC-C's delivery.
#define MAKO_RAFT_NC_DELIVERY 4

// TPC-C's order-status.
#define MAKO_RAFT_NC_ORDER_STATUS 5

// TPC-C's stock-level.
#define MAKO_RAFT_NC_STOCK_LEVEL 6

// What the database of this process has of the logs. New values may be added at the end.
enum mako_raft_database_state
#ifdef __cplusplus
  : int32_t
#endif // __cplusplus
 {
    // Not known yet: before mako_raft_setup2, and until this process has met its shard.
    MAKO_RAFT_DATABASE_UNKNOWN = -1,
    // It misses logs. This process votes and keeps the log, as a witness; its callbacks get no more logs,
    // and it doesn't lead, until the host has loaded a database (mako_raft_register_database). Or the shard
    // went on without it ("serves no more" in its log).
    MAKO_RAFT_DATABASE_MISSING = 0,
    // The callbacks get every log, from the first one on. They may not have got the latest yet.
    MAKO_RAFT_DATABASE_COMPLETE = 1,
};
#ifndef __cplusplus
typedef int32_t mako_raft_database_state;
#endif // __cplusplus

// What a fallible function returns. The text that goes with a code other than `MAKO_RAFT_OK` is
// mako_raft_last_error(). New codes may be added at the end.
enum mako_raft_status
#ifdef __cplusplus
  : int32_t
#endif // __cplusplus
 {
    // Done.
    MAKO_RAFT_OK = 0,
    // An argument, a file, a key or a value is wrong. Nothing was changed.
    MAKO_RAFT_INVALID = 1,
    // The call is not allowed now: a second setup, setup2 before setup, any call before the setup or
    // setup2 that it needs, shutdown from inside a callback. Nothing was changed.
    MAKO_RAFT_ORDER = 2,
    // This process does not lead; the log was not accepted.
    MAKO_RAFT_NOT_LEADER = 3,
    // The partition's queue stayed full for raft.submit_wait_ms; the log was not accepted.
    MAKO_RAFT_QUEUE_FULL = 4,
    // The library is shutting down or was shut down.
    MAKO_RAFT_SHUT_DOWN = 5,
    // An address can't be bound, a directory can't be written.
    MAKO_RAFT_IO = 6,
    // Shutdown left something running, a callback that does not return; or what was asked was done in
    // part, or whether it was done is not known. The text says which.
    MAKO_RAFT_UNFINISHED = 7,
    // A defect of the library: a panic was stopped at this boundary, or the replica has stopped
    // itself. Please report it with the text.
    MAKO_RAFT_INTERNAL = 8,
    // Only from mako_raft_receipt_wait: the log was accepted and will never be applied here. If this
    // replica has shut down or lost its database, the others may have committed it all the same.
    MAKO_RAFT_LOST = 9,
    // Only from mako_raft_shard_read_barrier: this replica cannot serve a linearizable read now.
    MAKO_RAFT_UNAVAILABLE = 10,
};
#ifndef __cplusplus
typedef int32_t mako_raft_status;
#endif // __cplusplus

// Process names and their addresses, sorted by name. Made by mako_raft_get_hosts, given back by
// mako_raft_hosts_free.
typedef struct mako_raft_hosts mako_raft_hosts;

// Gives the state of a partition. Valid during the callback that was given it.
typedef struct mako_raft_input mako_raft_input;

// The names of this process's sites, the last site of the file first. Made by mako_raft_setup,
// given back by mako_raft_names_free.
typedef struct mako_raft_names mako_raft_names;

// Requests of network clients, the oldest first. Made by mako_raft_nc_take_requests, given back by
// mako_raft_nc_requests_free.
typedef struct mako_raft_nc_requests mako_raft_nc_requests;

// Takes a response or the state of a partition. Valid during the callback that was given it.
typedef struct mako_raft_output mako_raft_output;

// The outcome of one log. It stays valid after its shard has been freed.
typedef struct mako_raft_receipt mako_raft_receipt;

// One running replica of a shard. A process may hold any number of them, with or without the
// default shard of mako_raft_setup. A `timeout_ms` below 0 means no limit.
typedef struct mako_raft_shard mako_raft_shard;

// Gives the state of a partition to the host that loads it. Valid during the call of its
// mako_raft_load_callback, on its thread.
typedef struct mako_raft_state_reader mako_raft_state_reader;

// Takes the state of a partition from the host that saves it. The host's from the call of its
// mako_raft_save_callback until it calls mako_raft_state_finish.
typedef struct mako_raft_state_writer mako_raft_state_writer;

// Called once per committed log of a partition.
//
// `log` points at `len` bytes with a NUL one byte past them; it is never null, also where `len` is
// 0, belongs to the library and is valid during the call. The callback may write into it: nothing
// else reads this memory. `slot` is the log's position in the
// partition: 1, 2, 3, ... without a gap, the same on every replica. All calls of a partition come
// from one and the same thread, one at a time, in slot order; partitions run in parallel, and a
// call that blocks holds up its own partition only. That holds until raft.log_memory_bytes (1 GiB or less) of
// the shard's logs lie behind it: then a follower takes no more, and gets none of them once the others
// have stopped waiting for it; a leader makes all submitters wait (docs/troubleshooting.md, "The
// log in memory").
//
// Returns timestamp * 10 + status as Mako defines it (see mako_raft_decode_value); return 0 where
// that has no meaning. The library itself only shows the value in messages.
typedef uint32_t (*mako_raft_log_callback)(void *context,
                                           const char *log,
                                           size_t len,
                                           uint32_t partition,
                                           uint64_t slot);

// Frees a callback's context. Called exactly once for each registration; may be null. What is an error
// inside a callback is one in here too.
typedef void (*mako_raft_destructor)(void *context);

// Called on one thread of the library, in order: `code` is 1 when this process has become the
// leader, after every log of earlier leaders has been delivered here, and 0 when another run has
// taken over. raft.election_codes changes or silences the values.
typedef void (*mako_raft_election_callback)(void *context, int32_t code);

// Called on the partition's thread, in ticket order per partition: the `count` logs with the
// tickets `first_ticket`, `first_ticket` + 1, ... that mako_raft_submit gave out have been
// delivered here (`delivered` is true: the log callback has returned for them) or are lost
// (false: they never will be).
typedef void (*mako_raft_outcome_callback)(void *context,
                                           uint32_t partition,
                                           uint64_t first_ticket,
                                           uint64_t count,
                                           bool delivered);

// Saves the host's database: all that the callbacks of this process were given, and nothing else. `slot`
// is that of the partition's last log in it.
//
// Called on the partition's own thread. No log of any partition is delivered here meanwhile: the
// callbacks of all partitions have returned for the same point of the shard's log, and wait there until
// every partition's save callback has returned. A host that can keep a copy of that moment returns at
// once, and writes from a thread of its own.
//
// `writer` is the host's, until it gives it to mako_raft_state_finish, here or later.
typedef void (*mako_raft_save_callback)(void *context,
                                        uint32_t partition,
                                        uint64_t slot,
                                        struct mako_raft_state_writer *writer);

// Loads what this partition's save callback wrote, in this process or another. It replaces the whole
// database with its state after the log with this slot, and delivery continues with the next slot.
// The snapshot is already in the local store, and with raft.data_dir it is durable.
//
// Called on the partition's own thread, while no log callback of any partition runs: at the start, if
// this process has missed logs, and to reload a former leader (MAKO_RAFT_STEP_DOWN_RELOAD). Returns true
// if everything was read and loaded. After false, or a failed read, it is called again later.
// Leadership is never announced, and no log delivered, before all partitions are loaded.
typedef bool (*mako_raft_load_callback)(void *context,
                                        uint32_t partition,
                                        uint64_t slot,
                                        struct mako_raft_state_reader *reader);

// Stops or restarts the host's workers. See mako_raft_register_pause.
typedef void (*mako_raft_pause_callback)(void *context);

// A committed log. It and its bytes are valid during the call of `apply`.
typedef struct mako_raft_committed_log {
    // The partition that it was submitted to.
    uint32_t partition;
    // Its number there: 1, 2, 3 and so on, the same on every replica.
    uint64_t slot;
    // What was submitted. Read-only.
    const char *bytes;
    // The number of bytes.
    size_t length;
    // It was submitted through this handle.
    bool is_own;
} mako_raft_committed_log;

// Applies a committed log. What it writes to `response` goes to the receipt of a log that was
// submitted through this handle.
typedef void (*mako_raft_apply_callback)(void *context,
                                         const struct mako_raft_committed_log *log,
                                         struct mako_raft_output *response);

// Writes the state of a partition, while no log of any partition is applied. After false, the
// snapshot is discarded and another one is attempted later.
typedef bool (*mako_raft_write_state_callback)(void *context,
                                               uint32_t partition,
                                               struct mako_raft_output *output);

// Replaces the state of a partition with what was saved, on this replica or another. It must read
// all of it. After false it is called again later, and no log is applied meanwhile.
typedef bool (*mako_raft_read_state_callback)(void *context,
                                              uint32_t partition,
                                              struct mako_raft_input *input);

// The database that a shard handle replicates. Zero it, then set `size` and `apply`, and the rest
// as needed. Each partition has a thread that calls `apply`, `save` and `load`. The other
// callbacks run in order on one more thread.
typedef struct mako_raft_host {
    // sizeof(mako_raft_host). Later releases may add fields at the end.
    size_t size;
    // The first argument of every callback.
    void *context;
    // Called once: by mako_raft_shard_free, or before a start that fails returns.
    mako_raft_destructor destructor;
    // Required.
    mako_raft_apply_callback apply;
    // Give both `save` and `load`, or neither. Without them the log on disk is never compacted.
    mako_raft_write_state_callback save;
    // See `save`.
    mako_raft_read_state_callback load;
    // Gets 1 when this replica has become the leader and 0 when another has taken over.
    mako_raft_election_callback leadership_changed;
    // False: the database changes only in `apply`. True: the leader executes a transaction and
    // then submits its log, as Mako does.
    bool executes_before_submit;
    // With `executes_before_submit` and without `pause`: one of MAKO_RAFT_STEP_DOWN_....
    int32_t on_step_down;
    // With `executes_before_submit`: both `pause` and `resume`, or neither. They work as in
    // mako_raft_register_pause, and imply MAKO_RAFT_STEP_DOWN_RELOAD.
    mako_raft_pause_callback pause;
    // See `pause`.
    mako_raft_pause_callback resume;
} mako_raft_host;

// A name and its value.
typedef struct mako_raft_pair {
    // The name of a member, or a key of the `raft` section.
    const char *name;
    // The member's HOST:PORT, or the value of the setting.
    const char *value;
} mako_raft_pair;

// One partition's counters. submitted = accepted + refused, and
// accepted = delivered_own + lost + outstanding.
//
// Set `size` to sizeof(mako_raft_counters) before the call: a newer library then fills no more
// than an older program has room for.
typedef struct mako_raft_counters {
    // In: sizeof(mako_raft_counters). Left as it is.
    size_t size;
    // Logs given to the submit functions of this process in this run.
    uint64_t submitted;
    // Logs accepted.
    uint64_t accepted;
    // Logs refused, for any reason.
    uint64_t refused;
    // Logs accepted here whose callback here has returned.
    uint64_t delivered_own;
    // Other processes' logs whose callback here has returned.
    uint64_t delivered_replayed;
    // Logs accepted here that will never be delivered.
    uint64_t lost;
    // Logs accepted here and not yet delivered here or lost.
    uint64_t outstanding;
    // Bytes of logs accepted here and not yet committed; bounded by raft.queue_bytes.
    uint64_t queued_bytes;
    // Logs in the host's un-replayed queue, as mako_raft_set_unreplayed last said.
    uint64_t unreplayed;
    // Zero.
    uint64_t reserved[6];
} mako_raft_counters;

// Receives one message of the library, one at a time and in the order in which they were said, on a thread
// of the library. A sink that blocks holds up nothing else: messages that find no room meanwhile are dropped,
// and one in their place says how many. Where the system has no thread left for it, it is called on the
// thread that has something to say. `level` is 1 error, 2 warning, 3 info, 4 debug, 5 trace. `target` names the
// part of the library, `message` has no newline at its end; both are valid during the call.
// Messages that the sink itself causes are dropped.
typedef void (*mako_raft_log_sink)(void *context,
                                   int32_t level,
                                   const char *target,
                                   const char *message);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

// The message of the last call of this library that failed on the calling thread; an empty string
// when none has failed yet. Calls that succeed leave it alone. Never null.
//
// The text belongs to the library and lives until the next failing call on this thread or the
// thread's end, whichever comes first; copy it to keep it. Works in thread_local destructors too.
const char *mako_raft_last_error(void);

// The library's version, "major.minor.patch". A static string.
const char *mako_raft_version(void);

// Parses the arguments and the YAML files they name, checks them, and opens storage. Binds
// nothing, connects nowhere, starts nothing: mako_raft_setup2 does.
//
// `argv` holds `argc` strings; the first is the program's name and is skipped, a null one ends the
// list early. Understood are `-f FILE` (repeatable; .yml or .yaml), `-P PROCESS` (default
// "localhost"), `-r DIR` for durable logs, and the other letters of Mako, which are accepted.
// In C the `argv` of `main` needs a cast: `(const char *const *)argv`.
//
// On MAKO_RAFT_OK, `*names` is a new list of this process's site names. `names` may be null.
// Errors, each with file, line and key in mako_raft_last_error():
// MAKO_RAFT_INVALID for a bad argument, file or environment variable (also one that is not UTF-8),
// MAKO_RAFT_IO for a directory that can't be used,
// MAKO_RAFT_ORDER for a second setup without a shutdown (which changes nothing), inside a
// callback, or after a shutdown that returned MAKO_RAFT_UNFINISHED.
mako_raft_status mako_raft_setup(int32_t argc,
                                 const char *const *argv,
                                 struct mako_raft_names **names);

// How many names the list holds; 0 for null.
size_t mako_raft_names_count(const struct mako_raft_names *names);

// The name at `index`; null past the end or for a null list. The text lives as long as the list.
const char *mako_raft_names_get(const struct mako_raft_names *names,
                                size_t index);

// Frees the list. Null is ignored.
void mako_raft_names_free(struct mako_raft_names *names);

// Binds this process's port, starts to connect and to elect, and returns without waiting for peers.
//
// `action` 1 leaves forming the shard and the first campaign to the other processes; any other
// value is a normal start. `shard_index` only appears in messages; -1 where there is none.
// Errors: MAKO_RAFT_ORDER before mako_raft_setup, a second time, or inside a callback;
// MAKO_RAFT_IO when the address can't be bound, or there are no descriptors or threads left (after
// which setup2 may be tried again). Looking up names takes the system's time for this process's own, which
// is waited for, and 2 s at most for the peers', which goes on later.
mako_raft_status mako_raft_setup2(int32_t action,
                                  int32_t shard_index);

// Stops accepting logs, drains what was accepted and delivers what is already committed here, for
// at most raft.drain_ms (5 s), or 0.5 s where that is less; what is left is reported as lost, for which
// the last half second of that time is kept (a fourth of less than 2 s). Says goodbye to the peers; the
// process keeps acknowledging and delivering until mako_raft_shutdown. Where it leads, it hands leadership
// to a process that stays, 2 s after nothing is undecided any more.
//
// From its start on no callback is called but those of deliveries and their outcomes, and the
// resume that a paused host is owed. An election callback
// that had begun has returned when this returns, or has taken longer than raft.drain_ms (a warning).
//
// May be called again, after a shutdown, or without a setup: then it does nothing.
// Errors: MAKO_RAFT_ORDER inside a callback.
mako_raft_status mako_raft_pre_shutdown_step(void);

// Stops everything: on MAKO_RAFT_OK every thread of the library has ended (but for one kind, below),
// every port is released and every partition callback is forgotten (its destructor has run when the
// call that shut down returns); the election callback is kept. Drains first where
// mako_raft_pre_shutdown_step was not called. Bounded, with or without peers. May be called again or
// without a setup: then it does nothing.
//
// What may outlive it is a look-up of a peer's name that the system's resolver has not answered yet
// (a thread "mako-resolve", two for each such peer at most). Nothing can end it but that answer; it
// calls nobody back and touches nothing of the library. Addresses written as numbers need none.
//
// Errors: MAKO_RAFT_ORDER inside a callback; MAKO_RAFT_UNFINISHED when a callback, or the destructor of
// a thread_local object on a thread that has called back, is still running 10 s after shutdown began, or
// 2 s after the drain where raft.drain_ms is longer (its thread is left alone, and a later setup is refused).
mako_raft_status mako_raft_shutdown(void);

// Forces a new cluster. Use it on a survivor that can no longer reach a quorum because too many members
// have lost their state. This process continues alone from its own log, and the others then join as
// new members. Entries that only the lost processes had are lost. docs/backup.md says when to use it.
// A repeated call changes nothing. It takes at most 10 s.
//
// Errors: MAKO_RAFT_ORDER where this process is not in that state, where the library is held up and
// does not answer (and will not do it later), before setup2, and on the library's own thread that
// would have to do it (in a logger that a program in Rust has installed); nothing was changed, and the text says why.
// MAKO_RAFT_UNFINISHED where it was begun and no answer came: the status shows whether it was done.
// MAKO_RAFT_SHUT_DOWN after shutdown, MAKO_RAFT_INTERNAL when the replica has stopped itself.
mako_raft_status mako_raft_restore_alone(void);

// Reads the "host" section of a YAML file: process name to address. Needs no setup.
//
// On MAKO_RAFT_OK, `*hosts` is a new list. Errors: MAKO_RAFT_INVALID for a file
// that can't be read, is not YAML, or has no such section.
mako_raft_status mako_raft_get_hosts(const char *file, struct mako_raft_hosts **hosts);

// How many hosts the list holds; 0 for null.
size_t mako_raft_hosts_count(const struct mako_raft_hosts *hosts);

// The process name at `index`; null past the end or for a null list. Lives as long as the list.
const char *mako_raft_hosts_name(const struct mako_raft_hosts *hosts, size_t index);

// The address at `index`; null past the end or for a null list. Lives as long as the list.
const char *mako_raft_hosts_address(const struct mako_raft_hosts *hosts, size_t index);

// Frees the list. Null is ignored.
void mako_raft_hosts_free(struct mako_raft_hosts *hosts);

// True on a thread that is inside one of this library's callbacks or the destructor of its context, and
// on the library's own threads in the destructors of C++ thread_local objects.
bool mako_raft_in_callback(void);

// Registers the callback for logs of `partition` that this run of this process submitted.
//
// Allowed at any time, also while running and inside a callback; the last registration wins, from
// the next log on. Where only one of the two callbacks of a partition is registered, it gets all
// logs; where none is, delivery of the partition waits. Forgotten by a clean shutdown.
// `callback` must not be null. `context` and `destructor` may be.
// Errors: MAKO_RAFT_INVALID for a null callback or an unknown partition; the destructor has then
// been called. Before mako_raft_setup the partitions are not known: a callback for one that turns
// out not to exist is dropped by setup, with a warning.
mako_raft_status mako_raft_register_for_leader(mako_raft_log_callback callback,
                                               void *context,
                                               mako_raft_destructor destructor,
                                               uint32_t partition);

// Registers the callback for every other log of `partition`: those that another process, or an
// earlier run of this one, submitted. Otherwise as mako_raft_register_for_leader.
mako_raft_status mako_raft_register_for_follower(mako_raft_log_callback callback,
                                                 void *context,
                                                 mako_raft_destructor destructor,
                                                 uint32_t partition);

// Registers the callback for leadership; the last registration wins. Allowed at any time, also
// before mako_raft_setup. Kept through shutdown and the next setup, until replaced.
// A null `callback` removes it (the `context` given with the null is destroyed at once).
mako_raft_status mako_raft_register_leader_election_callback(mako_raft_election_callback callback,
                                                             void *context,
                                                             mako_raft_destructor destructor);

// Registers the callback for the outcomes of logs accepted here; the last registration wins.
// Allowed at any time. Kept through shutdown and the next setup, until replaced. A null `callback`
// removes it (the `context` given with the null is destroyed at once).
mako_raft_status mako_raft_register_outcome_callback(mako_raft_outcome_callback callback,
                                                     void *context,
                                                     mako_raft_destructor destructor);

// Submits one log: copies `len` bytes, queues them, returns. The caller's buffer is free to be
// reused at once. May block, see below. Works in C++ thread_local destructors.
//
// `len` 0 is a real log, delivered in order; `log` may then be null. Up to raft.max_log_bytes
// (1 GiB).
// `ticket`, may be null: receives this log's number, 1, 2, 3, ... per partition in the order of
// acceptance, which the outcome callback names again.
// `leader_site`, may be null: on MAKO_RAFT_NOT_LEADER receives the id of the leader's site in this
// partition, or MAKO_RAFT_UNKNOWN_SITE.
//
// While this process is about to lead or has only lost touch with its quorum, the log is accepted
// and kept. A full queue makes the caller wait, for at most raft.submit_wait_ms (30 s); inside a
// callback the log is accepted over the bound instead.
//
// Every failure is counted for the partition (from setup on; the others, and those for a partition that
// this process has no replica of, in a number that mako_raft_worker_info_stats logs) and warned about at
// a bounded rate:
// MAKO_RAFT_NOT_LEADER, MAKO_RAFT_QUEUE_FULL (also when a hand-over of leadership took so long),
// MAKO_RAFT_SHUT_DOWN, MAKO_RAFT_INVALID (null with a length, too long, unknown partition),
// MAKO_RAFT_ORDER before setup2, MAKO_RAFT_INTERNAL once the replica has stopped itself (a full disk,
// say; the text tells why). The log was then not accepted and will not be delivered. The library assumes
// that the host had executed it: see mako_raft_set_on_step_down.
mako_raft_status mako_raft_submit(const char *log,
                                  size_t len,
                                  uint32_t partition,
                                  uint64_t *ticket,
                                  uint16_t *leader_site);

// Counts a log that the caller's own layer refused (Mako's C++ functions take an int length, which
// may be negative) as submitted and refused, and warns at a bounded rate with `reason`.
// `reason` may be null.
void mako_raft_refuse(uint32_t partition,
                      const char *reason);

// For a layer whose own submit function has no result, as most of Mako's C++ functions: call this
// after a failed mako_raft_submit or after mako_raft_refuse. It records that the host was not told
// about the refusal, so the status can show its database as diverged. Changes no counter, and works
// in C++ thread_local destructors.
void mako_raft_report_dropped(uint32_t partition);

// Stores how many logs of `partition` have been accepted here and are neither delivered here nor
// lost. Errors: MAKO_RAFT_INVALID for an unknown partition or a null `outstanding`.
mako_raft_status mako_raft_get_outstanding_logs(uint32_t partition,
                                                uint64_t *outstanding);

// Blocks until mako_raft_get_outstanding_logs is 0 for `partition`, leadership is lost for good,
// or the library shuts down; there is no other bound. Errors: MAKO_RAFT_INVALID for an unknown
// partition, MAKO_RAFT_ORDER inside a callback or before setup2, MAKO_RAFT_SHUT_DOWN after a shutdown
// without a setup2 before it (after any other it returns at once).
mako_raft_status mako_raft_wait_for_submit(uint32_t partition);

// Submits the eight bytes "no-ops:E" to every partition of this process. Receivers read one digit:
// MAKO_RAFT_INVALID for an epoch outside 0..9, with nothing submitted. Otherwise fails like
// mako_raft_submit.
mako_raft_status mako_raft_send_no_ops_for_mark(int32_t epoch);

// As mako_raft_send_no_ops_for_mark.
mako_raft_status mako_raft_send_no_ops_to_all_workers(int32_t epoch);

// Decodes what a log callback returned for a log: `value` is timestamp * 10 + status in unsigned
// 32-bit arithmetic that may have wrapped. A Mako log ends in a u32 timestamp and u32
// milliseconds; where it does, that timestamp settles the wrapped value.
//
// `log` and `len` are the log's; `log` may be null when `len` is 0. `timestamp` and `status` may be
// null. Errors: MAKO_RAFT_INVALID for a null log with a length, or a length that no memory has.
mako_raft_status mako_raft_decode_value(uint32_t value,
                                        const char *log,
                                        size_t len,
                                        uint32_t *timestamp,
                                        uint32_t *status);

// True while this process leads `partition` and has announced it: logs are then accepted.
// False for an unknown partition.
bool mako_raft_is_leader(uint32_t partition);

// The id of the leader's site in `partition`; MAKO_RAFT_UNKNOWN_SITE where nobody is known to lead
// or the partition is unknown, and once the library is shut down or the replica has stopped itself.
uint16_t mako_raft_leader_site(uint32_t partition);

// Makes the process of site `site_id` the preferred leader of the whole shard, on every replica and
// through fail-overs; an id that is in no partition (-1, say) disables the preference. Returns once
// the wish is on its way. Errors: MAKO_RAFT_INVALID for the site of a learner, which can't lead;
// MAKO_RAFT_ORDER before setup2, MAKO_RAFT_SHUT_DOWN afterwards, MAKO_RAFT_INTERNAL when the replica
// has stopped itself. The wish then changes nothing.
mako_raft_status mako_raft_set_preferred_leader(int32_t site_id);

// Makes this process the preferred leader and asks the present one to hand over. Returns when it has
// asked, in the time of one turn of the library's loop as a rule, 10 s at most.
// From then on logs are accepted and kept, for 5 s at most: where leadership has not come by then,
// those that were kept are lost, and later ones are refused.
// Errors: MAKO_RAFT_INVALID in a learner, which can't lead; MAKO_RAFT_ORDER before setup2, in a replica whose
// database misses logs (mako_raft_get_database_state), and when the library is held up for 5 s (by its
// disk, say): it then does not ask later. MAKO_RAFT_SHUT_DOWN from
// mako_raft_pre_shutdown_step on, MAKO_RAFT_INTERNAL when the replica has stopped itself,
// MAKO_RAFT_UNFINISHED when it is held up in the middle of it.
mako_raft_status mako_raft_upgrade_to_leader(void);

// Mako's epoch: 0 at start.
int32_t mako_raft_get_epoch(void);

// Sets Mako's epoch; -1 increments it. The number lives in this process only. Mako packs it as one
// decimal digit: above 9 a warning is logged once.
void mako_raft_set_epoch(int32_t epoch);

// Whether this process's database has all logs of `partition`, as the library last knew it. Waits for
// nothing. A complete database misses logs later where its callbacks, or its connection, are so slow that
// the others stop waiting for it (raft.slow_member_ms). After a shutdown the answer is the last run's,
// until the next setup. For a partition that has no replica here it is MAKO_RAFT_DATABASE_UNKNOWN.
mako_raft_database_state mako_raft_get_database_state(uint32_t partition);

// Registers what saves and loads the host's database. With it a process that comes back without its
// memory, when the shard no longer has all logs, gets the database of another process and can lead again.
//
// One registration may stand for the whole database, say that of partition 0; or each partition has its
// own, and all are saved at the same moment. All processes of the shard register the same partitions.
//
// `saves_as_leader`: what `save` writes is committed, also on a process that leads. False where the host
// executes before it submits, as Mako does: then a leader saves only while it is paused
// (mako_raft_register_pause). True in every registration means MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER.
//
// Allowed at any time; the last registration of a partition wins. Forgotten by a clean shutdown.
// Errors: MAKO_RAFT_INVALID for a null callback or an unknown partition; the destructor has then been
// called.
mako_raft_status mako_raft_register_database(uint32_t partition,
                                             mako_raft_save_callback save,
                                             mako_raft_load_callback load,
                                             bool saves_as_leader,
                                             void *context,
                                             mako_raft_destructor destructor);

// For a host that keeps its database in files of its own: they have all logs of `partition` through `slot`.
//
// Before mako_raft_setup2 it says from where on the host wants logs: its callbacks get the next one first. All
// partitions whose logs are in the files need a call. Afterwards, called now and then, it lets the library cut
// the log on disk (raft.log_disk_bytes); a slot is safe once the files would survive what the log survives
// (raft.durability). Only with raft.data_dir, and only with the data directory that the logs came from:
// mako_raft_setup2 fails where that is empty and a slot above 0 was given. Forgotten by a clean shutdown.
//
// The files must hold committed logs only. If a slot given before mako_raft_setup2 turns out to be past
// the end of the shard's log, an error is logged and the database counts as missing.
// Errors: MAKO_RAFT_INVALID for an unknown partition, and after mako_raft_setup2 for a slot above all
// that were committed here, loaded, or given before mako_raft_setup2.
mako_raft_status mako_raft_set_persisted(uint32_t partition,
                                         uint64_t slot);

// Writes `length` bytes of a partition's state, and copies them. Waits if the snapshot store is
// slower than the host. Any thread, one at a time for each writer.
//
// Errors: MAKO_RAFT_UNFINISHED when the save has ended: the state is not needed any more. The writer
// still has to be given to mako_raft_state_finish.
mako_raft_status mako_raft_state_write(struct mako_raft_state_writer *writer,
                                       const void *bytes,
                                       size_t length);

// The same without a copy and without a wait: `bytes` belong to the library until it calls
// `destructor(context)`, from any thread. That is called exactly once, also on an error.
mako_raft_status mako_raft_state_give(struct mako_raft_state_writer *writer,
                                      const void *bytes,
                                      size_t length,
                                      void *context,
                                      mako_raft_destructor destructor);

// Ends a partition's state, and frees the writer. `failure` is null where all of it was written, and
// else says why it was not: then nothing of it is used. Null for `writer` is ignored.
//
// Errors: as mako_raft_state_write. The writer is freed all the same.
mako_raft_status mako_raft_state_finish(struct mako_raft_state_writer *writer,
                                        const char *failure);

// The total number of bytes in a partition's state, including those already read, so that the load
// callback can allocate once. 0 for a null reader.
uint64_t mako_raft_state_size(const struct mako_raft_state_reader *reader);

// Reads what comes next of a partition's state, at most `capacity` bytes, and stores how many in `*length`:
// 0 once everything was read and verified.
//
// Errors: MAKO_RAFT_UNFINISHED if the snapshot is damaged or the load was cancelled. The bytes read so
// far must not be used: the callback returns false, and is called again later.
mako_raft_status mako_raft_state_read(struct mako_raft_state_reader *reader,
                                      void *buffer,
                                      size_t capacity,
                                      size_t *length);

// Declares what the host does with executed transactions when it stops leading, as one of
// MAKO_RAFT_STEP_DOWN_.... This overrides the setting raft.on_step_down.
//
// MAKO_RAFT_STEP_DOWN_RELOAD needs an election callback. It is ignored, with a warning, if
// raft.election_codes silences `lost`.
//
// Allowed at any time, and best called before mako_raft_setup2. Forgotten by a clean shutdown.
// Errors: MAKO_RAFT_INVALID for any other value.
mako_raft_status mako_raft_set_on_step_down(int32_t declaration);

// Registers the callbacks with which the library stops a leading host: before a planned leadership
// transfer, which then refuses no log, and to save a snapshot if no follower can.
//
// `pause` returns once the host's workers have stopped and have submitted everything that they
// executed. Logs are still accepted meanwhile. If it takes longer than raft.pause_timeout_ms (5 s),
// the transfer or save is cancelled. `resume` follows every `pause` once, even a late one, and at
// the latest during mako_raft_shutdown or exit(). After a transfer it follows the announcement of
// the step-down, so it must restart the workers only if this process still leads. Both run on the
// thread of the election callback. No pause begins after mako_raft_pre_shutdown_step.
//
// Unless the host declares something else, this implies MAKO_RAFT_STEP_DOWN_RELOAD for a step-down
// that was not planned, and is ignored whenever that declaration would be.
//
// Allowed at any time; the last registration wins, and two null callbacks remove it. Forgotten by
// a clean shutdown. Errors: MAKO_RAFT_INVALID if only one callback is null; the destructor has
// then been called.
mako_raft_status mako_raft_register_pause(mako_raft_pause_callback pause,
                                          mako_raft_pause_callback resume,
                                          void *context,
                                          mako_raft_destructor destructor);

// Appends a copy of `length` bytes to a response or to a saved state.
//
// Errors: MAKO_RAFT_UNFINISHED if the save has been cancelled or has failed.
mako_raft_status mako_raft_output_write(struct mako_raft_output *output,
                                        const void *bytes,
                                        size_t length);

// Reads the next `capacity` bytes of a saved state, and stores in `*length` how many there were.
// That is less than `capacity` only at the end.
//
// Errors: MAKO_RAFT_UNFINISHED if the snapshot is damaged or the load has been cancelled.
mako_raft_status mako_raft_input_read(struct mako_raft_input *input,
                                      void *buffer,
                                      size_t capacity,
                                      size_t *length);

// Starts the replica named `process` of the shard that the YAML `files` describe, and returns
// without waiting for its peers. The variables MAKO_RAFT_* apply. `*host` is copied. `*shard` is
// stored before the first callback can run, and is null after an error.
//
// Errors: MAKO_RAFT_INVALID for a wrong argument, file or setting; MAKO_RAFT_IO if the port or
// the data directory cannot be used.
mako_raft_status mako_raft_shard_start(const char *process,
                                       const char *const *files,
                                       size_t file_count,
                                       const struct mako_raft_host *host,
                                       struct mako_raft_shard **shard);

// The same without files, and without the variables MAKO_RAFT_*. Every replica must be given the
// same `members` in the same order; the first one is the preferred leader. `settings` are keys of
// the `raft` section, such as "data_dir" or "tls.ca".
mako_raft_status mako_raft_shard_start_with(const char *process,
                                            uint32_t partitions,
                                            const struct mako_raft_pair *members,
                                            size_t member_count,
                                            const struct mako_raft_pair *settings,
                                            size_t setting_count,
                                            const struct mako_raft_host *host,
                                            struct mako_raft_shard **shard);

// Stops accepting logs, waits at most raft.drain_ms for the accepted ones, and ends the replica's
// threads. Other threads may use the handle meanwhile. A repeated call returns the same status.
//
// Errors: MAKO_RAFT_UNFINISHED if a callback is still running after 10 s; MAKO_RAFT_ORDER inside a
// callback.
mako_raft_status mako_raft_shard_shutdown(const struct mako_raft_shard *shard);

// Shuts the replica down if it is still running, calls the host's destructor and frees the handle.
// Callbacks may use the handle until the shutdown has ended; other threads must not. If a callback
// cannot be waited for, the replica is stopped and the handle is never freed. Null is ignored.
void mako_raft_shard_free(struct mako_raft_shard *shard);

// Copies a log and queues it on the leader. Logs of one partition are applied in the order in which
// they were accepted. If the queue is full, this waits at most raft.submit_wait_ms.
//
// `*receipt` is a new handle for the outcome; `receipt` may be null.
// Errors, after which the log was not accepted: MAKO_RAFT_NOT_LEADER, MAKO_RAFT_QUEUE_FULL,
// MAKO_RAFT_SHUT_DOWN, and MAKO_RAFT_INVALID for an unknown partition or a log that is too long.
mako_raft_status mako_raft_shard_submit(const struct mako_raft_shard *shard,
                                        uint32_t partition,
                                        const void *log,
                                        size_t length,
                                        struct mako_raft_receipt **receipt);

// Waits until the log is committed and has been applied here. A `timeout_ms` of 0 only polls.
//
// Stores the log's slot, and what `apply` wrote as its response. Those bytes live as long as the
// receipt. `slot`, `response` and `length` may be null.
// Errors: MAKO_RAFT_LOST if it will never be applied here; MAKO_RAFT_UNFINISHED after the timeout,
// when the wait may be repeated; MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_ORDER if it would have to wait
// inside a callback.
mako_raft_status mako_raft_receipt_wait(const struct mako_raft_receipt *receipt,
                                        int64_t timeout_ms,
                                        uint64_t *slot,
                                        const char **response,
                                        size_t *length);

// Frees a receipt, which does not cancel its log. Null is ignored.
void mako_raft_receipt_free(struct mako_raft_receipt *receipt);

// Returns once every log that was committed before this call has been applied here. A read of the
// local database is then linearizable. It works on the leader and on followers.
//
// Errors: MAKO_RAFT_UNAVAILABLE after the timeout, if the leader runs an earlier release, or if the
// local database is missing, loading or diverged; MAKO_RAFT_SHUT_DOWN; MAKO_RAFT_ORDER inside a
// callback.
mako_raft_status mako_raft_shard_read_barrier(const struct mako_raft_shard *shard,
                                              int64_t timeout_ms);

// Whether this replica leads and accepts logs; false for null. Another replica may have taken over
// without its knowledge, so this does not replace mako_raft_shard_read_barrier.
bool mako_raft_shard_is_leader(const struct mako_raft_shard *shard);

// Stores the status as JSON, as the status endpoint serves it. Free it with mako_raft_text_free.
mako_raft_status mako_raft_shard_status(const struct mako_raft_shard *shard,
                                        char **json);

// Stores the member table as YAML. A process that has been added or moved starts with this text
// as its file. Free it with mako_raft_text_free.
mako_raft_status mako_raft_shard_members(const struct mako_raft_shard *shard, char **yaml);

// Frees the text of mako_raft_shard_status or mako_raft_shard_members. Null is ignored.
void mako_raft_text_free(char *text);

// Makes `process` the preferred leader, and waits until it leads. Any member may ask.
//
// Errors: MAKO_RAFT_INVALID if it is not a voter; MAKO_RAFT_UNFINISHED after the timeout;
// MAKO_RAFT_ORDER inside a callback.
mako_raft_status mako_raft_shard_transfer_leadership(const struct mako_raft_shard *shard,
                                                     const char *process,
                                                     int64_t timeout_ms);

// Adds a member at `address` (HOST:PORT), and waits until the change is committed. Any member may
// ask, and a change may be repeated.
//
// Errors: MAKO_RAFT_ORDER if the change would cost the quorum or the last usable database, and
// inside a callback; MAKO_RAFT_UNFINISHED after the timeout.
mako_raft_status mako_raft_shard_add_member(const struct mako_raft_shard *shard,
                                            const char *process,
                                            const char *address,
                                            int64_t timeout_ms);

// Gives a member another address. Otherwise as mako_raft_shard_add_member.
mako_raft_status mako_raft_shard_update_member(const struct mako_raft_shard *shard,
                                               const char *process,
                                               const char *address,
                                               int64_t timeout_ms);

// Removes a member. Otherwise as mako_raft_shard_add_member.
mako_raft_status mako_raft_shard_remove_member(const struct mako_raft_shard *shard,
                                               const char *process,
                                               int64_t timeout_ms);

// Takes a snapshot of everything applied here so far, and waits until this replica has stored it.
// `*index` is its last entry of the Raft log; `index` may be null.
//
// Errors: MAKO_RAFT_ORDER if no replica can save, and inside a callback; MAKO_RAFT_UNFINISHED after
// the timeout.
mako_raft_status mako_raft_shard_snapshot(const struct mako_raft_shard *shard,
                                          int64_t timeout_ms,
                                          uint64_t *index);

// Fills `*counters` for `partition`. After a shutdown they are the last run's, until the next setup.
// Errors: MAKO_RAFT_INVALID for a null pointer, a `size` that is not set, a partition that the shard
// does not have, or one that has no replica in this process while the library runs; MAKO_RAFT_ORDER
// before the first setup, and between setup and setup2; MAKO_RAFT_SHUT_DOWN after a shutdown that left
// no such counters, since there was no setup2, or this process had no replica of the partition.
mako_raft_status mako_raft_get_counters(uint32_t partition,
                                        struct mako_raft_counters *counters);

// How many partitions the shard has; 0 before setup and after shutdown.
uint32_t mako_raft_partitions(void);

// Tells the library how many logs the host's un-replayed queue of `partition` holds: the counter
// shows it, and a warning is logged when this process becomes the leader while there are any.
// An unknown partition is ignored.
void mako_raft_set_unreplayed(uint32_t partition,
                              uint64_t logs);

// Logs one line for each of the first `partitions` partitions: role, term, leader, counters. Role and
// term are "unknown" where the library is held up and does not answer within 5 s.
void mako_raft_worker_info_stats(size_t partitions);

// Submits 5-byte logs to every partition that this process leads, keeping as many outstanding as
// the setup argument -n said, up to -T per partition; logs one line with rate and latencies.
// Blocks until done. Errors: MAKO_RAFT_ORDER (not running, or inside a callback); MAKO_RAFT_NOT_LEADER
// where it leads nothing, or lost leadership meanwhile; MAKO_RAFT_QUEUE_FULL, MAKO_RAFT_SHUT_DOWN and
// MAKO_RAFT_INTERNAL as mako_raft_submit; MAKO_RAFT_UNFINISHED when nothing was committed for 30 s.
mako_raft_status mako_raft_microbench(void);

// As mako_raft_microbench.
mako_raft_status mako_raft_microbench_queue(void);

// Sends the library's messages to `sink` in place of standard error, from now on; a null `sink`
// returns to standard error. RUST_LOG filters either way (default: info). May be called at any
// time, also before mako_raft_setup. What was said before goes to the former sink; when this returns,
// that is called no more and its destructor has been called. Where a call of it stands still for a second,
// or is the caller of this function, the destructor is called when that call returns.
// When the process exits, the sink gets what was said until then; later messages go to standard error.
//
// Errors: MAKO_RAFT_ORDER where the program, being written in Rust, has installed a logger of its
// own: messages go there.
mako_raft_status mako_raft_set_log_sink(mako_raft_log_sink sink,
                                        void *context,
                                        mako_raft_destructor destructor);

// Writes `message` where the library's own messages go. `level` as in mako_raft_log_sink; a value
// outside 1..5 counts as the nearest. A null message is ignored. Returns when the message is written, or when
// its reader, or the host's sink, has taken none for a second: the process may end next.
void mako_raft_log(int32_t level,
                   const char *message);

// Starts the server for Mako's network clients: it listens on ports 10010, 10011, ... of `host`, one for each of
// the partitions 0 to `nthreads` - 1, and keeps the clients' requests for mako_raft_nc_take_requests. Needs
// no mako_raft_setup; mako_raft_shutdown ends it and frees the ports.
//
// `host` is a name or an address of this machine; "0.0.0.0" or "*" stands for all. The server has room for 128
// connections (a new one takes the place of the one that was silent for longest), for requests of 4 MiB, and for 256 MiB
// of requests of each kind and partition that nobody has taken: then the client gets the error code EAGAIN. What is
// refused is logged, at a bounded rate.
//
// Read and rmw requests are an exception, because Mako never takes them. Until the host first takes that kind for
// a partition, a full queue drops its oldest requests and the client gets no error. The first drop is logged, and
// mako_raft_nc_get_dropped counts all of them.
//
// Errors: MAKO_RAFT_INVALID for an `nthreads` outside 1..512; MAKO_RAFT_ORDER where the server runs already;
// MAKO_RAFT_IO where one of the ports can't be had, which mako_raft_last_error names. No port is then open.
mako_raft_status mako_raft_nc_setup_server(int32_t nthreads,
                                           const char *host);

// Names the id under which clients ask for requests of `kind` (MAKO_RAFT_NC_...). Mako draws these ids anew whenever
// it generates its network.h. The library knows those of Mako's trees from August 2025 to 2026; only a
// tree that has generated others needs this. Errors: MAKO_RAFT_INVALID for an unknown kind.
mako_raft_status mako_raft_nc_name_procedure(int32_t kind,
                                             int32_t id);

// Takes the requests of `kind` (MAKO_RAFT_NC_...) that have arrived for partition `par_id` since the last call. Waits for
// nothing. Also works after mako_raft_shutdown, for what had arrived by then.
//
// On MAKO_RAFT_OK, `*requests` is a new list, which may be empty. Errors: MAKO_RAFT_INVALID for an unknown kind, and for a
// partition that mako_raft_nc_setup_server has opened no port for.
mako_raft_status mako_raft_nc_take_requests(int32_t kind,
                                            int32_t par_id,
                                            struct mako_raft_nc_requests **requests);

// Stores in `*dropped` how many requests of `kind` (MAKO_RAFT_NC_...) for partition `par_id` were acknowledged and
// then dropped, since the process started. Only read and rmw requests are ever dropped: see
// mako_raft_nc_setup_server. This call does not count as taking requests, and also works after mako_raft_shutdown.
//
// Errors: MAKO_RAFT_INVALID for a null `dropped`, an unknown kind, or a partition that has never had a port.
mako_raft_status mako_raft_nc_get_dropped(int32_t kind,
                                          int32_t par_id,
                                          uint64_t *dropped);

// How many requests the list holds; 0 for null.
size_t mako_raft_nc_requests_count(const struct mako_raft_nc_requests *requests);

// The values of the request at `index`, as the client sent them, and in `*count` how many these are. Null and 0 past the end or for
// a null list. They live as long as the list.
const int64_t *mako_raft_nc_requests_get(const struct mako_raft_nc_requests *requests,
                                         size_t index,
                                         size_t *count);

// Frees the list. Null is ignored.
void mako_raft_nc_requests_free(struct mako_raft_nc_requests *requests);

// For a host that is unloaded (dlclose) while the process goes on, a plugin say: withdraws every
// function that the program or shared object around the address `inside` has registered. After
// MAKO_RAFT_OK nothing of it is called any more: no callback, no destructor of a context, no log sink.
//
// Where log callbacks are among them the library is shut down, as by mako_raft_shutdown. Better do
// that before: callbacks may use objects that dlclose destroys first.
//
// A host in C calls it before dlclose, or from a function of its own that dlclose calls:
//
// __attribute__((destructor)) static void unload(void) { mako_raft_withdraw_module(&plugin_data); }
//
// Mako's C++ functions do so by themselves. At exit() it is not needed, and does nothing.
//
// Errors: MAKO_RAFT_ORDER inside a callback, and while a shard handle has callbacks in the module;
// MAKO_RAFT_UNFINISHED when a function of the module is
// still running after 10 s: the module must not be unloaded then.
mako_raft_status mako_raft_withdraw_module(const void *inside);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* MAKO_RAFT_H */
