// A host written against the header-only C++ interfaces of release 3ac14c7c (0.4.0), which
// interface.sh does not list. If it stops compiling, restore the interface instead of editing it.
//
// It uses only what that release added to the interfaces in headers_ee264b32.cc. mako_stand_in/
// covers database.h, worker.h and dbtest.h.
#include <mako_raft/cluster.h>
#include <mako_raft/failover.h>

#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <type_traits>

#include "check.h"

#define SAME_TYPE(...) static_assert(std::is_same<__VA_ARGS__>::value, #__VA_ARGS__)
// The cast selects among overloads, so that later releases may add some.
#define HAS_TYPE(function, ...) \
  static_assert(sizeof(static_cast<__VA_ARGS__>(&function)) != 0, #function)

namespace {

using mako_raft::Cluster;
using mako_raft::CommittedLog;
using mako_raft::FailoverHost;
using mako_raft::ShardLeader;

// failover.h

struct HostWithoutUndo : FailoverHost {
  uint64_t timestamp(uint32_t, const char*, size_t) override { return 0; }
  void apply(const CommittedLog&) override {}
  void start_executing(uint64_t, bool) override {}
  void stop_executing() override {}
};

struct HostWithUndo : HostWithoutUndo {
  bool has_undo() const override { return true; }
  void undo(uint64_t) override {}
};

static_assert(!std::is_abstract<HostWithUndo>::value, "a host with undo needs only these methods");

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
  HostWithoutUndo host;
  CHECK(!host.has_undo());
  CHECK(throws<std::logic_error>([&] { host.undo(0); }));

  const ShardLeader leader{"p1", "localhost", 7001};
  CHECK(leader.name == "p1" && leader.host == "localhost" && leader.port == 7001);

  // There is no cluster before the setup.
  const Cluster cluster;
  CHECK(!cluster && !cluster.is_running(0));
  CHECK(throws<std::out_of_range>([&] { cluster.leader(0); }));
  return 0;
}
