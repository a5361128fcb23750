// The thread that tells an application of outcomes, and of changes of the replica's state.
#ifndef MAKO_RAFT_DATABASE_NOTIFIER_H
#define MAKO_RAFT_DATABASE_NOTIFIER_H

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <tuple>
#include <utility>
#include <vector>

#include "addresses.h"
#include "outcomes.h"

namespace mako_raft {

// What a service needs to route its clients. Later versions may add fields.
struct DatabaseState {
  bool is_executing = false;
  // This replica leads. If it does not execute, it is paused or is still taking over.
  bool is_leader = false;
  // The name of the process that leads this shard, if this replica knows one.
  std::optional<std::string> leader;
  // By shard.
  std::vector<ShardAddresses> addresses;
  // Why this replica has failed. Call Database::shut_down next.
  std::optional<std::string> failure;
  bool has_shut_down = false;

  bool operator==(const DatabaseState& other) const {
    const auto fields = [](const DatabaseState& it) {
      return std::tie(it.is_executing, it.is_leader, it.leader, it.addresses, it.failure,
                      it.has_shut_down);
    };
    return fields(*this) == fields(other);
  }
};

using OutcomeCallback = std::function<void(Outcome)>;
using StateCallback = std::function<void(const DatabaseState&)>;

namespace detail {

// Callbacks have their own thread, so they run with no lock held, and cannot hold up replay or an
// undo. The host's callbacks wake it. The library has none for news of other replicas, so the
// thread also reads the state at intervals.
class Notifier {
 public:
  explicit Notifier(Outcomes& outcomes) : outcomes_(outcomes) {}
  Notifier(const Notifier&) = delete;
  Notifier& operator=(const Notifier&) = delete;
  ~Notifier() { stop(); }

  void start(std::function<DatabaseState()> read_state) {
    read_state_ = std::move(read_state);
    const std::lock_guard<std::mutex> guard(mutex_);
    phase_ = Phase::kRunning;
    thread_ = std::thread([this] { run(); });
  }

  // Call it once all outcomes are final. It returns after their callbacks.
  void stop() {
    std::unique_lock<std::mutex> lock(mutex_);
    if (phase_ != Phase::kRunning) return;
    phase_ = Phase::kStopping;
    wake(lock);
    thread_.join();
  }

  static bool is_this_thread() { return is_this_thread_; }

  void add(Receipt receipt, OutcomeCallback callback) {
    std::unique_lock<std::mutex> lock(mutex_);
    if (phase_ != Phase::kRunning) {
      lock.unlock();
      return callback(outcomes_.of(receipt));
    }
    awaited_.emplace(std::pair(receipt.leadership, receipt.timestamp), std::move(callback));
    if (oldest_outcome() != Outcome::kPending) wake(lock);
  }

  // Returns false after the stop.
  bool watch(const StateCallback& callback) {
    std::unique_lock<std::mutex> lock(mutex_);
    if (phase_ != Phase::kRunning) return false;
    new_watchers_.push_back(callback);
    state_due_ = {};
    wake(lock);
    return true;
  }

  // Call it when outcomes may have become final.
  void note_outcomes() {
    std::unique_lock<std::mutex> lock(mutex_);
    if (oldest_outcome() != Outcome::kPending) wake(lock);
  }

  void note_state() {
    std::unique_lock<std::mutex> lock(mutex_);
    state_due_ = {};
    wake(lock);
  }

 private:
  using Clock = std::chrono::steady_clock;
  enum class Phase { kNew, kRunning, kStopping };

  static constexpr std::chrono::milliseconds kStateInterval{20};

  void wake(std::unique_lock<std::mutex>& lock) {
    is_woken_ = true;
    lock.unlock();
    woken_.notify_one();
  }

  void run() {
    is_this_thread_ = true;
    for (bool is_last = false; !is_last;) {
      std::unique_lock<std::mutex> lock(mutex_);
      woken_.wait_until(lock, state_due_, [this] { return is_woken_; });
      is_woken_ = false;
      is_last = phase_ == Phase::kStopping;
      const bool is_state_due = is_last || Clock::now() >= state_due_;
      if (is_state_due) state_due_ = Clock::now() + kStateInterval;
      const std::vector<StateCallback> new_watchers = std::exchange(new_watchers_, {});
      const std::vector<std::pair<OutcomeCallback, Outcome>> decided = take_decided();
      lock.unlock();
      if (is_state_due) report_state(new_watchers);
      for (const auto& [callback, outcome] : decided) callback(outcome);
    }
  }

  // Outcomes become final in the order of their receipts. It is kPending if none is awaited.
  Outcome oldest_outcome() {
    if (awaited_.empty()) return Outcome::kPending;
    const auto [leadership, timestamp] = awaited_.begin()->first;
    return outcomes_.of({leadership, timestamp});
  }

  std::vector<std::pair<OutcomeCallback, Outcome>> take_decided() {
    std::vector<std::pair<OutcomeCallback, Outcome>> decided;
    for (Outcome outcome = oldest_outcome(); outcome != Outcome::kPending;
         outcome = oldest_outcome()) {
      decided.emplace_back(std::move(awaited_.begin()->second), outcome);
      awaited_.erase(awaited_.begin());
    }
    return decided;
  }

  void report_state(const std::vector<StateCallback>& new_watchers) {
    const DatabaseState state = read_state_();
    const size_t up_to_date = state == reported_ ? watchers_.size() : 0;
    reported_ = state;
    watchers_.insert(watchers_.end(), new_watchers.begin(), new_watchers.end());
    for (size_t i = up_to_date; i < watchers_.size(); ++i) watchers_[i](state);
    // They may own the database.
    if (state.has_shut_down) watchers_.clear();
  }

  static inline thread_local bool is_this_thread_ = false;

  Outcomes& outcomes_;
  std::thread thread_;

  std::mutex mutex_;
  std::condition_variable woken_;
  bool is_woken_ = false;
  Phase phase_ = Phase::kNew;
  // By leadership and timestamp.
  std::multimap<std::pair<uint64_t, uint64_t>, OutcomeCallback> awaited_;
  std::vector<StateCallback> new_watchers_;
  Clock::time_point state_due_;

  // Only the thread uses these.
  std::function<DatabaseState()> read_state_;
  std::vector<StateCallback> watchers_;
  DatabaseState reported_;
};

}  // namespace detail
}  // namespace mako_raft

#endif  // MAKO_RAFT_DATABASE_NOTIFIER_H
