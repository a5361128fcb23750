// A host written against the header-only C++ interfaces of release ee264b32 (0.3.0), which
// interface.sh does not list. If it stops compiling, restore the interface instead of editing it.
//
// snapshots.h, unreplayed.h and replication_config.h have no public names, and unloading.h has only
// one in mako_raft::detail. Hosts reach them through the functions that are checked here and in
// interface_ee264b32.txt. mako_stand_in/ covers dbtest.h.
#include <mako_raft/digest.h>
#include <mako_raft/failover.h>
#include <mako_raft/snapshot_callbacks.h>
#include <mako_raft/streamed_snapshots.h>
#include <mako_raft/unloading.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <utility>

#include "check.h"

#define SAME_TYPE(...) static_assert(std::is_same<__VA_ARGS__>::value, #__VA_ARGS__)
// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(function, ...) \
  static_assert(sizeof(static_cast<__VA_ARGS__>(&function)) != 0, #function)

namespace {

using mako_raft::CaptureFunction;
using mako_raft::CommittedLog;
using mako_raft::FailoverHost;
using mako_raft::LoadFunction;
using mako_raft::SaveFunction;
using mako_raft::SaveMode;
using mako_raft::SnapshotError;
using mako_raft::SnapshotReader;
using mako_raft::SnapshotWriter;
using mako_raft::WorkerGate;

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
  void replica_failed(const char*) override {}
};

static_assert(!std::is_abstract<MinimalHost>::value, "a host needs only these four methods");
static_assert(std::has_virtual_destructor<FailoverHost>::value, "hosts are deleted by their base");
HAS_TYPE(mako_raft::register_failover, void (*)(std::shared_ptr<FailoverHost>));
HAS_TYPE(mako_raft::promise, bool (*)(uint32_t, uint64_t));
HAS_TYPE(mako_raft::watermark, uint64_t (*)());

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

template <class Exception, class Call>
bool throws(const Call& call) {
  try {
    call();
    return false;
  } catch (const Exception&) {
    return true;
  }
}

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
  return 0;
}
