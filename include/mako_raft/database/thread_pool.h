// The threads that save, load and hash the tables together.
#ifndef MAKO_RAFT_DATABASE_THREAD_POOL_H
#define MAKO_RAFT_DATABASE_THREAD_POOL_H

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <exception>
#include <functional>
#include <map>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

namespace mako_raft::detail {

// Its threads start at the first use and then stay, because Mako cannot forget a thread.
class ThreadPool {
 public:
  // `size` includes the caller of `run`.
  explicit ThreadPool(uint32_t size) : size_(size) {}
  ThreadPool(const ThreadPool&) = delete;
  ThreadPool& operator=(const ThreadPool&) = delete;

  ~ThreadPool() {
    {
      const std::lock_guard<std::mutex> guard(mutex_);
      is_closing_ = true;
    }
    changed_.notify_all();
    for (std::thread& thread : threads_) thread.join();
  }

  // Calls `work` on all threads at once. When all have returned, it throws the first exception.
  void run(const std::function<void()>& work) {
    const std::lock_guard<std::mutex> only_caller(run_mutex_);
    while (threads_.size() + 1 < size_) threads_.emplace_back(&ThreadPool::serve, this, runs_);
    std::unique_lock<std::mutex> lock(mutex_);
    work_ = &work;
    ++runs_;
    running_ = size_;
    turn_ = 0;
    has_failed_ = false;
    changed_.notify_all();
    take_part(lock);
    changed_.wait(lock, [this] { return running_ == 0; });
    steps_.clear();
    if (error_) std::rethrow_exception(std::exchange(error_, nullptr));
  }

  uint32_t size() const { return size_; }

  // Another thread has thrown, so `work` should return.
  bool has_failed() const { return has_failed_; }

  // Has `step` called after the steps with all lower numbers, which count from 0 in each run. If it
  // is early, the thread that gets to it calls it, and this one waits only if it is far ahead.
  // After a failure, steps are dropped.
  void in_order(uint64_t number, std::function<void()> step) {
    std::unique_lock<std::mutex> lock(mutex_);
    changed_.wait(lock, [&] { return number < turn_ + kStepsAhead * size_ || has_failed_; });
    steps_.emplace(number, std::move(step));
    if (number != turn_) return;
    for (auto next = steps_.extract(turn_); next && !has_failed_; next = steps_.extract(++turn_)) {
      lock.unlock();
      next.mapped()();
      lock.lock();
      changed_.notify_all();
    }
  }

 private:
  static constexpr uint64_t kStepsAhead = 4;

  void serve(uint64_t runs) {
    std::unique_lock<std::mutex> lock(mutex_);
    for (;; ++runs) {
      changed_.wait(lock, [&] { return runs_ > runs || is_closing_; });
      if (is_closing_) return;
      take_part(lock);
    }
  }

  void take_part(std::unique_lock<std::mutex>& lock) {
    lock.unlock();
    std::exception_ptr error;
    try {
      (*work_)();
    } catch (...) {
      error = std::current_exception();
    }
    lock.lock();
    if (error && !has_failed_.exchange(true)) error_ = error;
    --running_;
    changed_.notify_all();
  }

  const uint32_t size_;
  std::mutex run_mutex_;
  std::vector<std::thread> threads_;

  std::mutex mutex_;
  std::condition_variable changed_;
  const std::function<void()>* work_ = nullptr;
  uint64_t runs_ = 0;
  uint32_t running_ = 0;
  uint64_t turn_ = 0;
  std::map<uint64_t, std::function<void()>> steps_;
  std::atomic<bool> has_failed_{false};
  std::exception_ptr error_;
  bool is_closing_ = false;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_THREAD_POOL_H
