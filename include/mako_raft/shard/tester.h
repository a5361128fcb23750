// The tester for hosts. Include mako_raft/shard.h.
#ifndef MAKO_RAFT_SHARD_TESTER_H
#define MAKO_RAFT_SHARD_TESTER_H

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "../../mako_raft.h"
#include "error.h"
#include "host.h"

namespace mako_raft {

struct TestLog {
  uint32_t partition;
  std::string bytes;
};

// Makes a host that keeps its files, if it has any, in `directory`. That is empty, except for a
// restart. The callbacks should own the host's state, so that it ends before the next is made.
using NewHost = std::function<AnyHost(const std::string& directory)>;

struct HostCoverage {
  // The host has no digest, so only its responses were compared.
  bool is_partial = false;
};

namespace detail {

class HostFactory {
 public:
  explicit HostFactory(const NewHost& new_host) : new_host_(new_host) {}

  static const mako_raft_host* make(void* context, const char* directory) noexcept {
    HostFactory& self = *static_cast<HostFactory*>(context);
    try {
      return self.last_.emplace(self.new_host_(directory)).release();
    } catch (...) {
      AnyHost::log_exception("new_host");
      return nullptr;
    }
  }

 private:
  const NewHost& new_host_;
  std::optional<AnyHost> last_;
};

}  // namespace detail

// As mako_raft_test_host. Throws a ShardError that names the first log or save that differs.
inline HostCoverage test_host(const NewHost& new_host, const std::vector<TestLog>& logs) {
  std::vector<mako_raft_test_log> borrowed;
  borrowed.reserve(logs.size());
  for (const TestLog& log : logs) {
    borrowed.push_back({log.partition, log.bytes.data(), log.bytes.size()});
  }
  detail::HostFactory factory(new_host);
  HostCoverage coverage;
  detail::throw_unless_ok(mako_raft_test_host(detail::HostFactory::make, &factory, borrowed.data(),
                                              borrowed.size(), &coverage.is_partial));
  return coverage;
}

}  // namespace mako_raft

#endif  // MAKO_RAFT_SHARD_TESTER_H
