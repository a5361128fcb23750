# The application of the history test, built with the stand-in. See process_test/src/history/mod.rs.

set(planted_headers "${CMAKE_CURRENT_BINARY_DIR}/planted")
file(GLOB_RECURSE headers CONFIGURE_DEPENDS "${MAKO_RAFT_ROOT}/include/*.h")
add_custom_command(OUTPUT planted.stamp
  COMMAND "${CMAKE_COMMAND}" "-DSOURCE=${MAKO_RAFT_ROOT}/include" "-DCOPY=${planted_headers}"
    -P "${CMAKE_CURRENT_SOURCE_DIR}/plant.cmake"
  COMMAND "${CMAKE_COMMAND}" -E touch planted.stamp
  DEPENDS plant.cmake ${headers}
  VERBATIM)

foreach(program mako_lists mako_lists_planted)
  mako_raft_stand_in_program(${program} lists.cc)
  target_include_directories(${program} PRIVATE ../mako_stand_in)
  mako_raft_driver_programs(${program})
endforeach()
target_sources(mako_lists_planted PRIVATE "${CMAKE_CURRENT_BINARY_DIR}/planted.stamp")
target_include_directories(mako_lists_planted BEFORE PRIVATE "${planted_headers}")

# Their workers are not throttled, and would starve other tests.
foreach(case
    a_history_on_a_stand_in_is_strictly_serializable
    the_history_test_finds_an_abort_in_a_load
    the_history_test_finds_a_helper_without_a_hold
    the_history_test_finds_a_helper_that_hides_a_failed_call)
  mako_raft_driver_test(surface.${case} TIMEOUT 300 RUN_SERIAL ON)
endforeach()
