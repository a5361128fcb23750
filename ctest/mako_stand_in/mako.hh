// A STAND-IN, not Mako: it has only the names that the headers of mako_raft use. Tables are
// std::maps, and commits take Mako's steps in Mako's order. With one shard, a lock also lets only
// one transaction run at a time. Tests against it check the headers' own logic, and cannot show
// that they fit the real Mako.
//
// With STAND_IN_EDITS_OF_0_3_0, it lacks the later edits of docs/mako.md. The environment variable
// STAND_IN_LACKS can name one further edit.
#ifndef MAKO_RAFT_STAND_IN_MAKO_HH
#define MAKO_RAFT_STAND_IN_MAKO_HH

#include "database.h"
#include "settings.h"
#include "tpcc.h"

#endif
