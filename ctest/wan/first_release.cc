// The functions that wan_replica needs and the first release of the library lacks.
// scripts/bench.sh adds this file only for such a library.
#include <mako_raft.h>

mako_raft_database_state mako_raft_get_database_state(uint32_t) {
  return MAKO_RAFT_DATABASE_COMPLETE;
}

mako_raft_status mako_raft_withdraw_module(const void*) { return MAKO_RAFT_OK; }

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
