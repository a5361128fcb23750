// The commands. They are deterministic, and know nothing of replication or connections.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "keyspace.h"
#include "resp.h"

namespace kv {

struct Command {
  enum Kind {
    kRead,
    kWrite,
    // Needs the store only within MULTI.
    kEcho,
    // The connection answers it.
    kLocal,
    // Only the server itself sends it.
    kInternal,
  };

  std::string_view name;
  // Includes the name. A negative number is a minimum.
  int arity;
  Kind kind;
  // The keys begin at the first argument. 0 means that there are none, and -1 the last argument.
  int last_key;
  int key_step;
  std::string (*run)(Keyspace&, const Request&);
};

// One request, or those between MULTI and EXEC. Their names are known and in lower case, and their
// arities have been checked.
struct Transaction {
  std::vector<Request> requests;
  bool is_multi = false;
};

const std::vector<Command>& all_commands();
// Returns null for an unknown name.
const Command* find_command(std::string_view name);

// Returns the reply. A command's error is part of it, but an exceeded limit throws, as in Rows.
std::string execute(const Transaction& transaction, Keyspace& keys);
// The keys that `execute` reads if no command fails, apart from those of a scan.
std::vector<std::string> keys_to_read(const Transaction& transaction);
// Whether the transaction writes anything but the removal of overdue keys.
bool has_writes(const Transaction& transaction);
// Whether it has a compare-and-set, which needs format 2, or a SCAN, which prefers it.
bool compares(const Transaction& transaction);
bool scans(const Transaction& transaction);
// Answers PING and ECHO.
std::string echo(const Request& request);

}  // namespace kv
