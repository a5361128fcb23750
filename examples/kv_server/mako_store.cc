// The store on a mako_raft::Database, with one shard or many.
#include <chrono>
#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <thread>
#include <utility>

#include "event_loop.h"
#include "mako_reader.h"
#include "mako_worker.h"
#include "store.h"

namespace kv {
namespace {

using mako_raft::Database;

// A connection has one batch outstanding, and so has the sweeper, which bounds this queue.
template <class Job>
class JobQueue {
 public:
  void push(Job job) {
    std::unique_lock lock(mutex_);
    jobs_.push_back(std::move(job));
    lock.unlock();
    changed_.notify_one();
  }

  // These two return no job once the queue is closed and empty.

  std::optional<Job> pop() {
    const std::unique_lock lock = wait();
    if (jobs_.empty()) return std::nullopt;
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    return job;
  }

  std::deque<Job> pop_all() {
    const std::unique_lock lock = wait();
    return std::exchange(jobs_, {});
  }

  bool is_empty() {
    const std::lock_guard lock(mutex_);
    return jobs_.empty();
  }

  void close() {
    const std::lock_guard lock(mutex_);
    is_closed_ = true;
    changed_.notify_all();
  }

 private:
  std::unique_lock<std::mutex> wait() {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [this] { return is_closed_ || !jobs_.empty(); });
    return lock;
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Job> jobs_;
  bool is_closed_ = false;
};

mako_raft::DatabaseOptions database_options() {
  mako_raft::DatabaseOptions options;
  // Busy workers and other shards wait for this, and most clients wait for each reply.
  options.flush_interval = std::chrono::milliseconds(2);
  options.handles_signals = false;
  return options;
}

Topology topology_of(const mako_raft::DatabaseState& state) {
  Topology topology{state.is_leader && state.is_executing, Database::shard(), {}};
  for (const mako_raft::ShardAddresses& shard : state.addresses) {
    topology.shards.push_back({shard.leader.value_or(""), shard.followers});
  }
  // Requests wait for a paused leader as they do for an election.
  if (state.is_leader && !state.is_executing) topology.shards[topology.own_shard].leader.clear();
  return topology;
}

// Any free worker executes a batch, and takes the next one while the replies become durable.
// Batches that only read share a view instead, which needs no log.
class MakoStore : public Store {
 public:
  MakoStore(EventLoop& loop, const std::string& process, const std::vector<std::string>& files,
            const std::string& address)
      : loop_(loop), database_(Database::open(process, files, database_options())) {
    for (uint32_t shard = 0; shard < Database::shards(); ++shard) {
      tables_.push_back(&database_->open_table("keys", shard));
    }
    database_->publish_address(address);
    database_->start();
    while (threads_.size() < database_->workers()) threads_.emplace_back([this] { work(); });
    threads_.emplace_back([this] { read(); });
  }

  // NOLINTNEXTLINE(bugprone-exception-escape): only a callback's thread may not shut down.
  ~MakoStore() override {
    if (!threads_.empty()) stop();
  }

  void execute(const Batch& batch, Done done) override {
    // In a cluster, only transactions are serializable with those that span shards.
    if (batch.writes() == 0 && (tables_.size() == 1 || !is_leader_)) {
      reads_.push({batch, std::move(done), {}});
    } else {
      execute_on_worker(batch, std::move(done));
    }
  }

  // No client learns of these removals, so nothing waits until they are durable.
  // Each range is a job, so that all workers help if the other shards write many expiring keys.
  void sweep(const std::vector<uint64_t>& cursors, SweepDone done) override {
    const auto ranges = std::make_shared<std::vector<Swept>>(cursors.size());
    const auto unfinished = std::make_shared<size_t>(cursors.size());
    for (size_t i = 0; i < cursors.size(); ++i) {
      jobs_.push([this, i, cursor = cursors[i], ranges, unfinished, done](MakoWorker& worker) {
        (*ranges)[i] = worker.sweep(cursor).value_or(Swept{cursor, 0});
        loop_.post([ranges, unfinished, done] {
          if (--*unfinished == 0) done(*ranges);
        });
      });
    }
  }

  void watch(std::function<void(Topology)> changed) override {
    database_->watch_state([this, changed](const mako_raft::DatabaseState& state) {
      loop_.post([this, changed, state] {
        if (database_->has_shut_down()) return;
        is_leader_ = state.is_leader;
        state.failure ? loop_.stop() : changed(topology_of(state));
      });
    });
  }

  void shut_down() override {
    stop();
    if (failure_) throw std::runtime_error(*failure_);
  }

 private:
  struct Read {
    Batch batch;
    Done done;
    Outcome outcome;
  };

  void execute_on_worker(const Batch& batch, Done done) {
    jobs_.push([this, batch, done = std::move(done)](MakoWorker& worker) {
      std::vector<HeldReply> held = worker.execute(batch);
      if (held.empty()) {
        Outcome outcome;
        outcome.has_lost_conflicts = worker.has_lost_conflict();
        return loop_.post([done, outcome] { done(outcome); });
      }
      // The earlier outcomes are final when the last one is.
      const mako_raft::Receipt last = held.back().receipt;
      database_->on_outcome(last, [this, held = std::move(held), done](mako_raft::Outcome) mutable {
        loop_.post([done, outcome = release(held)] { done(outcome); });
      });
      worker.catch_up_on_sweep();
    });
  }

  // The reads that arrive while one view opens share the next.
  void read() try {
    for (std::deque<Read> reads; !(reads = reads_.pop_all()).empty();) {
      try {
        const mako_raft::View view(*database_);
        for (Read& each : reads) each.outcome.replies = read_from(view, tables_, each.batch);
      } catch (const mako_raft::ViewUnavailable&) {  // NOLINT(bugprone-empty-catch)
        // The rest have no replies, so they go to a worker.
      }
      loop_.post([this, reads = std::move(reads)] {
        for (const Read& each : reads) {
          const bool needs_worker = each.outcome.replies.empty() && !database_->has_shut_down();
          needs_worker ? execute_on_worker(each.batch, each.done) : each.done(each.outcome);
        }
      });
    }
  } catch (const std::exception& error) {
    fail(error.what());
  }

  void work() try {
    MakoWorker worker(*database_, tables_);
    while (const auto job = jobs_.pop()) {
      (*job)(worker);
      if (jobs_.is_empty()) worker.flush();
    }
  } catch (const std::exception& error) {
    fail(error.what());
  }

  void fail(std::string reason) {
    loop_.post([this, reason = std::move(reason)] {
      failure_ = reason;
      loop_.stop();
    });
  }

  // The durable transactions of a batch are its first ones, and the others share one outcome.
  Outcome release(std::vector<HeldReply>& held) const {
    Outcome released;
    for (HeldReply& reply : held) {
      const mako_raft::Outcome outcome = database_->outcome(reply.receipt);
      if (outcome != mako_raft::Outcome::kDurable) {
        released.is_rest_unknown = outcome != mako_raft::Outcome::kDropped;
        break;
      }
      released.replies.push_back(std::move(reply.bytes));
    }
    return released;
  }

  void stop() {
    if (std::optional<std::string> failure = database_->shut_down()) failure_ = std::move(failure);
    jobs_.close();
    reads_.close();
    for (std::thread& thread : std::exchange(threads_, {})) thread.join();
  }

  EventLoop& loop_;
  const std::shared_ptr<Database> database_;
  // By shard.
  std::vector<mako_raft::Table*> tables_;
  JobQueue<std::function<void(MakoWorker&)>> jobs_;
  JobQueue<Read> reads_;
  bool is_leader_ = false;
  std::vector<std::thread> threads_;
  std::optional<std::string> failure_;
};

}  // namespace

std::unique_ptr<Store> start_store(EventLoop& loop, const std::string& process,
                                   const std::vector<std::string>& files,
                                   const std::string& address) {
  return std::make_unique<MakoStore>(loop, process, files, address);
}

}  // namespace kv
