# The applications of the history test and of the tests of views, built with the stand-in. See
# process_test/src/history/mod.rs and process_test/src/cases/surface/views/mod.rs.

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

mako_raft_stand_in_program(mako_views views.cc)
mako_raft_stand_in_program(mako_view_parts view_parts.cc)
mako_raft_driver_programs(mako_views)
foreach(program mako_views mako_view_parts)
  target_include_directories(${program} PRIVATE ../mako_stand_in)
  target_compile_options(${program} PRIVATE -fsanitize=address)
  target_link_options(${program} PRIVATE -fsanitize=address)
endforeach()

add_custom_target(planted_headers DEPENDS planted.stamp)
foreach(program mako_lists_planted mako_view_parts)
  add_dependencies(${program} planted_headers)
  target_include_directories(${program} BEFORE PRIVATE "${planted_headers}")
endforeach()

add_test(NAME surface.views_need_each_pin_and_hook
  COMMAND sh "${CMAKE_CURRENT_SOURCE_DIR}/view_parts.sh" $<TARGET_FILE:mako_view_parts>)
set_tests_properties(surface.views_need_each_pin_and_hook PROPERTIES TIMEOUT 120)

# Their workers are not throttled, and would starve other tests.
foreach(case
    a_history_on_a_stand_in_is_strictly_serializable
    views_equal_a_model_through_faults
    views_equal_a_model_in_a_cluster
    the_history_test_finds_an_abort_in_a_load
    the_history_test_finds_a_helper_without_a_hold
    the_history_test_finds_a_helper_that_hides_a_failed_call)
  mako_raft_driver_test(surface.${case} TIMEOUT 300 RUN_SERIAL ON)
endforeach()
