// A second worker, which gets in the way of the test's own.
#ifndef MAKO_RAFT_STAND_IN_OTHER_WORKER_H
#define MAKO_RAFT_STAND_IN_OTHER_WORKER_H

#include <mako_raft/worker.h>

#include <functional>
#include <future>
#include <thread>

#include "checks.h"

using Function = std::function<void(mako_raft::Txn&)>;

inline mako_raft::Receipt execute_elsewhere(mako_raft::Database& database,
                                            const Function& function) {
  const auto execute = [&] { return mako_raft::Worker(database).execute(function).value(); };
  return std::async(std::launch::async, execute).get();
}

// Its transaction is paused while this exists, so the watermark does too and nothing is purged.
class BlockedWorker {
 public:
  // It blocks after `function`, or with `in_commit` once its rows are locked.
  explicit BlockedWorker(
      mako_raft::Database& database, const Function& function = [](mako_raft::Txn&) {},
      bool in_commit = false)
      : thread_([this, &database, function, in_commit] {
          CHECK(mako_raft::Worker(database).execute([&](mako_raft::Txn& txn) {
            function(txn);
            in_commit ? step_.add_to_transaction() : void(block());
          }));
        }) {
    CHECK(eventually([this] { return is_blocked_.load(); }));
  }

  BlockedWorker(const BlockedWorker&) = delete;
  BlockedWorker& operator=(const BlockedWorker&) = delete;

  ~BlockedWorker() {
    release_.set_value();
    thread_.join();
  }

 private:
  bool block() {
    is_blocked_ = true;
    released_.wait();
    return true;
  }

  std::atomic<bool> is_blocked_{false};
  std::promise<void> release_;
  const std::future<void> released_ = release_.get_future();
  const mako_raft::detail::CommitStep step_{[this] { return block(); }};
  std::thread thread_;
};

// Collects the keys of a scan through Mako's interface.
struct KeyCollector : abstract_ordered_index::scan_callback {
  bool invoke(const char* key, size_t size, const std::string&) override {
    keys.emplace_back(key, size);
    return true;
  }

  std::vector<std::string> keys;
};

#endif
