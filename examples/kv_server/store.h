// What the server needs from a replicated store. All calls and callbacks are on the event loop.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "commands.h"

namespace kv {

// The addresses are those for clients, as HOST:PORT.
struct Topology {
  bool is_leader = false;
  // Empty while no leader is known that could serve.
  std::string leader;
  std::vector<std::string> followers;
};

struct Outcome {
  // For the first transactions of the batch, which are durable and linearizable.
  std::vector<std::string> replies;
  // If false, the others have certainly not taken effect, and may be passed to the store again.
  bool is_rest_unknown = false;
};

class Store {
 public:
  using Done = std::function<void(const Outcome&)>;

  virtual ~Store() = default;
  // Executes the transactions in order, and calls `done` once, in a later turn of the loop.
  virtual void execute(const std::vector<Transaction>& batch, Done done) = 0;
  // Reports the topology, and then each change. If the replica fails, the store stops the loop.
  virtual void watch(std::function<void(Topology)> changed) = 0;
  // Waits for the accepted batches. Throws if the replica has failed.
  virtual void shut_down() = 0;
};

}  // namespace kv
