// Keeps dbtest from using Mako's own ways between the shards, which the headers replace.
#ifndef MAKO_RAFT_DBTEST_UNUSED_RPCS_H
#define MAKO_RAFT_DBTEST_UNUSED_RPCS_H

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <mako.hh>
#include <map>
#include <new>
#include <unordered_map>
#include <utility>

// Defined in Mako's bench.cc, which has no header for it.
extern std::unordered_map<int, mako::ShardClient*> shardClientAll;

namespace mako_raft::dbtest {

// On Mako's main line, the workers wait a minute for a file from each other shard. The library
// starts them only when all shards are ready. Pass 0, which prefers this overload.
template <class Settings>
auto disable_ready_files(Settings& settings, int) -> decltype(settings.setNfsSyncTimeoutSec(0)) {
  settings.setNfsSyncTimeoutSec(0);
}
template <class Settings>
void disable_ready_files(Settings&, long) {}

class UnconnectedTransport : public Transport {
  bool SendRequestToAll(TransportReceiver*, uint8_t, int, uint16_t, size_t, size_t, int) override {
    return false;
  }
  bool SendBatchRequestToAll(TransportReceiver*, uint8_t, uint16_t, size_t,
                             const std::map<int, std::pair<char*, size_t>>&) override {
    return false;
  }
  bool SendRequestToShard(TransportReceiver*, uint8_t, uint8_t, uint16_t, size_t) override {
    return false;
  }
  int Timer(uint64_t, timer_callback_t) override { return 0; }
  bool CancelTimer(int) override { return false; }
  void CancelAllTimers() override {}
  char* GetRequestBuf(size_t, size_t) override { return nullptr; }
  int GetSession(TransportReceiver*, uint8_t, uint16_t, int) override { return 0; }
  uint16_t GetID() override { return 0; }
  void Statistics() override {}
};

// A worker of dbtest asks its client for statistics when it ends, so it needs one. The only
// constructor listens on a port, so this one is not constructed. Mako uses just these two members,
// provided that its `stop` returns early; `prepare-mako` adds that to the trees that lack it.
inline mako::ShardClient* unconnected_client() {
  struct Members : mako::ShardClient {
    static Transport*& transport_of(mako::ShardClient& client) {
      return client.*&Members::transport;
    }
  };
  static mako::ShardClient* const client = [] {
    static UnconnectedTransport transport;
    auto* const made = static_cast<mako::ShardClient*>(std::calloc(1, sizeof(mako::ShardClient)));
    if (made == nullptr) throw std::bad_alloc();
    made->stopped = true;
    Members::transport_of(*made) = &transport;
    return made;
  }();
  return client;
}

// Mako's workers all insert their clients into that map at once, without a lock. With the entries
// in place, they only assign. Newer trees count a worker's key across the shards.
inline void reserve_client_entries(BenchmarkConfig& settings) {
  const int workers = static_cast<int>(settings.getNthreads());
  const int first = static_cast<int>(settings.getShardIndex()) * settings.getConfig()->warehouses;
  for (int worker = 0; worker < workers; ++worker) {
    shardClientAll[worker] = shardClientAll[first + worker] = unconnected_client();
  }
}

}  // namespace mako_raft::dbtest

#endif  // MAKO_RAFT_DBTEST_UNUSED_RPCS_H
