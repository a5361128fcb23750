// Submits logs from one thread per partition, as Mako does, and measures their commit latency.
#ifndef WAN_LOAD_H
#define WAN_LOAD_H

#include <sys/prctl.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <ostream>
#include <thread>
#include <vector>

#include "log_series.h"

using Clock = std::chrono::steady_clock;

inline int64_t to_us(Clock::duration time) { return time / std::chrono::microseconds(1); }

// Starts a detached thread. The benchmark reports CPU time by the names of threads.
template <class Body>
void spawn(const char* name, const Body& body) {
  std::thread([name, body] {
    prctl(PR_SET_NAME, name);
    body();
  }).detach();
}

// Its threads run until the process exits, so it must not be destroyed.
class Load {
 public:
  // Returns whether the log was accepted.
  using Submit = std::function<bool(const char* log, size_t length, uint32_t partition)>;

  Load(Shape shape, uint32_t partitions, Submit submit_log)
      : shape_(shape), submit_(std::move(submit_log)), partitions_(partitions) {}

  // Continues a partition after the logs of earlier leaders. Call it before the first start.
  void skip(uint32_t id, uint64_t logs) {
    const std::lock_guard<std::mutex> lock(mutex_);
    partitions_[id].first_number = logs;
    submitted_ += logs;
    committed_ += logs;
  }

  // Starts a new schedule, which forgets how late the previous one was. A rate of 0 submits as fast
  // as the limit on outstanding logs allows.
  void start(double mb_per_s, double outstanding_mb) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const std::chrono::duration<double> interval(mb_per_s > 0 ? kLogBytes / (mb_per_s * 1e6) : 0);
    interval_ = std::chrono::duration_cast<Clock::duration>(interval);
    outstanding_limit_ = static_cast<uint64_t>(outstanding_mb * 1e6 / kLogBytes);
    const Clock::time_point now = Clock::now();
    for (uint32_t id = 0; id < partitions_.size(); ++id) {
      partitions_[id].next_due = now + id * interval_;
      if (!has_threads_) spawn("submit", [this, id] { submit_forever(id); });
    }
    has_threads_ = true;
    may_submit_.notify_all();
  }

  void stop() {
    const std::lock_guard<std::mutex> lock(mutex_);
    outstanding_limit_ = 0;
  }

  // Call from the leader callback.
  void committed(uint32_t id) {
    std::unique_lock<std::mutex> lock(mutex_);
    std::deque<Clock::time_point>& outstanding = partitions_[id].outstanding;
    if (outstanding.empty()) return;  // A repeated log, which the checker reports.
    const Clock::time_point now = Clock::now();
    commits_.push_back({now, now - outstanding.front()});
    least_latency_ = std::min(least_latency_, commits_.back().latency);
    outstanding.pop_front();
    ++committed_;
    lock.unlock();
    may_submit_.notify_one();
  }

  void print(std::ostream& out) const {
    const std::lock_guard<std::mutex> lock(mutex_);
    out << " submitted=" << submitted_ << " refused=" << refused_
        << " least_us=" << to_us(least_latency_);
  }

  // Prints TIME_US:LATENCY_US for each commit since the previous call.
  void print_new_commits(std::ostream& out) {
    std::vector<Commit> commits;
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      commits.swap(commits_);
    }
    out << " commits=";
    for (const Commit& commit : commits) {
      out << to_us(commit.at.time_since_epoch()) << ':' << to_us(commit.latency) << ',';
    }
  }

 private:
  struct Commit {
    Clock::time_point at;
    Clock::duration latency;
  };

  struct Partition {
    uint64_t first_number = 0;
    Clock::time_point next_due;
    std::deque<Clock::time_point> outstanding;  // When each uncommitted log was due.
  };

  bool submit(const std::string& log, uint32_t id) const {
    const size_t length = piece_bytes(shape_);
    for (size_t at = 0; at < kLogBytes; at += length) {
      if (!submit_(&log[at], length, id)) return false;
    }
    return true;
  }

  void submit_forever(uint32_t id) {
    LogSeries series(shape_, id);
    for (uint64_t number = partitions_[id].first_number;; ++number) {
      wait_for_turn(&partitions_[id]);
      if (!submit(series.log(number), id)) break;
    }
    // A later log would follow a gap, so this partition ends here.
    const std::lock_guard<std::mutex> lock(mutex_);
    ++refused_;
  }

  // With a rate, latency counts from when the log was due, so a blocked submitter hides nothing.
  void wait_for_turn(Partition* partition) {
    std::unique_lock<std::mutex> lock(mutex_);
    for (;;) {
      const Clock::time_point due = partition->next_due;
      if (Clock::now() < due) {
        lock.unlock();
        std::this_thread::sleep_until(due);
        lock.lock();
      } else if (submitted_ - committed_ >= outstanding_limit_) {
        may_submit_.wait(lock);
      } else {
        break;
      }
    }
    partition->outstanding.push_back(interval_.count() > 0 ? partition->next_due : Clock::now());
    partition->next_due += interval_ * static_cast<int64_t>(partitions_.size());
    ++submitted_;
  }

  const Shape shape_;
  const Submit submit_;
  mutable std::mutex mutex_;
  std::condition_variable may_submit_;
  std::vector<Partition> partitions_;
  std::vector<Commit> commits_;
  Clock::duration least_latency_ = Clock::duration::max();
  Clock::duration interval_{};  // Between two logs of the whole shard.
  uint64_t outstanding_limit_ = 0, submitted_ = 0, committed_ = 0, refused_ = 0;
  bool has_threads_ = false;
};

#endif  // WAN_LOAD_H
