// Masstree's epochs, which decide when no reader can still use a node, a row or a version.
#ifndef MAKO_RAFT_DATABASE_RCU_H
#define MAKO_RAFT_DATABASE_RCU_H

#include <atomic>
#include <cstdint>
#include <mako.hh>
#include <mutex>
#include <utility>
#include <vector>

namespace mako_raft::detail {

using MakoTree = mbta_ordered_index::mbta_type;

// An explicit instantiation may name a private member, which saves an edit of Mako.
uint64_t& epoch_of(threadinfo& thread);
template <auto kEpoch>
struct EpochAccess {
  friend uint64_t& epoch_of(threadinfo& thread) { return thread.*kEpoch; }
};
template struct EpochAccess<&threadinfo::gc_epoch_>;

// This replaces Mako's thread that advances the epochs, which has no effect on its main line.
//
// Masstree retires memory before it unlinks it, so a reader that begins one epoch later can still
// find it. The epoch therefore advances only once every reader has seen it, and a reader without a
// thread, the pin, stays two epochs behind.
class Rcu {
 public:
  // Masstree's state for one thread at a time. It is never freed.
  static threadinfo* make_thread() {
    Rcu& rcu = instance();
    const std::lock_guard<std::mutex> guard(rcu.mutex_);
    return rcu.make_locked();
  }

  // For threads that come and go.

  static threadinfo* borrow_thread() {
    Rcu& rcu = instance();
    const std::lock_guard<std::mutex> guard(rcu.mutex_);
    if (rcu.spare_.empty()) return rcu.make_locked();
    threadinfo* const thread = rcu.spare_.back();
    rcu.spare_.pop_back();
    return thread;
  }

  static void return_thread(threadinfo* thread) {
    Rcu& rcu = instance();
    const std::lock_guard<std::mutex> guard(rcu.mutex_);
    rcu.spare_.push_back(thread);
  }

  static uint64_t epoch() { return instance().epoch_.load(); }

  // No reader can still use what was unlinked in an earlier epoch than this.
  static uint64_t oldest_in_use() { return epoch() - kGrace; }

  // Until then, Masstree keeps everything that it has retired.
  static void let_masstree_free(bool frees) { instance().frees_ = frees; }

  // Does nothing while a reader is in an earlier epoch.
  static void advance() {
    Rcu& rcu = instance();
    const std::unique_lock<std::mutex> lock(rcu.mutex_, std::try_to_lock);
    if (!lock) return;
    const uint64_t current = rcu.epoch_;
    for (threadinfo* thread = rcu.newest_; thread != nullptr; thread = thread->next()) {
      const uint64_t seen = __atomic_load_n(&epoch_of(*thread), __ATOMIC_SEQ_CST);
      if (seen != 0 && seen != current && thread != rcu.pin_) return;
    }
    rcu.publish(current + 1);
    if (rcu.frees_) __atomic_store_n(&epoch_of(*rcu.pin_), oldest_in_use(), __ATOMIC_SEQ_CST);
  }

  // Call it after rcu_start, which does not order its store before the reads that follow.
  static void fence() { __sync_synchronize(); }

 private:
  static constexpr uint64_t kGrace = 2;

  Rcu() : pin_(make_locked()) {
    epoch_of(*pin_) = 1;
    publish(1 + kGrace);
  }

  // Never destroyed, because threads may use it during exit().
  static Rcu& instance() {
    static Rcu* const rcu = new Rcu;
    return *rcu;
  }

  // Masstree adds each new thread to its list without a lock.
  threadinfo* make_locked() {
#ifdef MASSTREE_CONTEXT_H
    MasstreeContext::BindCurrentThread(context_);
#endif
    return newest_ = threadinfo::make(threadinfo::TI_PROCESS, 0);
  }

  void publish(uint64_t epoch) {
    epoch_ = epoch;
#ifdef MASSTREE_CONTEXT_H
    context_->set_epoch(epoch);
#else
    globalepoch = epoch;
#endif
  }

#ifdef MASSTREE_CONTEXT_H
  // Mako binds some of its threads to other contexts, which have their own epochs.
  MasstreeContext* const context_ = MasstreeContext::Current();
#endif
  std::mutex mutex_;
  threadinfo* newest_ = nullptr;
  std::vector<threadinfo*> spare_;
  std::atomic<uint64_t> epoch_{0};
  std::atomic<bool> frees_{false};
  threadinfo* const pin_;
};

// Makes this thread a reader outside a transaction. Scopes may be nested.
class RcuScope {
 public:
  RcuScope() {
    threadinfo*& thread = MakoTree::mythreadinfo.ti;
    if (thread == nullptr) thread = Rcu::make_thread();
    is_outermost_ = epoch_of(*thread) == 0;
    if (!is_outermost_) return;
    thread->rcu_start();
    Rcu::fence();
  }
  RcuScope(const RcuScope&) = delete;
  RcuScope& operator=(const RcuScope&) = delete;

  // Frees what this thread has retired long enough ago.
  ~RcuScope() {
    if (is_outermost_) MakoTree::mythreadinfo.ti->rcu_stop();
  }

 private:
  bool is_outermost_;
};

// Lends Masstree's state to one of the application's threads, for RcuScopes that only read.
class GuestThread {
 public:
  GuestThread() : own_(std::exchange(MakoTree::mythreadinfo.ti, Rcu::borrow_thread())) {}
  GuestThread(const GuestThread&) = delete;
  GuestThread& operator=(const GuestThread&) = delete;
  ~GuestThread() { Rcu::return_thread(std::exchange(MakoTree::mythreadinfo.ti, own_)); }

 private:
  threadinfo* const own_;
};

}  // namespace mako_raft::detail

#endif  // MAKO_RAFT_DATABASE_RCU_H
