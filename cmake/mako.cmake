# The functions that Mako's CMakeLists.txt calls after `mako-raft prepare-mako`, if MAKO_USE_RAFT is ON.
# Prepared trees outlive a release, so the names and arguments must stay.

if(NOT TARGET mako_raft_allow_mocks)
  add_library(mako_raft_allow_mocks INTERFACE IMPORTED GLOBAL)
  target_compile_definitions(mako_raft_allow_mocks INTERFACE MAKO_RAFT_ALLOW_MOCKS)
endif()

# Sets the variable to the libraries through which a program of add_apps replicates.
# It is a macro so that the variable ARGV is still that of add_apps, which has the program's sources.
macro(mako_raft_select_libraries program variable)
  set(mako_raft_arguments "")
  foreach(mako_raft_argument IN LISTS ARGV)
    list(APPEND mako_raft_arguments "${mako_raft_argument}")
  endforeach()
  mako_raft_libraries_for_app(${variable} ${mako_raft_arguments})
endmacro()

# Mako's txlog has its RPCs, the classes of its own Paxos and Raft (src/deptran), and the helper that we replace.
function(mako_raft_libraries_for_app variable)
  list(POP_FRONT ARGN program main)
  get_filename_component(main "${main}" ABSOLUTE)
  string(FIND "${main}" "${PROJECT_SOURCE_DIR}/src/deptran/" position)
  if(position EQUAL 0)
    # The program is Mako's own replication, and calls no helper.
    set(${variable} txlog PARENT_SCOPE)
    return()
  endif()
  # The oldest trees have no separate library for the RPCs.
  set(runtime "$<IF:$<TARGET_EXISTS:rrr>,rrr,txlog>")
  foreach(source IN LISTS main ARGN)
    get_filename_component(source "${source}" ABSOLUTE)
    if(EXISTS "${source}" AND NOT IS_DIRECTORY "${source}")
      file(STRINGS "${source}" includes REGEX "^[ \t]*#[ \t]*include[ \t]*[<\"]([^>\"]*/)?deptran/")
      # These headers declare only the helper.
      list(FILTER includes EXCLUDE REGEX "deptran/(s_main|raft_main_helper)\\.h")
      if(includes)
        # Our helper is compiled into the program, so it takes precedence over the one in txlog.
        set(runtime txlog)
      endif()
    endif()
  endforeach()
  set(${variable} "${runtime}" MakoRaft::helper mako_raft_allow_mocks PARENT_SCOPE)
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
