mako_raft_surface_program(mako_stand_in main.cc compiled_helper)
target_include_directories(mako_stand_in PRIVATE .)
set_target_properties(mako_stand_in PROPERTIES CXX_STANDARD 17)
add_test(NAME surface.dbtest_header_parts_on_a_stand_in COMMAND mako_stand_in)
add_test(NAME surface.dbtest_header_failover_on_a_stand_in
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/run.sh" $<TARGET_FILE:mako_stand_in> "${MAKO_RAFT_COMMAND}")
set_tests_properties(surface.dbtest_header_failover_on_a_stand_in PROPERTIES TIMEOUT 120)
