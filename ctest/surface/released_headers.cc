// A host written against the header-only C++ interfaces of release ccefb104 (0.7.0), which
// interface.sh does not list. If it stops compiling, restore the interface instead of editing it.
//
// It is built as C++11, and also as C++17, which shard.h needs. snapshots.h, unreplayed.h and
// replication_config.h have no public names, and unloading.h has only one in mako_raft::detail.
// mako_stand_in/releases.cc covers the headers for Mako.
#include <mako_raft/channel.h>
#include <mako_raft/cluster.h>
#include <mako_raft/digest.h>
#include <mako_raft/failover.h>
#include <mako_raft/snapshot_callbacks.h>
#include <mako_raft/streamed_snapshots.h>
#include <mako_raft/unloading.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <utility>

#if __cplusplus >= 201703L
#include <mako_raft/shard.h>

#include <optional>
#include <string_view>
#include <vector>
#endif

#include "check.h"

#define SAME_TYPE(...) static_assert(std::is_same<__VA_ARGS__>::value, #__VA_ARGS__)
// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(member, ...) static_assert(sizeof(static_cast<__VA_ARGS__>(&member)) != 0, #member)

namespace {

using mako_raft::CaptureFunction;
using mako_raft::Channel;
using mako_raft::ChannelError;
using mako_raft::Cluster;
using mako_raft::CommittedLog;
using mako_raft::FailoverHost;
using mako_raft::LoadFunction;
using mako_raft::SaveFunction;
using mako_raft::SaveMode;
using mako_raft::ShardLeader;
using mako_raft::SnapshotError;
using mako_raft::SnapshotReader;
using mako_raft::SnapshotWriter;
using mako_raft::WorkerGate;
using std::chrono::milliseconds;

template <class Exception, class Call>
bool throws(const Call& call) {
  try {
    call();
    return false;
  } catch (const Exception&) {
    return true;
  }
}

// failover.h

HAS_TYPE(WorkerGate::open, void (WorkerGate::*)());
HAS_TYPE(WorkerGate::close, void (WorkerGate::*)());
HAS_TYPE(WorkerGate::shut_down, void (WorkerGate::*)());
HAS_TYPE(WorkerGate::enter, bool (WorkerGate::*)());
HAS_TYPE(WorkerGate::leave, void (WorkerGate::*)());
HAS_TYPE(WorkerGate::checkpoint, bool (WorkerGate::*)(void (&)()));

SAME_TYPE(decltype(CommittedLog::data), char*);
SAME_TYPE(decltype(CommittedLog::size), size_t);
SAME_TYPE(decltype(CommittedLog::partition), uint32_t);
SAME_TYPE(decltype(CommittedLog::slot), uint64_t);
SAME_TYPE(decltype(CommittedLog::is_own), bool);
SAME_TYPE(decltype(CommittedLog::timestamp), uint64_t);
SAME_TYPE(decltype(CommittedLog::cut), uint64_t);

struct MinimalHost : FailoverHost {
  uint64_t timestamp(uint32_t, const char*, size_t) override { return 0; }
  void apply(const CommittedLog&) override {}
  void start_executing(uint64_t, bool) override {}
  void stop_executing() override {}
};

struct CompleteHost : MinimalHost {
  bool has_undo() const override { return true; }
  void undo(uint64_t) override {}
  void replica_failed(const char*) override {}
};

static_assert(!std::is_abstract<MinimalHost>::value, "a host needs only these four methods");
static_assert(std::has_virtual_destructor<FailoverHost>::value, "hosts are deleted by their base");
HAS_TYPE(mako_raft::register_failover, void (*)(std::shared_ptr<FailoverHost>));
HAS_TYPE(mako_raft::promise, bool (*)(uint32_t, uint64_t));
HAS_TYPE(mako_raft::watermark, uint64_t (*)());
HAS_TYPE(mako_raft::replay_floor, uint64_t (*)());

// digest.h

HAS_TYPE(mako_raft::register_digest, void (*)(uint32_t, uint32_t, std::function<uint64_t()>));
HAS_TYPE(mako_raft::digest_is_cancelled, bool (*)());
static_assert(noexcept(mako_raft::digest_is_cancelled()), "it does not throw");

// streamed_snapshots.h

static_assert(SaveMode::kBlocking != SaveMode::kLiveScan, "both modes exist");
static_assert(std::is_convertible<SnapshotError*, std::runtime_error*>::value, "hosts catch it");
static_assert(std::is_constructible<SnapshotError, const char*>::value, "hosts throw it");

HAS_TYPE(SnapshotWriter::write, void (SnapshotWriter::*)(const void*, size_t));
HAS_TYPE(SnapshotWriter::is_cancelled, bool (SnapshotWriter::*)() const);
HAS_TYPE(SnapshotWriter::slot, uint64_t (SnapshotWriter::*)() const);
HAS_TYPE(SnapshotReader::read, void (SnapshotReader::*)(void*, size_t));
HAS_TYPE(SnapshotReader::remaining, uint64_t (SnapshotReader::*)() const);
HAS_TYPE(SnapshotReader::slot, uint64_t (SnapshotReader::*)() const);

SAME_TYPE(SaveFunction, std::function<void(SnapshotWriter&)>);
SAME_TYPE(LoadFunction, std::function<void(SnapshotReader&)>);
SAME_TYPE(CaptureFunction, std::function<SaveFunction()>);
HAS_TYPE(mako_raft::register_streamed_snapshots,
         void (*)(uint32_t, SaveMode, SaveFunction, LoadFunction, bool));
HAS_TYPE(mako_raft::register_captured_snapshots,
         void (*)(uint32_t, CaptureFunction, LoadFunction, bool));

// snapshot_callbacks.h

using Install = janus::PreparedStateMachineSnapshotInstall;

struct MinimalInstall : Install {
  bool Commit() override { return true; }
};

static_assert(!std::is_abstract<MinimalInstall>::value, "it needs only Commit");
static_assert(std::has_virtual_destructor<Install>::value, "it is deleted by its base");
SAME_TYPE(janus::RaftCreateSnapshotFn, std::function<std::string(uint64_t)>);
SAME_TYPE(janus::RaftPrepareSnapshotFn,
          std::function<std::unique_ptr<Install>(const std::string&, uint64_t)>);

// channel.h

static_assert(std::is_base_of<std::runtime_error, ChannelError>::value, "hosts catch it as one");
HAS_TYPE(ChannelError::check, void (*)(mako_raft_status));
HAS_TYPE(ChannelError::status, mako_raft_status (ChannelError::*)() const);

static_assert(std::is_constructible<Channel, mako_raft_channel*>::value, "it takes a C handle");
static_assert(std::is_move_constructible<Channel>::value, "hosts pass it to a thread");
static_assert(std::is_move_assignable<Channel>::value, "hosts replace it in each epoch");
HAS_TYPE(Channel::operator bool, bool (Channel::*)() const);
HAS_TYPE(Channel::shard, uint32_t (Channel::*)() const);
HAS_TYPE(Channel::epoch, uint64_t (Channel::*)() const);
HAS_TYPE(Channel::tag, uint32_t (Channel::*)() const);
HAS_TYPE(Channel::send, void (Channel::*)(const void*, size_t, milliseconds) const);
HAS_TYPE(Channel::receive, std::string (Channel::*)(milliseconds) const);
HAS_TYPE(Channel::next_call, std::string (Channel::*)() const);
HAS_TYPE(Channel::close, void (Channel::*)() const);

template <class Call>
mako_raft_status status_of(const Call& call) {
  try {
    call();
    return MAKO_RAFT_OK;
  } catch (const ChannelError& error) {
    return error.status();
  }
}

// cluster.h

SAME_TYPE(decltype(ShardLeader::name), std::string);
SAME_TYPE(decltype(ShardLeader::host), std::string);
SAME_TYPE(decltype(ShardLeader::port), uint16_t);

static_assert(std::is_constructible<Cluster, mako_raft_cluster*>::value, "it takes a C handle");
static_assert(std::is_move_constructible<Cluster>::value, "hosts store it");
static_assert(std::is_move_assignable<Cluster>::value, "hosts replace it after the setup");
HAS_TYPE(Cluster::operator bool, bool (Cluster::*)() const);
HAS_TYPE(Cluster::shard, uint32_t (Cluster::*)() const);
HAS_TYPE(Cluster::shards, uint32_t (Cluster::*)() const);
HAS_TYPE(Cluster::epoch, uint64_t (Cluster::*)() const);
HAS_TYPE(Cluster::leader, ShardLeader (Cluster::*)(uint32_t) const);
HAS_TYPE(Cluster::is_running, bool (Cluster::*)(uint64_t) const);
HAS_TYPE(Cluster::clock, uint64_t (Cluster::*)() const);
HAS_TYPE(Cluster::call_failed, void (Cluster::*)(uint64_t) const);
HAS_TYPE(Cluster::finish_load, void (Cluster::*)() const);
HAS_TYPE(Cluster::set_accepts_channels, void (Cluster::*)(bool) const);
HAS_TYPE(Cluster::accepts_channels, bool (Cluster::*)(uint32_t) const);
HAS_TYPE(Cluster::accept_channel, Channel (Cluster::*)() const);
HAS_TYPE(Cluster::open_channel, Channel (Cluster::*)(uint32_t, uint64_t, uint32_t) const);
HAS_TYPE(Cluster::published, std::map<std::string, std::string> (Cluster::*)(uint32_t) const);

// shard.h

#if __cplusplus >= 201703L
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
HAS_TYPE(Shard::set_persisted, void (Shard::*)(uint32_t, uint64_t) const);
HAS_TYPE(Shard::set_snapshot_bytes, void (Shard::*)(uint64_t) const noexcept);
HAS_TYPE(Shard::fail, void (Shard::*)(const string&) const noexcept);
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
#endif

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception fails the test.
int main() {
  WorkerGate gate;
  bool has_flushed = false;
  const auto flush = [&] { has_flushed = true; };
  gate.open();
  CHECK(gate.enter() && gate.checkpoint(flush) && !has_flushed);
  gate.shut_down();
  CHECK(!gate.checkpoint(flush) && has_flushed);

  // These calls also rely on the default arguments.
  CHECK(throws<std::runtime_error>([] { mako_raft::register_failover(nullptr); }));
  CHECK(throws<std::invalid_argument>(
      [] { mako_raft::register_streamed_snapshots(0, SaveMode::kBlocking, nullptr, nullptr); }));
  CHECK(throws<std::invalid_argument>(
      [] { mako_raft::register_captured_snapshots(0, nullptr, nullptr); }));

  MinimalHost host;
  CHECK(!host.has_undo());
  CHECK(throws<std::logic_error>([&] { host.undo(0); }));

  const ShardLeader leader{"p1", "localhost", 7001};
  CHECK(leader.name == "p1" && leader.host == "localhost" && leader.port == 7001);

  // There is no cluster before the setup.
  const Cluster cluster;
  CHECK(!cluster && !cluster.is_running(0));
  CHECK(throws<std::out_of_range>([&] { cluster.leader(0); }));
  CHECK(!cluster.accepts_channels(1) && !cluster.accept_channel());
  CHECK(status_of([&] { cluster.open_channel(1, 1, 0); }) == MAKO_RAFT_INVALID);
  CHECK(cluster.published(1).empty());
  CHECK(mako_raft::replay_floor() == 0);

  const Channel channel;
  CHECK(!channel);
  CHECK(status_of([&] { channel.send("call", 4, milliseconds(0)); }) == MAKO_RAFT_INVALID);

#if __cplusplus >= 201703L
  const ShardHost plain;
  CHECK(plain.save_mode == MAKO_RAFT_SAVE_BLOCKING && plain.digest_version == 0 &&
        plain.format == 0);
  CHECK(start_without_apply() == MAKO_RAFT_INVALID);
#endif
  return 0;
}
