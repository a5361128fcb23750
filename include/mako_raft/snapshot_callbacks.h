// The types of Mako's snapshot callbacks. Mako versions of late 2026 declare them in their own
// header; include either that header or this one, not both.
#ifndef MAKO_RAFT_SNAPSHOT_CALLBACKS_H
#define MAKO_RAFT_SNAPSHOT_CALLBACKS_H

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

namespace janus {

// A database that has been validated and is ready to replace the current one.
class PreparedStateMachineSnapshotInstall {
 public:
  virtual ~PreparedStateMachineSnapshotInstall() = default;
  // Replaces the current database with this one. Returns false on failure.
  virtual bool Commit() = 0;
};

// Serializes the database as it is after slot `applied`. Returns an empty string on failure.
typedef std::function<std::string(uint64_t applied)> RaftCreateSnapshotFn;
// Validates such a string and prepares the database that it holds. Returns null on failure.
typedef std::function<std::unique_ptr<PreparedStateMachineSnapshotInstall>(const std::string& state,
                                                                           uint64_t applied)>
    RaftPrepareSnapshotFn;

}  // namespace janus

#endif  // MAKO_RAFT_SNAPSHOT_CALLBACKS_H
