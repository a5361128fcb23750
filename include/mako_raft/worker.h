// Executes transactions on a mako_raft::Database. See docs/mako.md.
#ifndef MAKO_RAFT_WORKER_H
#define MAKO_RAFT_WORKER_H

#include <exception>
#include <optional>
#include <stdexcept>
#include <string>

#include "database.h"
#include "database/backoff.h"
#include "txn.h"

namespace mako_raft {

// Makes its thread a worker. Create one on each worker thread after Database::start, on followers
// too. An idle worker holds nothing up, and another can take its place once it is destroyed.
class Worker {
 public:
  explicit Worker(Database& database) : database_(database) { database_.thread_init(false); }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;
  ~Worker() { database_.thread_end(); }

  // Calls function(Txn&) and commits, and retries both after a conflict, with growing pauses. The
  // transaction is not durable yet; see Database::on_outcome. Returns no receipt if this
  // replica is not executing transactions.
  //
  // Throws DeadlineExceeded if conflicts or DatabaseOptions::max_pending_bytes hold it up until
  // `deadline`. An attempt that has begun is not interrupted.
  //
  // If the function throws any other exception, nothing is written, and the exception is rethrown
  // if the reads before it were consistent. The function must not block for long, because no later
  // transaction of any worker becomes durable meanwhile.
  template <class Function>
  std::optional<Receipt> execute(const Function& function, Deadline deadline = kNoDeadline) {
    return execute_after(std::nullopt, function, deadline);
  }

  // The same for a pipeline, whose transaction must not survive without the `previous` one. It also
  // returns no receipt, and does not call the function, if the leadership of that one has ended.
  template <class Function>
  std::optional<Receipt> execute_after(std::optional<Receipt> previous, const Function& function,
                                       Deadline deadline = kNoDeadline) {
    receipt_.reset();
    has_lost_conflict_ = false;
    for (detail::Backoff backoff; database_.try_enter(deadline); backoff.pause(deadline)) {
      if (previous && previous->leadership != database_.host().outcomes().leadership()) {
        Database::leave();
        break;
      }
      arena_.reset();
      Txn txn(database_.new_txn(0, arena_, nullptr));
      std::exception_ptr error;
      try {
        error = attempt(function, txn);
        if (!error) txn.pass_writes_to_mako();
        database_.commit_txn(txn.handle_);
      } catch (const abstract_db::abstract_abort_exception&) {
        database_.abort_txn(txn.handle_);
        has_lost_conflict_ =
            detail::this_caller == nullptr || !detail::this_caller->has_met_unavailable_shard();
        continue;
      } catch (...) {
        database_.abort_txn(txn.handle_);
        throw;
      }
      receipt_ = Database::last_receipt();
      if (error) std::rethrow_exception(error);
      break;
    }
    return receipt_;
  }

  // Call it when this worker has nothing else to do. Its transactions then become durable without
  // waiting for DatabaseOptions::flush_interval. It does nothing while an earlier flush of any
  // worker is still under way. Like `execute`, it can wait for a full queue.
  void flush() {
    if (Database::this_worker().is_inside) throw std::runtime_error("a transaction cannot flush");
    database_.flush_for(Database::last_receipt());
  }

  // That of the last `execute`, also if its function has thrown. An error such as "insufficient
  // funds" rests on reads, so keep it from the client until this receipt is durable.
  std::optional<Receipt> receipt() const { return receipt_; }

  // Whether the latest aborted attempt of the running or last `execute` has lost to another
  // transaction. It is false if there was none, or if a shard was paused, full or unreachable.
  bool has_lost_conflict() const { return has_lost_conflict_; }

  // Calls visit(key, value), with two std::string_view, for the rows of a table of this shard from
  // the key `from` on, until it returns false. Returns false if this replica is not executing.
  //
  // It never conflicts, so it suits background work that looks for rows and then checks each in a
  // transaction. What it sees need not be consistent or become durable. A deleted or locked row has
  // an empty value, so that `visit` can bound the work.
  //
  // `visit` must not block or use this worker. The deadline applies as in `execute`.
  template <class Visit>
  bool peek(Table& table, const std::string& from, const Visit& visit,
            Deadline deadline = kNoDeadline) {
    auto* const local = dynamic_cast<detail::LocalTable*>(&table);
    if (local == nullptr) throw std::invalid_argument("peek needs a table of this shard");
    if (from.size() > Txn::kMaxKeyBytes + 1) {
      throw std::invalid_argument("a bound of a scan can have at most 1,001 bytes");
    }
    if (!database_.try_enter(deadline)) return false;
    void* const transaction = database_.new_txn(0, arena_, nullptr);
    try {
      local->peek(from, visit);
    } catch (...) {
      database_.abort_txn(transaction);
      throw;
    }
    database_.abort_txn(transaction);
    return true;
  }

 private:
  // A conflict is rethrown. Any other exception is returned.
  template <class Function>
  static std::exception_ptr attempt(const Function& function, Txn& txn) {
    try {
      function(txn);
      return nullptr;
    } catch (const abstract_db::abstract_abort_exception&) {
      throw;
    } catch (...) {
      return std::current_exception();
    }
  }

  Database& database_;
  str_arena arena_;
  std::optional<Receipt> receipt_;
  bool has_lost_conflict_ = false;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_WORKER_H
