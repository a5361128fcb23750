// The functions through which Mako replicates its logs, in the global namespace and with the
// signatures that Mako's object code links (vintage November 2025).
//
// Include this header, or keep the declarations that your Mako tree has: the two are the same
// functions, so do not include both (a default argument may be given only once). Link the CMake
// target MakoRaft::helper, which compiles raft_main_helper.cc into your program with your compiler,
// your standard (C++11 or newer) and your allocator, and links the shared library libmako_raft.
//
// Order of calls: setup, the register_ functions, setup2, submissions, pre_shutdown_step,
// shutdown_paxos. After a shutdown_paxos that returned 0 or 2, setup works again in the same process.
//
// Threads: every function may be called from any thread. Calling shutdown_paxos, pre_shutdown_step or
// wait_for_submit from inside a callback is an error, which is reported and does nothing.
//
// The library assumes that the host executes a transaction before it submits the log. Once such a log
// is lost or dropped, the process steps down, and none of its later logs is committed. A host that
// applies logs only after their commit calls set_on_step_down(MAKO_RAFT_STEP_DOWN_SAVES_AS_LEADER).
//
// Errors: nothing here throws, and nothing exits the process unless the program has called
// mako_raft_declare_sole_executor. What failed is logged, with the reason, through
// the library's log (standard error at level info, filtered by RUST_LOG, or the sink given to
// mako_raft_set_log_sink). The C functions of mako_raft.h return a status for each of these calls.
//
// Callbacks run on threads of the library: one thread per partition for its whole life, named after
// it, and one for leadership. An exception that leaves a callback is logged with its what(), the
// partition and the slot, and ends the process through std::terminate: a replica that failed to
// apply a log must not go on. The bytes of a log that a callback is given have a NUL behind them,
// belong to the library and are valid during the call.
//
// Lengths and slots are int here because Mako's are: of a slot past 2,147,483,647 the callback sees
// the low 32 bits. mako_raft.h has size_t and uint64_t.
#ifndef MAKO_RAFT_RAFT_MAIN_HELPER_H
#define MAKO_RAFT_RAFT_MAIN_HELPER_H

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <queue>
#include <string>
#include <tuple>
#include <vector>

#include "snapshot_callbacks.h"

// --- life cycle ---------------------------------------------------------------------------------

// Parses arguments ("-f FILE.yml", repeatable, "-P PROCESS", ...; argv[0] is skipped) and files.
// Returns the names of this process's sites, the last site of the file first; empty on any error. A
// second call without a shutdown is an error and changes nothing. Where the program has Mako's class janus::Config, setup
// creates its object too, and shutdown_paxos destroys it.
std::vector<std::string> setup(int argc, char* argv[]);

// Binds, starts to connect and to elect; does not wait for peers. action 1: do not campaign at start.
// shardIndex appears in messages only. Returns 0, or non-zero when an address can't be bound or setup
// did not come before.
int setup2(int action = 0, int shardIndex = -1);

// The `host` section of a YAML file: process name to address. Needs no setup. Empty on any error.
std::map<std::string, std::string> getHosts(std::string file);

// Stops accepting logs, drains what was accepted and delivers what is committed, for at most
// raft.drain_ms (5 s). The process goes on acknowledging and delivering until shutdown_paxos.
void pre_shutdown_step();

// Returns 0 once every thread has been joined and every port released, or 2 if that is so but an
// accepted log has been lost since setup2 (see mako_raft_shutdown). Returns 1 when a callback has
// not returned within 10 s: its thread is left alone, and if the callback returns later, it and what
// it captured, and what is left in its partition's un-replayed queue, are destroyed there.
// May be called twice, without setup, and without pre_shutdown_step. Unless it returns 1, the
// partition callbacks are forgotten and what is left in their un-replayed queues is freed; the
// election callback is kept.
int shutdown_paxos();

// --- callbacks ----------------------------------------------------------------------------------

// A log that this run of this process submitted goes to the leader callback of its partition; every
// other log goes to the follower callback. Register between setup and setup2, or while running; the
// last registration of a partition and role wins, whichever of the three forms it has. Where one of
// the two is missing, the other gets all logs. An empty function is an error and changes nothing.
void register_for_leader(std::function<void(const char*, int)> callback, uint32_t par_id);
void register_for_follower(std::function<void(const char*, int)> callback, uint32_t par_id);

// With the length and the partition.
void register_for_leader_par_id(
    std::function<void(const char*& log, int len, int par_id)> callback, uint32_t par_id);
void register_for_follower_par_id(
    std::function<void(const char*& log, int len, int par_id)> callback, uint32_t par_id);

// With the slot (1, 2, 3, ...) and the partition's queue of un-replayed logs, and a result:
// timestamp * 10 + status in unsigned 32-bit arithmetic. Where the status is 3 and len > 0, the log is
// copied with malloc after the callback returned, and (timestamp, slot, status, len, copy) is pushed on
// the queue, which the next calls for this partition, of either role, receive. Who pops an element
// calls free on its copy.
void register_for_leader_par_id_return(
    std::function<int(const char*& log, int len, int par_id, int slot_id,
                      std::queue<std::tuple<int, int, int, int, const char*>>& un_replayed)>
        callback,
    uint32_t par_id);
void register_for_follower_par_id_return(
    std::function<int(const char*& log, int len, int par_id, int slot_id,
                      std::queue<std::tuple<int, int, int, int, const char*>>& un_replayed)>
        callback,
    uint32_t par_id);

// Called with 1 when this process has become the leader, after every log of earlier leaders has been
// delivered here, and with 0 when another process has taken over (raft.election_codes changes that).
// May be registered before setup; kept through shutdown. An empty function removes it.
void register_leader_election_callback(std::function<void(int control)> callback);

// With these a process that misses logs gets the database of another and can lead again: see
// mako_raft_register_database in mako_raft.h. `create` saves it, and `prepare` loads it. Both run on
// the partition's thread, and no log is delivered meanwhile. One partition may stand for those behind it, up to the next that is
// registered. What waits in the un-replayed queues travels with it. A callback refuses with an empty string, null or false, or
// by an exception: that is logged, and another try follows.
// With a data directory, the snapshot is durable before `prepare` and Commit run. The string given to `prepare` stays valid until
// the object that it returned has been destroyed.
void register_snapshot_callbacks_for_partition(uint32_t par_id, janus::RaftCreateSnapshotFn create,
                                               janus::RaftPrepareSnapshotFn prepare);

// Lets the library stop a leading host for a planned leadership transfer or a snapshot. `pause` returns once the workers have
// stopped and submitted all that they executed. `resume` follows each pause once, after any announcement of a step-down.
// Two empty functions remove the registration. See mako_raft_register_pause in mako_raft.h.
void register_pause_callbacks(std::function<void()> pause, std::function<void()> resume);

// Declares what the host does with executed transactions when it stops leading: one of MAKO_RAFT_STEP_DOWN_... in mako_raft.h.
// Overrides raft.on_step_down. shutdown_paxos forgets this and the pause callbacks.
void set_on_step_down(int declaration);

// --- logs ---------------------------------------------------------------------------------------

// Copies the log, queues it and returns; the buffer may be reused at once. len 0 is a real log. A null
// log with a length, a negative length, an unknown partition, and any log where this process does not
// lead are refused: counted, and warned about at a bounded rate. A full queue makes the caller wait.
// The four are the same; batch_size is a hint that changes nothing.
// They cannot report a refusal, so the library counts a refused log as silently dropped: see mako_raft_report_dropped.
void submit(const char* log, int len, uint32_t par_id);
void add_log(const char* log, int len, uint32_t par_id);
void add_log_without_queue(const char* log, int len, uint32_t par_id);
void add_log_to_nc(const char* log, int len, uint32_t par_id, int batch_size = 0);

// Returns when get_outstanding_logs is 0, leadership is lost for good, or the library shuts down. It logs an
// error unless every accepted log was delivered; mako_raft_wait_for_submit returns that as a status.
void wait_for_submit(uint32_t par_id);

// Logs accepted here and neither delivered here nor lost; -1 for an unknown partition.
int get_outstanding_logs(uint32_t par_id);

// Whether this process's database has all logs of the partition: 1 where it has (the latest may still be
// on their way to the callbacks), 0 where some are missing, so that the callbacks get no more and this
// process never leads, and -1 while that is not known, as before setup2. Waits for nothing, also in
// callbacks. After shutdown_paxos it is what it was.
int get_database_state(uint32_t par_id);

// Submits "no-ops:E" to every partition. An epoch outside 0..9 is an error.
void send_no_ops_for_mark(int epoch);
void send_no_ops_to_all_workers(int epoch);

// --- leadership and epochs ----------------------------------------------------------------------

// Makes the process of this site the shard's preferred leader; an id in no partition: nobody.
void set_preferred_leader(int site_id);

// Makes this process the preferred leader and asks for leadership. Logs submitted meanwhile are kept for
// 5 s at most; where leadership has not come by then they are lost. A host that executes first
// may only be able to submit no-ops until it is announced as leader: see mako_raft_submit.
void upgrade_p1_to_leader();

// Mako's epoch: 0 at start; set_epoch(-1) adds one, any other value sets it.
int get_epoch();
void set_epoch(int epoch = -1);

// --- figures ------------------------------------------------------------------------------------

// Logs one line for each of the first `partitions` partitions.
void worker_info_stats(size_t partitions);

// Closed-loop load of small logs on the partitions led here, then one line with rate and latencies.
void microbench_paxos();
void microbench_paxos_queue();

// --- the server for Mako's network clients ------------------------------------------------------

// Listens on ports 10010 + i of `host`, for partitions i = 0 to nthreads - 1, until shutdown_paxos. It needs no setup. What
// went wrong is logged; mako_raft_nc_setup_server in mako_raft.h has the bounds.
//
// A getter returns the list of one kind of request for one partition: always the same one, never null, alive for ever. What
// has arrived is added to it during that call, and at no other time. So call the getter again for news, erase what
// is done, and use each list from one thread at a time. At 256 MiB a list takes no more.
// The values of `read` and `rmw` have 64 bits on the wire: here are the lower 32. mako_raft_nc_take_requests has all.
void nc_setup_server(int nthreads, std::string host);
std::vector<std::vector<int>>* nc_get_new_order_requests(int par_id);
std::vector<std::vector<int>>* nc_get_payment_requests(int par_id);
std::vector<std::vector<int>>* nc_get_delivery_requests(int par_id);
std::vector<std::vector<int>>* nc_get_order_status_requests(int par_id);
std::vector<std::vector<int>>* nc_get_stock_level_requests(int par_id);
std::vector<std::vector<int>>* nc_get_read_requests(int par_id);
std::vector<std::vector<int>>* nc_get_rmw_requests(int par_id);

#endif  // MAKO_RAFT_RAFT_MAIN_HELPER_H
