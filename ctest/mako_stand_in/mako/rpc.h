// The types of Mako's own RPCs. A worker of dbtest needs a client, but must never connect it.
#ifndef MAKO_RAFT_STAND_IN_RPC_H
#define MAKO_RAFT_STAND_IN_RPC_H

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <unordered_map>
#include <utility>

#include "probes.h"

struct TransportReceiver;
using timer_callback_t = std::function<void()>;

struct Transport {
  virtual ~Transport() = default;
  virtual bool SendRequestToAll(TransportReceiver*, uint8_t, int, uint16_t, size_t, size_t,
                                int) = 0;
  virtual bool SendBatchRequestToAll(TransportReceiver*, uint8_t, uint16_t, size_t,
                                     const std::map<int, std::pair<char*, size_t>>&) = 0;
  virtual bool SendRequestToShard(TransportReceiver*, uint8_t, uint8_t, uint16_t, size_t) = 0;
  virtual int Timer(uint64_t, timer_callback_t) = 0;
  virtual bool CancelTimer(int) = 0;
  virtual void CancelAllTimers() = 0;
  virtual char* GetRequestBuf(size_t, size_t) = 0;
  virtual int GetSession(TransportReceiver*, uint8_t, uint16_t, int) = 0;
  virtual uint16_t GetID() = 0;
  virtual void Statistics() = 0;
};

namespace mako {

class ShardClient {
 public:
  ShardClient() { stand_in::fail("Mako's client would listen on a port"); }

  void statistics() { transport->Statistics(); }

  bool stopped = false;

 protected:
  Transport* transport = nullptr;
};

}  // namespace mako

inline std::unordered_map<int, mako::ShardClient*> shardClientAll;

#endif
