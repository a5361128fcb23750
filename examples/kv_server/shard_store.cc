// The store on a mako_raft::Shard.
#include <mako_raft/shard.h>

#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <deque>
#include <random>
#include <utility>

#include "event_loop.h"
#include "shard_clock.h"
#include "shard_database.h"
#include "store.h"

namespace kv {
namespace {

using mako_raft::ShardResult;

// Far longer than any backlog, because a repeated barrier waits for newer logs again.
constexpr std::chrono::seconds kBarrierTimeout{60};
// While the sweep is behind, it removes more than this many keys from a range.
constexpr size_t kWritesPerRange = Keyspace::kMaxScanKeys / 4;
// Batches share a log up to this size.
constexpr size_t kSharedLogBytes = 32 << 10;
// A replica that has just started may lead before it has heard every member's format.
constexpr std::chrono::seconds kFormatTimeout{3};

// A batch that is waiting for the result of its log.
struct Waiter {
  size_t transactions;
  Store::Done done;
};

struct Log {
  Format format = Format::kFirst;
  std::string batches;
  std::vector<Waiter> waiters;
};

Batch sweep_from(const std::vector<uint64_t>& cursors) {
  Batch batch;
  for (const uint64_t cursor : cursors) batch.add({{Request{"sweep", std::to_string(cursor)}}});
  return batch;
}

Outcome take_replies(Reader& response, size_t transactions) {
  Outcome outcome;
  outcome.replies.reserve(transactions);
  while (outcome.replies.size() < transactions && !response.at_end()) {
    outcome.replies.emplace_back(response.string());
  }
  return outcome;
}

Outcome outcome_of_failure(const ShardResult& result) {
  switch (result.status) {
    case MAKO_RAFT_NOT_LEADER:
    case MAKO_RAFT_LOST:
    case MAKO_RAFT_UNAVAILABLE:
    case MAKO_RAFT_SHUT_DOWN:
      return {};
    case MAKO_RAFT_INVALID:
      return {{resp::error("ERR " + result.error)}};
    default:
      return {{}, true};
  }
}

void complete(const std::vector<Waiter>& waiters, const ShardResult& result) {
  Reader response(result.response);
  std::vector<Outcome> outcomes;
  outcomes.reserve(waiters.size());
  for (const Waiter& waiter : waiters) {
    outcomes.push_back(result.is_ok() ? take_replies(response, waiter.transactions)
                                      : outcome_of_failure(result));
  }
  // A log that reads much leaves out its last batches. They come first in the next one.
  for (const bool has_replies : {false, true}) {
    for (size_t i = 0; i < waiters.size(); ++i) {
      if (outcomes[i].replies.empty() != has_replies) waiters[i].done(outcomes[i]);
    }
  }
}

Topology topology_of(const mako_raft::ShardState& state, const std::string& process) {
  Replicas replicas;
  for (const auto& [name, address] : state.members) {
    if (!address) continue;
    if (name != state.leader) {
      replicas.followers.push_back(*address);
    } else if (name == process ? state.is_leader : state.has_quorum) {
      replicas.leader = *address;
    }
  }
  return {state.is_leader, 0, {replicas}};
}

// The batches that write in one turn of the loop share a log. A batch that only reads waits for a
// read barrier instead.
class ShardStore : public Store {
 public:
  ShardStore(EventLoop& loop, const std::string& process, const std::vector<std::string>& files,
             const std::string& address)
      : loop_(loop),
        process_(process),
        end_of_turn_(loop.base(), -1, 0, [this](short) { submit_logs(); }),
        format_timer_(loop.base(), -1, 0, [this](short) { end_wait_for_format(); }),
        shard_(process, files, ShardDatabase::callbacks(database_)) {
    shard_.publish(address);
  }

  void execute(const Batch& batch, Done done) override {
    if (batch.format() <= allowed_format_) return execute(batch, batch.format(), std::move(done));
    if (const Batch first = batch.before_comparison(); !first.empty()) {
      return execute(first, Format::kFirst, std::move(done));
    }
    waiting_for_format_.push_back(std::move(done));
    is_format_overdue_ ? format_timer_.activate() : format_timer_.start(kFormatTimeout);
  }

  void sweep(const std::vector<uint64_t>& cursors, SweepDone done) override {
    execute(sweep_from(cursors), [this, cursors, done = std::move(done)](const Outcome& outcome) {
      std::vector<Swept> ranges;
      size_t removed = 0;
      for (const std::string& reply : outcome.replies) {
        // After an error, the walk moves past the keys that have caused it.
        Swept range{cursors[ranges.size()] + (uint64_t{1} << 48), 0};
        std::sscanf(reply.c_str(), "+%" SCNu64 " %zu", &range.cursor, &range.removed);
        ranges.push_back(range);
        removed += range.removed;
      }
      const size_t writes = std::exchange(unswept_writes_, 0);
      if (is_sweep_behind(removed, ranges.size())) catch_up_on_sweep(writes);
      done(ranges);
    });
  }

  void watch(std::function<void(Topology)> changed) override {
    changed_ = std::move(changed);
    watch_state(0);
  }

  void shut_down() override {
    submit_logs();
    shard_.shutdown();
  }

 private:
  void execute(const Batch& batch, Format format, Done done) {
    Waiter waiter{batch.size(), std::move(done)};
    if (const size_t writes = batch.writes(); writes > 0) {
      unswept_writes_ += writes;
      return write(batch.bytes(), format, std::move(waiter));
    }
    after(shard_.read_barrier(kBarrierTimeout),
          [this, bytes = batch.bytes(), format,
           waiter = std::move(waiter)](const ShardResult& barrier) {
            if (!barrier.is_ok()) return waiter.done(outcome_of_failure(barrier));
            read(bytes, format, waiter);
          });
  }

  // Without a reply, a connection passes its batch to the store again.
  void end_wait_for_format() {
    Outcome outcome;
    is_format_overdue_ = allowed_format_ == Format::kFirst;
    if (is_format_overdue_) {
      outcome.replies.push_back(resp::error(
          "ERR compare-and-set needs format 2, which a member holds back; see mako-raft status"));
    }
    for (const Done& done : std::exchange(waiting_for_format_, {})) done(outcome);
  }

  // Removes about as many keys as `writes` requests may have given a deadline, before any later
  // batch. Each range is a log, because the rest of a log is left out after it has read 1 MiB.
  void catch_up_on_sweep(size_t writes) {
    for (; writes >= kWritesPerRange; writes -= kWritesPerRange) {
      add_log().batches = sweep_from({random_()}).bytes();
    }
  }

  void read(const std::string& batch, Format format, const Waiter& waiter) {
    const auto response = database_->read(ShardDatabase::log_of(format, ShardClock::now(), batch));
    if (!response) return write(batch, format, waiter);
    Reader replies(*response);
    waiter.done(take_replies(replies, waiter.transactions));
  }

  void write(const std::string& batch, Format format, Waiter waiter) {
    // A log without waiters is a sweep, whose reply would be taken for that of this batch.
    const bool shares = !logs_.empty() && !logs_.back().waiters.empty() &&
                        logs_.back().batches.size() + batch.size() <= kSharedLogBytes;
    Log& log = shares ? logs_.back() : add_log();
    log.format = std::max(log.format, format);
    log.batches += batch;
    log.waiters.push_back(std::move(waiter));
  }

  Log& add_log() {
    if (logs_.empty()) end_of_turn_.activate();
    return logs_.emplace_back();
  }

  // Logs wait for a full queue in order, so that small ones cannot starve a large one.
  void submit_logs() {
    for (; !logs_.empty(); logs_.pop_front()) {
      const std::string log =
          ShardDatabase::log_of(logs_.front().format, ShardClock::now(), logs_.front().batches);
      mako_raft::Pending receipt = shard_.try_submit(0, log);
      if (receipt.refusal() == MAKO_RAFT_QUEUE_FULL) {
        after(shard_.watch_queue(0, log.size()), [this](const ShardResult&) { submit_logs(); });
        return;
      }
      after(std::move(receipt), [waiters = std::move(logs_.front().waiters)](
                                    const ShardResult& result) { complete(waiters, result); });
    }
  }

  void watch_state(uint64_t seen) {
    after(shard_.watch_state(seen), [this](const ShardResult&) {
      try {
        const mako_raft::ShardState state = shard_.state();
        allowed_format_ = state.host_format >= 2 ? Format::kSecond : Format::kFirst;
        if (allowed_format_ == Format::kSecond) end_wait_for_format();
        changed_(topology_of(state, process_));
        watch_state(state.version);
      } catch (const mako_raft::ShardError&) {
        // The replica has ended, and shut_down reports why.
        loop_.stop();
      }
    });
  }

  // Runs `next` on the event loop once the result is known.
  void after(mako_raft::Pending pending, std::function<void(const ShardResult&)> next) {
    std::move(pending).then([&loop = loop_, next = std::move(next)](ShardResult result) mutable {
      loop.post([next = std::move(next), result = std::move(result)] { next(result); });
    });
  }

  EventLoop& loop_;
  const std::string process_;
  Event end_of_turn_, format_timer_;
  Format allowed_format_ = Format::kFirst;
  std::vector<Done> waiting_for_format_;
  bool is_format_overdue_ = false;
  std::function<void(Topology)> changed_;
  // The requests in transactions that write, since the last sweep.
  size_t unswept_writes_ = 0;
  std::mt19937_64 random_{std::random_device{}()};
  // At most one for each connection, and those of one sweep.
  std::deque<Log> logs_;
  const std::shared_ptr<ShardDatabase> database_ = std::make_shared<ShardDatabase>();
  mako_raft::Shard shard_;
};

}  // namespace

std::unique_ptr<Store> start_store(EventLoop& loop, const std::string& process,
                                   const std::vector<std::string>& files,
                                   const std::string& address) {
  return std::make_unique<ShardStore>(loop, process, files, address);
}

}  // namespace kv
