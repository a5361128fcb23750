# The functions that Mako's CMakeLists.txt calls after `mako-raft prepare-mako`, if MAKO_USE_RAFT is ON.
# Prepared trees outlive a release, so the names and arguments must stay.

# Sets the variable to the libraries through which a program of add_apps replicates.
function(mako_raft_select_libraries program variable)
  # These two use the classes of Mako's own Raft directly.
  if(program MATCHES "^(deptran_server|testPreferredReplicaLogReplication)$")
    set(${variable} txlog PARENT_SCOPE)
  else()
    set(${variable} rrr MakoRaft::helper PARENT_SCOPE)
  endif()
endfunction()

# Adds the installed examples for Mako, except any for which the tree already has a target.
function(mako_raft_add_examples)
  if(NOT TARGET mako_bank)
    add_apps(mako_bank "${MakoRaft_EXAMPLES_DIR}/mako_bank.cc")
  endif()
  if(NOT TARGET mako_kv_server)
    file(GLOB sources CONFIGURE_DEPENDS "${MakoRaft_EXAMPLES_DIR}/kv_server/*.cc")
    list(FILTER sources EXCLUDE REGEX "/shard_store\\.cc$")
    # add_apps links libevent, which the server needs, into every program.
    add_apps(mako_kv_server "${sources}")
  endif()
endfunction()
