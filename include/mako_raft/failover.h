// Failover for a host that executes transactions before it submits their logs.
// See docs/failover.md. Header-only C++11 over the C ABI; it declares none of Mako's names.
#ifndef MAKO_RAFT_FAILOVER_H
#define MAKO_RAFT_FAILOVER_H

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <exception>
#include <memory>
#include <stdexcept>
#include <utility>

#include "../mako_raft.h"
#include "unloading.h"

#ifndef __cpp_exceptions
#error "mako_raft/failover.h needs exceptions; without them, use mako_raft.h"
#endif

namespace mako_raft {

// Parks the host's workers between transactions. It starts closed. A worker runs:
//
//   if (!gate.enter()) return;
//   while (gate.checkpoint(submit_batch)) execute_one_transaction();
class WorkerGate {
 public:
  WorkerGate() : gate_(mako_raft_gate_new()), open_flag_(mako_raft_gate_open_flag(gate_)) {}
  WorkerGate(const WorkerGate&) = delete;
  WorkerGate& operator=(const WorkerGate&) = delete;
  // Parked workers stay parked, so that exit() does not let them run among destroyed objects.
  ~WorkerGate() { mako_raft_gate_free(gate_); }

  // Lets the workers run. Call it in start_executing.
  void open() { mako_raft_gate_open(gate_); }
  // Returns once every worker has parked or left. Call it in stop_executing, and never on a worker.
  void close() { mako_raft_gate_close(gate_); }
  // Makes enter and checkpoint return false from now on. Call it before joining the workers.
  void shut_down() { mako_raft_gate_shut_down(gate_); }

  // Waits until the gate is open, and counts the caller as a running worker. Returns false, without
  // counting it, after shut_down.
  bool enter() { return mako_raft_gate_enter(gate_); }
  // For a running worker that ends or blocks by its own choice. It must have submitted its batch.
  void leave() { mako_raft_gate_leave(gate_); }

  // Call it between transactions. While the gate is open, this is one relaxed load. Otherwise it
  // calls `flush`, which submits the worker's batch, and parks until the gate opens again.
  // Returns false after shut_down. The worker has then left, and must not call leave.
  template <class Flush>
  bool checkpoint(Flush&& flush) {
    if (__builtin_expect(MAKO_RAFT_GATE_IS_OPEN(open_flag_), 1)) return true;
    flush();
    leave();
    return enter();
  }

 private:
  mako_raft_gate* const gate_;
  const uint32_t* const open_flag_;
};

// A committed log. Its bytes are valid during FailoverHost::apply.
struct CommittedLog {
  // Followed by a NUL. Writable, unless the host has called mako_raft_set_read_only_logs.
  char* data;
  size_t size;
  uint32_t partition;
  uint64_t slot;
  // This database has already executed the log.
  bool is_own;
  // What FailoverHost::timestamp returned on the leader; 0 means none.
  uint64_t timestamp;
  // Replay only the transactions whose timestamp is at most this. It is MAKO_RAFT_NO_CUT
  // (UINT64_MAX) unless a takeover has dropped some or all of them.
  uint64_t cut;
};

// Replaces the leader, follower and pause callbacks. An exception from `apply` stops the
// replica, one from `undo` makes it reload, and one from any other method terminates the process.
class FailoverHost {
 public:
  virtual ~FailoverHost() = default;

  // Returns the timestamp of the newest transaction in a log, or 0 if it has none. It runs on the
  // threads that submit, inside add_log_to_nc.
  virtual uint64_t timestamp(uint32_t partition, const char* log, size_t size) = 0;
  // Replays a log up to its cut, unless it is this host's own. Partitions call it in parallel.
  virtual void apply(const CommittedLog& log) = 0;
  // Lets the workers run, with timestamps above `after`. With `is_takeover`, this replica has just
  // become the leader, and must never acknowledge its earlier transactions that are still pending.
  virtual void start_executing(uint64_t after, bool is_takeover) = 0;
  // Returns once every worker has submitted its batch and parked.
  virtual void stop_executing() = 0;
  // The replica has stopped itself, and the host is no longer executing. Only a restart helps.
  virtual void replica_failed(const char* /*reason*/) {}

  // A host that overrides `undo` must return true. register_failover asks once.
  virtual bool has_undo() const { return false; }
  // Removes the effect of every transaction above `cut` that this host has executed since its last
  // start with `is_takeover`. It follows a stop, and no other callback uses the database meanwhile.
  // The cut is never below watermark(), so the host can forget everything up to that.
  virtual void undo(uint64_t /*cut*/) {
    throw std::logic_error("FailoverHost::undo is not implemented");
  }
};

namespace detail {

// The mako_raft_failover_callbacks for a context that is a std::shared_ptr<FailoverHost>.
class __attribute__((visibility("hidden"))) FailoverCallbacks {
 public:
  static uint64_t timestamp(void* context, uint32_t partition, const char* log,
                            size_t size) noexcept {
    return or_terminate("timestamp", [&] { return host(context).timestamp(partition, log, size); });
  }

  static const char* apply(void* context, const mako_raft_failover_log* log) noexcept {
    return error_of([&] {
      host(context).apply(CommittedLog{const_cast<char*>(log->bytes), log->length, log->partition,
                                       log->slot, log->is_own, log->timestamp, log->cut});
    });
  }

  static const char* undo(void* context, uint64_t cut) noexcept {
    return error_of([&] { host(context).undo(cut); });
  }

  static void start(void* context, uint64_t after, bool is_takeover) noexcept {
    or_terminate("start_executing", [&] { host(context).start_executing(after, is_takeover); });
  }

  static void stop(void* context) noexcept {
    or_terminate("stop_executing", [&] { host(context).stop_executing(); });
  }

  static void failed(void* context, const char* reason) noexcept {
    or_terminate("replica_failed", [&] { host(context).replica_failed(reason); });
  }

  static void destroy(void* context) noexcept {
    delete static_cast<std::shared_ptr<FailoverHost>*>(context);
  }

 private:
  static FailoverHost& host(void* context) {
    return **static_cast<std::shared_ptr<FailoverHost>*>(context);
  }

  // The text is valid until the caller's catch block ends.
  static const char* exception_text() noexcept {
    try {
      throw;
    } catch (const std::exception& error) {
      return error.what();
    } catch (...) {
      return "not a std::exception";
    }
  }

  // Null, or the text of the exception, which is valid until this thread's next call.
  template <class Call>
  static const char* error_of(const Call& call) noexcept {
    try {
      call();
      return nullptr;
    } catch (...) {
      static thread_local char reason[512];
      std::snprintf(reason, sizeof reason, "%s", exception_text());
      return reason;
    }
  }

  template <class Call>
  static auto or_terminate(const char* method, const Call& call) noexcept -> decltype(call()) {
    try {
      return call();
    } catch (...) {
      char line[1024];
      std::snprintf(line, sizeof line,
                    "FailoverHost::%s threw an exception: %s. Terminating the process", method,
                    exception_text());
      mako_raft_log(/*level=*/1, line);
      std::terminate();
    }
  }
};

}  // namespace detail

// Call it before setup2, on every replica. The library keeps `host` until a clean
// shutdown. Throws std::runtime_error if `host` is null or the call is out of order.
__attribute__((visibility("hidden"))) inline void register_failover(
    std::shared_ptr<FailoverHost> host) {
  if (!host) throw std::runtime_error("register_failover: the host is null");
  detail::withdraw_when_unloaded();
  typedef detail::FailoverCallbacks Functions;
  const mako_raft_failover_callbacks callbacks = {&Functions::timestamp, &Functions::apply,
                                                  &Functions::start, &Functions::stop};
  const mako_raft_undo_callback undo = host->has_undo() ? &Functions::undo : nullptr;
  void* const context = new std::shared_ptr<FailoverHost>(std::move(host));
  if (mako_raft_register_failover_with_undo(&callbacks, undo, &Functions::failed, context,
                                            &Functions::destroy) != MAKO_RAFT_OK) {
    throw std::runtime_error(mako_raft_last_error());
  }
}

// Promises that all transactions of `partition` that are not submitted yet have timestamps above
// `timestamp`, so that an idle partition does not hold back the watermark. Returns false if the
// promise was not accepted; mako_raft_last_error() then gives the reason.
inline bool promise(uint32_t partition, uint64_t timestamp) {
  return mako_raft_promise(partition, timestamp) == MAKO_RAFT_OK;
}

// The transactions that this host has executed since its last takeover survive any failover up to
// this timestamp, and may be acknowledged.
inline uint64_t watermark() { return mako_raft_watermark(); }

// The host has applied every transaction up to this timestamp, and may forget the rows that those
// have deleted. It stays fixed during a save, and is 0 during a load.
inline uint64_t replay_floor() { return mako_raft_replay_floor(); }

}  // namespace mako_raft

#endif  // MAKO_RAFT_FAILOVER_H
