// One replica of a shard, as a C++17 class over the mako_raft_shard_* functions. mako_raft.h has
// the rules for each call and callback, and docs/shard-api.md an introduction.
#ifndef MAKO_RAFT_SHARD_H
#define MAKO_RAFT_SHARD_H

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "../mako_raft.h"
#include "shard/error.h"
#include "shard/host.h"
#include "shard/pending.h"
#include "shard/tester.h"

namespace mako_raft {

// A copy of mako_raft_state.
struct ShardState {
  uint64_t version = 0;
  uint64_t term = 0;
  bool is_leader = false;
  bool has_quorum = false;
  std::optional<std::string> leader;
  std::string role;
  std::string database;
  // Each member's name, with its published text if that is known.
  std::map<std::string, std::optional<std::string>> members;
  // The newest format that the host may write.
  uint32_t host_format = 0;
};

struct ShardComparison {
  // Every voter was compared, and all agree.
  bool is_equal = false;
  // The details, as `mako-raft check --json` prints them.
  std::string json;
};

// Any thread may call the methods. Those that return a Pending report errors through it, and the
// others throw ShardError. The destructor shuts the replica down. A callback that is still running
// after 10 s is left alone, so it should share the ownership of what it uses.
class Shard {
 public:
  using Pairs = std::vector<std::pair<std::string, std::string>>;

  // Starts the replica `process` of the shard that the files describe, and does not wait for peers.
  // Callbacks may run, and may use this object, before the constructor returns.
  Shard(const std::string& process, const std::vector<std::string>& files, AnyHost host) {
    std::vector<const char*> paths;
    paths.reserve(files.size());
    for (const std::string& file : files) paths.push_back(file.c_str());
    detail::throw_unless_ok(mako_raft_shard_launch(process.c_str(), paths.data(), paths.size(),
                                                   host.release(), &handle_));
  }

  // The same without files. `members` are names with their HOST:PORT.
  Shard(const std::string& process, uint32_t partitions, const Pairs& members,
        const Pairs& settings, AnyHost host) {
    const std::vector<mako_raft_pair> member_pairs = borrow(members);
    const std::vector<mako_raft_pair> setting_pairs = borrow(settings);
    detail::throw_unless_ok(mako_raft_shard_launch_with(
        process.c_str(), partitions, member_pairs.data(), member_pairs.size(), setting_pairs.data(),
        setting_pairs.size(), host.release(), &handle_));
  }

  Shard(const Shard&) = delete;
  Shard& operator=(const Shard&) = delete;
  ~Shard() { mako_raft_shard_free(handle_); }

  // Creates a new, empty shard once all voters are running, and waits until it has a leader. A
  // shard with data directories needs this or `mako-raft init` once. Do not call it at every start.
  void init(std::chrono::milliseconds timeout) const {
    detail::throw_unless_ok(mako_raft_shard_init(handle_, timeout.count()));
  }

  // Waits for at most raft.submit_wait_ms if the queue is full.
  Pending submit(uint32_t partition, std::string_view log) const {
    return begin(mako_raft_shard_submit, partition, log.data(), log.size());
  }

  // Is refused with MAKO_RAFT_QUEUE_FULL instead of waiting.
  Pending try_submit(uint32_t partition, std::string_view log) const {
    return begin(mako_raft_shard_try_submit, partition, log.data(), log.size());
  }

  // Completes when a log of this length, which has met a full queue, should be submitted again.
  Pending watch_queue(uint32_t partition, size_t length) const {
    return begin(mako_raft_shard_watch_queue, partition, length);
  }

  // After it has succeeded, a read of the local database is linearizable.
  Pending read_barrier(std::chrono::milliseconds timeout) const {
    return begin(mako_raft_shard_begin_read_barrier, timeout.count());
  }

  // Completes once the version of the state is not `seen`, or the replica has ended.
  Pending watch_state(uint64_t seen) const { return begin(mako_raft_shard_watch_state, seen); }

  // Never blocks. Throws once the replica has ended.
  ShardState state() const {
    mako_raft_state* raw = nullptr;
    detail::throw_unless_ok(mako_raft_shard_state(handle_, 0, 0, &raw));
    const std::unique_ptr<mako_raft_state, void (*)(mako_raft_state*)> owner(raw,
                                                                             mako_raft_state_free);
    ShardState copy{raw->version,      raw->term, raw->is_leader, raw->has_quorum,
                    text(raw->leader), raw->role, raw->database,  {}};
    copy.host_format = raw->host_format;
    for (size_t i = 0; i < raw->member_count; ++i) {
      copy.members[raw->members[i]] = text(raw->published[i]);
    }
    return copy;
  }

  // Tells the other members a short text, such as the address for this replica's clients.
  void publish(const std::string& value) const {
    detail::throw_unless_ok(mako_raft_shard_publish(handle_, value.c_str()));
  }

  // For a host with its own files: they durably hold all logs of the partition through `slot`.
  void set_persisted(uint32_t partition, uint64_t slot) const {
    detail::throw_unless_ok(mako_raft_shard_set_persisted(handle_, partition, slot));
  }

  // For the same host: a snapshot would now have about this size.
  void set_snapshot_bytes(uint64_t bytes) const noexcept {
    mako_raft_shard_set_snapshot_bytes(handle_, bytes);
  }

  // Stops the replica, as an exception from `apply` does.
  void fail(const std::string& reason) const noexcept {
    mako_raft_shard_fail(handle_, reason.c_str());
  }

  // The file for a process that has been added or moved, as YAML.
  std::string members() const { return take_text(mako_raft_shard_members); }

  // The full status, as JSON.
  std::string status() const { return take_text(mako_raft_shard_status); }

  // The following wait until they are done, on any member. `address` is HOST:PORT.

  void add_member(const std::string& process, const std::string& address,
                  std::chrono::milliseconds timeout) const {
    detail::throw_unless_ok(
        mako_raft_shard_add_member(handle_, process.c_str(), address.c_str(), timeout.count()));
  }

  void update_member(const std::string& process, const std::string& address,
                     std::chrono::milliseconds timeout) const {
    detail::throw_unless_ok(
        mako_raft_shard_update_member(handle_, process.c_str(), address.c_str(), timeout.count()));
  }

  void remove_member(const std::string& process, std::chrono::milliseconds timeout) const {
    detail::throw_unless_ok(
        mako_raft_shard_remove_member(handle_, process.c_str(), timeout.count()));
  }

  void transfer_leadership(const std::string& process, std::chrono::milliseconds timeout) const {
    detail::throw_unless_ok(
        mako_raft_shard_transfer_leadership(handle_, process.c_str(), timeout.count()));
  }

  // Returns the index of its last entry.
  uint64_t snapshot(std::chrono::milliseconds timeout) const {
    uint64_t index = 0;
    detail::throw_unless_ok(mako_raft_shard_snapshot(handle_, timeout.count(), &index));
    return index;
  }

  // Returns the index of its last entry. After MAKO_RAFT_UNAVAILABLE the file exists, but may be
  // stale.
  uint64_t backup(const std::string& path, std::chrono::milliseconds timeout) const {
    uint64_t index = 0;
    detail::throw_unless_ok(mako_raft_shard_backup(handle_, path.c_str(), timeout.count(), &index));
    return index;
  }

  // Compares the digests of all replicas. A difference is a result, and not an exception.
  [[nodiscard]] ShardComparison check(std::chrono::milliseconds timeout) const {
    ShardComparison result;
    result.json = take_text([&](const mako_raft_shard* shard, char** json) {
      return mako_raft_shard_check(shard, timeout.count(), &result.is_equal, json);
    });
    return result;
  }

  // Unlike the destructor, it reports if the replica had stopped itself.
  void shutdown() const { detail::throw_unless_ok(mako_raft_shard_shutdown(handle_)); }

  // For the other C functions, such as mako_raft_shard_force_new_cluster.
  const mako_raft_shard* handle() const noexcept { return handle_; }

 private:
  static std::optional<std::string> text(const char* value) {
    return value ? std::optional<std::string>(value) : std::nullopt;
  }

  static std::vector<mako_raft_pair> borrow(const Pairs& pairs) {
    std::vector<mako_raft_pair> borrowed;
    for (const auto& [name, value] : pairs) borrowed.push_back({name.c_str(), value.c_str()});
    return borrowed;
  }

  std::string take_text(
      const std::function<mako_raft_status(const mako_raft_shard*, char**)>& function) const {
    char* raw = nullptr;
    detail::throw_unless_ok(function(handle_, &raw));
    return std::unique_ptr<char, void (*)(char*)>(raw, mako_raft_text_free).get();
  }

  template <class Function, class... Arguments>
  Pending begin(Function function, Arguments... arguments) const {
    mako_raft_receipt* receipt = nullptr;
    const mako_raft_status status = function(handle_, arguments..., &receipt);
    return Pending(status, receipt);
  }

  mako_raft_shard* handle_ = nullptr;
};

}  // namespace mako_raft

#endif  // MAKO_RAFT_SHARD_H
