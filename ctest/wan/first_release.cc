// Lets wan_replica link against the first release of the library, which has no snapshots and does
// not report the state of the database. scripts/bench.sh adds this file only for such a library.
#include <mako_raft.h>

mako_raft_database_state mako_raft_get_database_state(uint32_t) {
  return MAKO_RAFT_DATABASE_COMPLETE;
}

mako_raft_status mako_raft_register_database(uint32_t, mako_raft_save_callback,
                                             mako_raft_load_callback, bool, void*,
                                             mako_raft_destructor) {
  return MAKO_RAFT_INVALID;
}

mako_raft_status mako_raft_state_write(mako_raft_state_writer*, const void*, size_t) {
  return MAKO_RAFT_INVALID;
}

mako_raft_status mako_raft_state_finish(mako_raft_state_writer*, const char*) {
  return MAKO_RAFT_INVALID;
}

mako_raft_status mako_raft_state_read(mako_raft_state_reader*, void*, size_t, size_t*) {
  return MAKO_RAFT_INVALID;
}
