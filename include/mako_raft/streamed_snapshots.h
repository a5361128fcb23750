// Snapshots that are written and read as streams, so that they need no second copy of the database
// in memory, and that can be saved while delivery continues. This header needs only the C ABI, so
// it can be included beside Mako's own headers. See docs/snapshots.md.
#ifndef MAKO_RAFT_STREAMED_SNAPSHOTS_H
#define MAKO_RAFT_STREAMED_SNAPSHOTS_H

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>

#include "../mako_raft.h"
#include "unloading.h"

#ifndef __cpp_exceptions
#error "mako_raft/streamed_snapshots.h needs exceptions; without them, use mako_raft.h"
#endif

namespace mako_raft {

// Where a save function runs. For a host that captures a point, see register_captured_snapshots.
enum class SaveMode {
  // On the partition's apply thread, while no log of any partition is delivered.
  kBlocking,
  // On a background thread, while logs are delivered. The logs since the start of the scan are
  // delivered again after a load, so replay must be idempotent.
  kLiveScan,
};

// The save or load has been cancelled or has failed. Let this exception leave the function.
class SnapshotError : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

// Takes one partition's part of a snapshot. Valid during the save function.
class SnapshotWriter {
 public:
  SnapshotWriter(mako_raft_state_writer* writer, uint64_t slot, const std::atomic<bool>& is_closing)
      : writer_(writer), slot_(slot), is_closing_(is_closing) {}
  SnapshotWriter(const SnapshotWriter&) = delete;
  SnapshotWriter& operator=(const SnapshotWriter&) = delete;

  // Copies the bytes, and waits if the disk is slower than the host. Small writes are gathered.
  // Throws SnapshotError.
  void write(const void* bytes, size_t size) {
    if (is_closing_) throw SnapshotError("the snapshot functions were unregistered");
    if (mako_raft_state_write(writer_, bytes, size) != MAKO_RAFT_OK) {
      throw SnapshotError(mako_raft_last_error());
    }
  }

  // A failover may be waiting for a cancelled scan to return. Ask this if writes can be far apart.
  bool is_cancelled() const noexcept {
    return is_closing_ || mako_raft_state_is_cancelled(writer_);
  }

  // The last log of this partition that was delivered before the save began.
  uint64_t slot() const noexcept { return slot_; }

 private:
  mako_raft_state_writer* writer_;
  uint64_t slot_;
  const std::atomic<bool>& is_closing_;
};

// Gives one partition's part of a snapshot. Valid during the load function.
class SnapshotReader {
 public:
  SnapshotReader(mako_raft_state_reader* reader, uint64_t slot)
      : reader_(reader), slot_(slot), remaining_(mako_raft_state_size(reader)) {}
  SnapshotReader(const SnapshotReader&) = delete;
  SnapshotReader& operator=(const SnapshotReader&) = delete;

  // Reads exactly `size` bytes. Throws SnapshotError, also if fewer remain.
  void read(void* buffer, size_t size) {
    for (size_t done = 0; done < size;) {
      size_t length = 0;
      char* rest = static_cast<char*>(buffer) + done;
      if (mako_raft_state_read(reader_, rest, size - done, &length) != MAKO_RAFT_OK) {
        throw SnapshotError(mako_raft_last_error());
      }
      if (length == 0) throw SnapshotError("it read past the end of the snapshot");
      done += length;
      remaining_ -= length;
    }
  }

  // The bytes that have not been read. The load fails unless this is 0 at its end.
  uint64_t remaining() const noexcept { return remaining_; }

  // Delivery continues after this slot of the partition.
  uint64_t slot() const noexcept { return slot_; }

 private:
  mako_raft_state_reader* reader_;
  uint64_t slot_;
  uint64_t remaining_;
};

typedef std::function<void(SnapshotWriter&)> SaveFunction;
typedef std::function<void(SnapshotReader&)> LoadFunction;
// Captures the database as it is now, and returns the function that writes what was captured.
typedef std::function<SaveFunction()> CaptureFunction;

namespace detail {

// Calls a function, and keeps the message of its exception without allocating.
class Attempt {
 public:
  template <class Function>
  explicit Attempt(const Function& function) noexcept {
    try {
      function();
      has_succeeded_ = true;
    } catch (const std::exception& error) {
      std::snprintf(message_, sizeof message_, "%s", error.what());
    } catch (...) {
      std::snprintf(message_, sizeof message_, "an exception that is not a std::exception");
    }
  }

  // Null after a success.
  const char* failure() const noexcept { return has_succeeded_ ? nullptr : message_; }

 private:
  bool has_succeeded_ = false;
  char message_[512] = {};
};

struct SaveJob {
  SaveFunction save;
  mako_raft_state_writer* writer;
  uint64_t slot;

  void run(const std::atomic<bool>& is_closing) noexcept {
    SnapshotWriter output(writer, slot, is_closing);
    const Attempt attempt([&] {
      save(output);
      // The function may have returned early.
      if (output.is_cancelled()) throw SnapshotError("the save was cancelled");
    });
    // A load may follow the finish at once, so a captured point is released first.
    save = nullptr;
    mako_raft_state_finish(writer, attempt.failure());
  }
};

// One thread for all saves of a registration, because a database may have to enrol each thread.
class SaveThread {
 public:
  SaveThread() = default;
  SaveThread(const SaveThread&) = delete;
  SaveThread& operator=(const SaveThread&) = delete;

  // A save function that hangs is left alone, as a shutdown does with any other callback.
  ~SaveThread() {
    if (!thread_.joinable()) return;
    std::unique_lock<std::mutex> lock(shared_->mutex);
    shared_->is_closing = true;
    shared_->changed.notify_all();
    const auto has_ended = [this] { return shared_->has_ended; };
    if (thread_.get_id() != std::this_thread::get_id() &&
        shared_->changed.wait_for(lock, std::chrono::seconds(10), has_ended)) {
      lock.unlock();
      thread_.join();
    } else {
      thread_.detach();
    }
  }

  // The library starts no save before the last one has finished. The thread is created here so that
  // it inherits the signal mask of an apply thread.
  void start(SaveJob job) {
    if (!thread_.joinable()) thread_ = std::thread(&SaveThread::serve, shared_);
    const std::lock_guard<std::mutex> lock(shared_->mutex);
    shared_->next.reset(new SaveJob(std::move(job)));
    shared_->changed.notify_all();
  }

 private:
  struct Shared {
    std::mutex mutex;
    std::condition_variable changed;
    std::unique_ptr<SaveJob> next;
    std::atomic<bool> is_closing{false};
    bool has_ended = false;
  };

  static void serve(const std::shared_ptr<Shared>& shared) {
    std::unique_lock<std::mutex> lock(shared->mutex);
    for (;;) {
      shared->changed.wait(lock, [&] { return shared->next || shared->is_closing; });
      const std::unique_ptr<SaveJob> job = std::move(shared->next);
      if (!job) break;
      lock.unlock();
      job->run(shared->is_closing);
      lock.lock();
    }
    shared->has_ended = true;
    shared->changed.notify_all();
  }

  std::shared_ptr<Shared> shared_ = std::make_shared<Shared>();
  std::thread thread_;
};

class StreamedSnapshots {
 public:
  static void install(uint32_t partition, int32_t mode, CaptureFunction capture, LoadFunction load,
                      bool saves_as_leader) {
    if (!capture || !load) throw std::invalid_argument("a snapshot function is empty");
    if (mako_raft_set_save_mode(mode) != MAKO_RAFT_OK ||
        mako_raft_register_database(
            partition, &on_save, &on_load, saves_as_leader,
            new StreamedSnapshots(mode, std::move(capture), std::move(load)),
            &destroy) != MAKO_RAFT_OK) {
      throw std::runtime_error(std::string("cannot register the snapshot functions: ") +
                               mako_raft_last_error());
    }
  }

 private:
  StreamedSnapshots(int32_t mode, CaptureFunction capture, LoadFunction load)
      : mode_(mode), capture_(std::move(capture)), load_(std::move(load)) {}

  static void on_save(void* context, uint32_t, uint64_t slot,
                      mako_raft_state_writer* writer) noexcept {
    StreamedSnapshots& self = *static_cast<StreamedSnapshots*>(context);
    const Attempt attempt([&] {
      SaveJob job{self.capture_(), writer, slot};
      if (self.mode_ == MAKO_RAFT_SAVE_BLOCKING) {
        job.run(std::atomic<bool>(false));
      } else {
        self.thread_.start(std::move(job));
      }
    });
    if (attempt.failure()) mako_raft_state_finish(writer, attempt.failure());
  }

  static bool on_load(void* context, uint32_t partition, uint64_t slot,
                      mako_raft_state_reader* reader) noexcept {
    SnapshotReader input(reader, slot);
    const Attempt attempt([&] { static_cast<StreamedSnapshots*>(context)->load_(input); });
    if (!attempt.failure()) return true;
    const int kErrorLevel = 1;
    char line[1024];
    std::snprintf(line, sizeof line, "the load function of partition %u failed: %s", partition,
                  attempt.failure());
    mako_raft_log(kErrorLevel, line);
    return false;
  }

  static void destroy(void* context) noexcept { delete static_cast<StreamedSnapshots*>(context); }

  int32_t mode_;
  CaptureFunction capture_;
  LoadFunction load_;
  SaveThread thread_;
};

}  // namespace detail

// Registers the functions that save and load the database of `partition`. If one database serves
// all partitions, register partition 0 only. All registrations must have the same mode.
//
// With kLiveScan, every call of `save` runs on the same background thread. A scan is cancelled, and
// has returned, before the host executes or loads. `load` runs on the partition's apply thread
// while no log is delivered, and replaces the whole database. If either function throws, the save
// or load is repeated later. For `saves_as_leader`, see mako_raft_register_database.
//
// The snapshot holds only what `save` writes, and not Mako's queues of un-replayed logs.
//
// Throws std::invalid_argument for an empty function, and std::runtime_error if the registration is
// refused.
inline void register_streamed_snapshots(uint32_t partition, SaveMode mode, SaveFunction save,
                                        LoadFunction load, bool saves_as_leader = false) {
  if (!save) throw std::invalid_argument("a snapshot function is empty");
  // It is shared and not copied, because it may keep state from one save to the next.
  const auto shared = std::make_shared<SaveFunction>(std::move(save));
  const auto call = [shared](SnapshotWriter& writer) { (*shared)(writer); };
  detail::withdraw_when_unloaded();
  detail::StreamedSnapshots::install(
      partition, mode == SaveMode::kLiveScan ? MAKO_RAFT_SAVE_LIVE_SCAN : MAKO_RAFT_SAVE_BLOCKING,
      [call] { return SaveFunction(call); }, std::move(load), saves_as_leader);
}

// The same for a host that can keep a point in time, such as a RocksDB snapshot. `capture` runs
// while no log of any partition is delivered. The function that it returns runs on the background
// thread, while the host replays or executes.
inline void register_captured_snapshots(uint32_t partition, CaptureFunction capture,
                                        LoadFunction load, bool saves_as_leader = false) {
  detail::withdraw_when_unloaded();
  detail::StreamedSnapshots::install(partition, MAKO_RAFT_SAVE_CAPTURED, std::move(capture),
                                     std::move(load), saves_as_leader);
}

}  // namespace mako_raft

#endif  // MAKO_RAFT_STREAMED_SNAPSHOTS_H
