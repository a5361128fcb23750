// Implements Mako's snapshot callbacks on top of the library's. A snapshot holds the whole database
// as one string, and the logs that the saving process had not yet replayed. Only
// raft_main_helper.cc includes this header.
#ifndef MAKO_RAFT_SNAPSHOTS_H
#define MAKO_RAFT_SNAPSHOTS_H

#include <cstdint>
#include <cstdio>
#include <cstring>
#include <exception>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "boundary.h"
#include "snapshot_callbacks.h"
#include "unreplayed.h"

namespace {

// Numbers are in native byte order, because all processes of a shard have the same architecture.
template <class Number>
void append_number(std::string* out, Number number) {
  out->append(reinterpret_cast<const char*>(&number), sizeof number);
}

// Reads a saved state sequentially.
class StateSource {
 public:
  explicit StateSource(mako_raft_state_reader* reader)
      : reader_(reader), left_(mako_raft_state_size(reader)) {}

  // Reads the next `length` bytes. Returns false if there are fewer, or if the load has ended.
  bool take(std::string* out, uint64_t length) {
    if (length > left_) return false;
    left_ -= length;
    // One allocation: a string that grows needs twice its size while it is copied.
    out->resize(static_cast<size_t>(length));
    for (size_t done = 0; done < out->size();) {
      size_t got = 0;
      const mako_raft_status status =
          mako_raft_state_read(reader_, &(*out)[done], out->size() - done, &got);
      if (status != MAKO_RAFT_OK || got == 0) return false;
      done += got;
    }
    return true;
  }

  template <class Number>
  bool take_number(Number* number) {
    std::string bytes;
    if (!take(&bytes, sizeof *number)) return false;
    std::memcpy(number, bytes.data(), sizeof *number);
    return true;
  }

  // Whether the whole state has been read and verified.
  bool is_at_end() {
    char more = 0;
    size_t got = 0;
    return mako_raft_state_read(reader_, &more, 1, &got) == MAKO_RAFT_OK && got == 0;
  }

 private:
  mako_raft_state_reader* reader_;
  uint64_t left_;
};

// The snapshot callbacks of one partition, which may also cover other partitions. The format is:
//   count u32 | count x (partition u32, logs u32, logs x (timestamp, slot, status, length i32,
//   bytes)) length u64 | the string that the host's callback returned
class Snapshots {
 public:
  Snapshots(janus::RaftCreateSnapshotFn create, janus::RaftPrepareSnapshotFn prepare,
            uint32_t partition)
      : create_(std::move(create)), prepare_(std::move(prepare)), partition_(partition) {
    std::lock_guard<std::mutex> lock(registered().mutex);
    registered().partitions.insert(partition);
  }
  Snapshots(const Snapshots&) = delete;
  Snapshots& operator=(const Snapshots&) = delete;
  ~Snapshots() {
    std::lock_guard<std::mutex> lock(registered().mutex);
    registered().partitions.erase(registered().partitions.find(partition_));
  }

  static void save(void* context, uint32_t, uint64_t slot,
                   mako_raft_state_writer* writer) noexcept {
    try {
      static_cast<const Snapshots*>(context)->save_into(writer, slot);
    } catch (const std::exception& error) {
      mako_raft_state_finish(writer, error.what());
    } catch (...) {
      mako_raft_state_finish(
          writer, "the host's snapshot callback threw an exception that is not a std::exception");
    }
  }

  static bool load(void* context, uint32_t partition, uint64_t slot,
                   mako_raft_state_reader* reader) noexcept {
    try {
      return static_cast<Snapshots*>(context)->load_from(reader, slot);
    } catch (const std::exception& error) {
      return refused(partition, error.what());
    } catch (...) {
      return refused(partition, "not a std::exception");
    }
  }

 private:
  typedef Unreplayed<int> Logs;
  // What the log callbacks of August 2025 return. A snapshot has no format for their queues.
  typedef std::vector<uint32_t> AugustValue;

  struct Registered {
    std::mutex mutex;
    // A partition that is registered again appears twice until its old callbacks are destroyed.
    std::multiset<uint32_t> partitions;
  };

  // Leaked on purpose, as in unreplayed_of.
  static Registered& registered() {
    static Registered& all = *new Registered;
    return all;
  }

  // The partitions in this snapshot. Mako registers only the first partition of each database.
  std::vector<uint32_t> covered() const {
    std::lock_guard<std::mutex> lock(registered().mutex);
    const std::multiset<uint32_t>& known = registered().partitions;
    const uint32_t first = *known.begin() == partition_ ? 0 : partition_;
    const auto next = known.upper_bound(partition_);
    const uint32_t end = next == known.end() ? mako_raft_partitions() : *next;
    std::vector<uint32_t> partitions;
    for (uint32_t partition = first; partition < end; ++partition) partitions.push_back(partition);
    return partitions;
  }

  // Delivery is paused in all partitions during a save, so their queues can be read here.
  void save_into(mako_raft_state_writer* writer, uint64_t slot) const {
    std::unique_ptr<std::string> image(new std::string(create_(slot)));
    if (image->empty()) {
      mako_raft_state_finish(writer, "the host's snapshot callback returned an empty string");
      return;
    }
    std::unique_ptr<std::string> head(new std::string);
    const std::vector<uint32_t> partitions = covered();
    append_number(head.get(), static_cast<uint32_t>(partitions.size()));
    for (const uint32_t partition : partitions) {
      if (!unreplayed_of<AugustValue>(partition)->logs().empty()) {
        mako_raft_state_finish(writer, "an un-replayed queue of the August 2025 form is not empty");
        return;
      }
      Logs::Queue logs = unreplayed_of<int>(partition)->logs();
      append_number(head.get(), partition);
      append_number(head.get(), static_cast<uint32_t>(logs.size()));
      for (; !logs.empty(); logs.pop()) {
        const auto& log = logs.front();
        append_number(head.get(), std::get<0>(log));
        append_number(head.get(), std::get<1>(log));
        append_number(head.get(), std::get<2>(log));
        append_number(head.get(), std::get<3>(log));
        head->append(std::get<4>(log), static_cast<size_t>(std::get<3>(log)));
      }
    }
    append_number(head.get(), static_cast<uint64_t>(image->size()));
    // If the save has ended meanwhile, these calls only free the strings.
    for (std::unique_ptr<std::string>* part : {&head, &image}) {
      std::string* bytes = part->release();
      mako_raft_state_give(writer, bytes->data(), bytes->size(), bytes, &free_string);
    }
    mako_raft_state_finish(writer, nullptr);
  }

  static void free_string(void* string) noexcept { delete static_cast<std::string*>(string); }

  bool load_from(mako_raft_state_reader* reader, uint64_t slot) {
    StateSource source(reader);
    uint32_t partitions = 0;
    if (!source.take_number(&partitions)) return false;
    queues_.clear();
    // The queued logs belong to the database that is being replaced.
    for (const uint32_t partition : covered()) {
      clear_queue<int>(partition);
      clear_queue<AugustValue>(partition);
    }
    for (uint32_t i = 0; i < partitions; ++i) {
      if (!load_queue(&source)) return false;
    }
    uint64_t length = 0;
    std::string image;
    if (!source.take_number(&length) || !source.take(&image, length) || !source.is_at_end())
      return false;
    // The prepared object may point into the image, so the image outlives it.
    const std::unique_ptr<janus::PreparedStateMachineSnapshotInstall> prepared =
        prepare_(image, slot);
    if (!prepared) return refused(partition_, "null");
    return prepared->Commit() || refused(partition_, "Commit returned false");
  }

  // Logs a failed load and returns false. The library retries the load later.
  static bool refused(uint32_t partition, const char* why) noexcept {
    char line[1024];
    std::snprintf(line, sizeof line, "partition %u: the host failed to load the snapshot: %s",
                  partition, why);
    mako_raft_log(kError, line);
    return false;
  }

  template <class Returned>
  static void clear_queue(uint32_t partition) {
    const std::shared_ptr<Unreplayed<Returned>> queue = unreplayed_of<Returned>(partition);
    queue->clear();
    queue->report(partition);
  }

  bool load_queue(StateSource* source) {
    uint32_t partition = 0;
    uint32_t count = 0;
    if (!source->take_number(&partition) || !source->take_number(&count)) return false;
    // No log is delivered during a load, so no other thread uses the queue. It lives as long as
    // these callbacks or the partition's log callbacks.
    queues_.push_back(unreplayed_of<int>(partition));
    for (uint32_t i = 0; i < count; ++i) {
      int fields[4] = {0, 0, 0, 0};
      std::string log;
      for (int& field : fields) {
        if (!source->take_number(&field)) return false;
      }
      if (fields[3] < 0 || !source->take(&log, static_cast<uint64_t>(fields[3]))) return false;
      queues_.back()->restore(fields[0], fields[1], fields[2], log);
    }
    queues_.back()->report(partition);
    return true;
  }

  janus::RaftCreateSnapshotFn create_;
  janus::RaftPrepareSnapshotFn prepare_;
  uint32_t partition_;
  std::vector<std::shared_ptr<Logs>> queues_;
};

}  // namespace

#endif  // MAKO_RAFT_SNAPSHOTS_H
