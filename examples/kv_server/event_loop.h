// Owners for libevent's objects, and a way for other threads to run a function on the loop.
#pragma once

#include <event2/event.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <utility>
#include <vector>

namespace kv {

template <class T>
using Owned = std::unique_ptr<T, void (*)(T*)>;

template <class T>
Owned<T> own(T* object, void (*free)(T*)) {
  if (!object) throw std::runtime_error("libevent is out of memory or file descriptors");
  return {object, free};
}

class Descriptor {
 public:
  explicit Descriptor(int number) : number_(number) {
    if (number < 0) throw std::runtime_error("out of file descriptors");
  }
  Descriptor(const Descriptor&) = delete;
  Descriptor& operator=(const Descriptor&) = delete;
  ~Descriptor() { close(number_); }

  int get() const { return number_; }

 private:
  int number_;
};

// Watches a socket or a signal, or is only a timer if `source` is -1.
class Event {
 public:
  Event(event_base* base, int source, short flags, std::function<void(short)> callback)
      : callback_(std::move(callback)),
        event_(own(event_new(base, source, flags, call, this), event_free)) {}
  Event(const Event&) = delete;
  Event& operator=(const Event&) = delete;

  void start() { event_add(event_.get(), nullptr); }
  void stop() { event_del(event_.get()); }

  // Calls the callback once in this turn of the loop, after the events that are ready now.
  void activate() { event_active(event_.get(), EV_TIMEOUT, 0); }

  // A timeout that is already running is not extended.
  void start(std::chrono::milliseconds timeout) {
    const timeval limit{timeout.count() / 1000, timeout.count() % 1000 * 1000};
    if (!event_pending(event_.get(), EV_TIMEOUT, nullptr)) event_add(event_.get(), &limit);
  }

 private:
  static void call(int, short flags, void* self) noexcept {
    static_cast<Event*>(self)->callback_(flags);
  }

  std::function<void(short)> callback_;
  Owned<event> event_;
};

class EventLoop {
 public:
  EventLoop() { woken_.start(); }

  event_base* base() const { return base_.get(); }
  void run() { event_base_dispatch(base()); }
  void run_once() { event_base_loop(base(), EVLOOP_ONCE); }
  void stop() { event_base_loopbreak(base()); }

  // The only method that other threads may call.
  void post(std::function<void()> task) {
    std::unique_lock lock(mutex_);
    const bool is_first = tasks_.empty();
    tasks_.push_back(std::move(task));
    lock.unlock();
    if (is_first) eventfd_write(wakeup_.get(), 1);
  }

  void run_posted() {
    std::unique_lock lock(mutex_);
    const std::vector<std::function<void()>> tasks = std::exchange(tasks_, {});
    lock.unlock();
    for (const auto& task : tasks) task();
  }

 private:
  static Owned<event_base> new_base() {
    const Owned<event_config> config = own(event_config_new(), event_config_free);
    event_config_require_features(config.get(), EV_FEATURE_ET);
    return own(event_base_new_with_config(config.get()), event_base_free);
  }

  Owned<event_base> base_ = new_base();
  Descriptor wakeup_{eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)};
  // Each write is an edge, so no system call has to reset the counter.
  Event woken_{base(), wakeup_.get(), EV_READ | EV_PERSIST | EV_ET,
               [this](short) { run_posted(); }};
  std::mutex mutex_;
  std::vector<std::function<void()>> tasks_;
};

}  // namespace kv
