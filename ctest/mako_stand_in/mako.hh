// A STAND-IN, not Mako: it has only the names that the headers of mako_raft use. Transactions run
// concurrently, and commits take the steps of Mako's main line (1cb52c8f) in the same order. Tests
// against it check the headers' own logic, and cannot show that they fit the real Mako.
//
// The parts of Mako that the headers must leave alone abort the process. It does not protect absent
// keys or ranges, so the headers have to.
//
// The environment variable STAND_IN_LACKS can name one edit of docs/mako-edits.md: pending_batch,
// reclaim, delete, empty_leaf or free_order. faulty_edits.h names parts of edits.
//
// With STAND_IN_TREE_3F2C08EC, it lacks the members that Mako gained after that commit.
#ifndef MAKO_RAFT_STAND_IN_MAKO_HH
#define MAKO_RAFT_STAND_IN_MAKO_HH

#include "mako/database.h"
#include "mako/settings.h"
#include "mako/tpcc.h"

#endif
