// A host written against the header-only C++ interfaces of release 32ddbe0b (0.6.0), which
// interface.sh does not list. If it stops compiling, restore the interface instead of editing it.
//
// It uses only what that release added to the interfaces in headers_9b1a0a26.cc, and needs C++17.
// mako_stand_in/releases.cc covers database.h, txn.h and worker.h.
#include <mako_raft/cluster.h>
#include <mako_raft/shard.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "check.h"

// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(member, ...) static_assert(sizeof(static_cast<__VA_ARGS__>(&member)) != 0, #member)

namespace {

using mako_raft::Cluster;
using mako_raft::Pending;
using mako_raft::Shard;
using mako_raft::ShardError;
using mako_raft::ShardHost;
using mako_raft::ShardInput;
using mako_raft::ShardOutput;
using mako_raft::ShardResult;
using mako_raft::ShardState;
using std::function;
using std::optional;
using std::string;
using std::chrono::milliseconds;

// cluster.h

HAS_TYPE(Cluster::published, std::map<string, string> (Cluster::*)(uint32_t) const);

// shard.h

static_assert(std::is_base_of_v<std::runtime_error, ShardError>);
static_assert(std::is_constructible_v<ShardError, mako_raft_status, const char*>);
HAS_TYPE(ShardError::status, mako_raft_status (ShardError::*)() const noexcept);

static_assert(std::is_constructible_v<ShardOutput, mako_raft_output*>);
static_assert(std::is_constructible_v<ShardInput, mako_raft_input*>);
HAS_TYPE(ShardOutput::write, void (ShardOutput::*)(std::string_view));
HAS_TYPE(ShardInput::read, string (ShardInput::*)(size_t));

HAS_TYPE(ShardHost::apply, function<string(const mako_raft_committed_log&)> ShardHost::*);
HAS_TYPE(ShardHost::save, function<void(uint32_t, ShardOutput&)> ShardHost::*);
HAS_TYPE(ShardHost::load, function<void(uint32_t, ShardInput&)> ShardHost::*);
HAS_TYPE(ShardHost::capture, function<void(uint32_t)> ShardHost::*);
HAS_TYPE(ShardHost::digest, function<uint64_t(uint32_t)> ShardHost::*);
HAS_TYPE(ShardHost::leadership_changed, function<void(bool)> ShardHost::*);
HAS_TYPE(ShardHost::replica_failed, function<void(const char*)> ShardHost::*);
HAS_TYPE(ShardHost::persisted, function<uint64_t(uint32_t)> ShardHost::*);
HAS_TYPE(ShardHost::save_mode, int32_t ShardHost::*);
HAS_TYPE(ShardHost::digest_version, uint32_t ShardHost::*);
HAS_TYPE(ShardHost::format, uint32_t ShardHost::*);

HAS_TYPE(ShardResult::status, mako_raft_status ShardResult::*);
HAS_TYPE(ShardResult::error, string ShardResult::*);
HAS_TYPE(ShardResult::slot, uint64_t ShardResult::*);
HAS_TYPE(ShardResult::response, string ShardResult::*);
HAS_TYPE(ShardResult::is_ok, bool (ShardResult::*)() const noexcept);

static_assert(std::is_move_constructible_v<Pending> && std::is_move_assignable_v<Pending>);
static_assert(std::is_same_v<decltype(std::declval<Pending>().wait()), ShardResult>);
HAS_TYPE(Pending::refusal, mako_raft_status (Pending::*)() const noexcept);
HAS_TYPE(Pending::wait, ShardResult (Pending::*)(milliseconds) const);
HAS_TYPE(Pending::then, void (Pending::*)(function<void(ShardResult)>) &&);

HAS_TYPE(ShardState::version, uint64_t ShardState::*);
HAS_TYPE(ShardState::term, uint64_t ShardState::*);
HAS_TYPE(ShardState::is_leader, bool ShardState::*);
HAS_TYPE(ShardState::has_quorum, bool ShardState::*);
HAS_TYPE(ShardState::leader, optional<string> ShardState::*);
HAS_TYPE(ShardState::role, string ShardState::*);
HAS_TYPE(ShardState::database, string ShardState::*);
HAS_TYPE(ShardState::members, std::map<string, optional<string>> ShardState::*);
HAS_TYPE(ShardState::host_format, uint32_t ShardState::*);

static_assert(std::is_same_v<Shard::Pairs, std::vector<std::pair<string, string>>>);
static_assert(std::is_convertible_v<ShardHost, mako_raft::AnyHost>);
static_assert(std::is_constructible_v<Shard, string, std::vector<string>, mako_raft_extended_host>);
HAS_TYPE(Shard::submit, Pending (Shard::*)(uint32_t, std::string_view) const);
HAS_TYPE(Shard::try_submit, Pending (Shard::*)(uint32_t, std::string_view) const);
HAS_TYPE(Shard::watch_queue, Pending (Shard::*)(uint32_t, size_t) const);
HAS_TYPE(Shard::read_barrier, Pending (Shard::*)(milliseconds) const);
HAS_TYPE(Shard::watch_state, Pending (Shard::*)(uint64_t) const);
HAS_TYPE(Shard::state, ShardState (Shard::*)() const);
HAS_TYPE(Shard::publish, void (Shard::*)(const string&) const);
HAS_TYPE(Shard::shutdown, void (Shard::*)() const);
HAS_TYPE(Shard::handle, const mako_raft_shard* (Shard::*)() const noexcept);

mako_raft_status start_without_apply() {
  try {
    const Shard shard("a", 1, {{"a", "127.0.0.1:7001"}}, {{"control_socket", "off"}}, ShardHost());
    return MAKO_RAFT_OK;
  } catch (const ShardError& error) {
    return error.status();
  }
}

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  // There is no cluster before the setup.
  CHECK(Cluster().published(1).empty());

  const ShardHost host;
  CHECK(host.save_mode == MAKO_RAFT_SAVE_BLOCKING && host.digest_version == 0 && host.format == 0);
  CHECK(start_without_apply() == MAKO_RAFT_INVALID);
  return 0;
}
