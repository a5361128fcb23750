// Executes transactions on a mako_raft::Database. See docs/mako.md.
#ifndef MAKO_RAFT_WORKER_H
#define MAKO_RAFT_WORKER_H

#include <exception>
#include <optional>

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
  // transaction is not durable yet; see Database::wait_for_outcome. Returns no receipt if this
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
    receipt_.reset();
    for (detail::Backoff backoff; database_.try_enter(deadline); backoff.pause(deadline)) {
      arena_.reset();
      Txn txn(database_.new_txn(0, arena_, nullptr));
      std::exception_ptr error;
      try {
        error = attempt(function, txn);
        if (!error) txn.pass_writes_to_mako();
        database_.commit_txn(txn.handle_);
      } catch (const abstract_db::abstract_abort_exception&) {
        database_.abort_txn(txn.handle_);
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

  // That of the last `execute`, also if its function has thrown. An error such as "insufficient
  // funds" rests on reads, so keep it from the client until this receipt is durable.
  std::optional<Receipt> receipt() const { return receipt_; }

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
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_WORKER_H
