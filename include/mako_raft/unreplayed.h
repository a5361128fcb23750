// The logs of a partition that its callbacks could not replay yet. Mako keeps them in a queue that
// is passed to each callback. Only raft_main_helper.cc includes this header.
#ifndef MAKO_RAFT_UNREPLAYED_H
#define MAKO_RAFT_UNREPLAYED_H

#include <cstdlib>
#include <map>
#include <memory>
#include <mutex>
#include <new>
#include <queue>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "boundary.h"

namespace {

// Converts a callback's return value to its encoded form and to the value stored in the queue. The
// type of that value is the only difference between Mako versions that matters here.
template <class Returned>
struct ReturnValue;

template <>
struct ReturnValue<int> {
  static uint32_t encoded(int returned) { return static_cast<uint32_t>(returned); }
  static int queued(int, uint32_t timestamp) { return static_cast<int>(timestamp); }
};

// In Mako of August 2025, element 0 holds the encoded value, or the timestamp once it is queued. An
// empty vector means 0.
template <>
struct ReturnValue<std::vector<uint32_t>> {
  static uint32_t encoded(const std::vector<uint32_t>& returned) {
    return returned.empty() ? 0 : returned[0];
  }
  static std::vector<uint32_t> queued(std::vector<uint32_t> returned, uint32_t timestamp) {
    returned[0] = timestamp;  // its status is 3, so it is not empty
    return returned;
  }
};

// The logs of a partition for which a callback returned status 3. The queue is accessed only on the
// partition's thread, which runs both the leader and the follower callback. It is destroyed with
// the last of these callbacks, which the library releases at shutdown.
template <class Returned>
class Unreplayed {
 public:
  // (timestamp, slot, status, length, copy made with malloc)
  typedef std::queue<std::tuple<Returned, int, int, int, const char*>> Queue;

  Unreplayed() = default;
  Unreplayed(const Unreplayed&) = delete;
  Unreplayed& operator=(const Unreplayed&) = delete;
  ~Unreplayed() { clear(); }

  Queue& logs() { return logs_; }

  // Appends a log that was in another process's queue when that process saved its snapshot.
  void restore(const Returned& returned, int slot, int status, const std::string& log) {
    logs_.emplace(returned, slot, status, static_cast<int>(log.size()),
                  copy_of(log.c_str(), log.size()));
  }

  // Frees the queued logs, for example because the database is being replaced.
  void clear() {
    for (; !logs_.empty(); logs_.pop()) std::free(const_cast<char*>(std::get<4>(logs_.front())));
  }

  void keep_if_unreplayed(const Returned& returned, const char* log, size_t length,
                          uint32_t partition, uint64_t slot) {
    uint32_t timestamp = 0;
    uint32_t status = 0;
    const uint32_t encoded = ReturnValue<Returned>::encoded(returned);
    ok_or_logged("mako_raft_decode_value",
                 mako_raft_decode_value(encoded, log, length, &timestamp, &status));
    if (status == kSafetyFail && length > 0) {
      logs_.emplace(ReturnValue<Returned>::queued(returned, timestamp), static_cast<int>(slot),
                    static_cast<int>(status), static_cast<int>(length), copy_of(log, length));
    }
    report(partition);
  }

  void report(uint32_t partition) {
    if (logs_.size() == reported_) return;
    reported_ = logs_.size();
    mako_raft_set_unreplayed(partition, reported_);
  }

 private:
  static const uint32_t kSafetyFail = 3;

  // The code that pops the log from the queue must free this copy.
  static char* copy_of(const char* log, size_t length) {
    char* copy = static_cast<char*>(std::malloc(length + 1));
    if (copy == nullptr) throw std::bad_alloc();
    std::memcpy(copy, log, length + 1);  // including the terminating NUL
    return copy;
  }

  Queue logs_;
  size_t reported_ = 0;
};

// Returns the partition's queue, which its leader and follower callbacks share. The queue lives as
// long as either of them.
template <class Returned>
std::shared_ptr<Unreplayed<Returned>> unreplayed_of(uint32_t partition) {
  // Leaked on purpose: a thread of the library may outlive the statics of this program.
  static std::mutex& mutex = *new std::mutex;
  static auto& queues = *new std::map<uint32_t, std::weak_ptr<Unreplayed<Returned>>>;
  std::lock_guard<std::mutex> lock(mutex);
  std::weak_ptr<Unreplayed<Returned>>& known = queues[partition];
  std::shared_ptr<Unreplayed<Returned>> queue = known.lock();
  if (!queue) {
    queue = std::make_shared<Unreplayed<Returned>>();
    known = queue;
  }
  return queue;
}

}  // namespace

#endif  // MAKO_RAFT_UNREPLAYED_H
