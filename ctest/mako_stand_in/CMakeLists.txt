function(mako_raft_stand_in_program name source)
  mako_raft_surface_program(${name} "${source}" compiled_helper)
  target_include_directories(${name} PRIVATE .)
  set_target_properties(${name} PROPERTIES CXX_STANDARD 17)
endfunction()

mako_raft_stand_in_program(mako_parts parts.cc)
add_test(NAME surface.mako_header_parts_on_a_stand_in COMMAND mako_parts)

mako_raft_stand_in_program(mako_dbtest dbtest.cc)
mako_raft_stand_in_program(mako_dbtest_narrow dbtest.cc)
target_compile_definitions(mako_dbtest_narrow PRIVATE STAND_IN_EDITS_OF_0_3_0)
mako_raft_stand_in_program(mako_bank "${MAKO_RAFT_ROOT}/examples/mako_bank.cc")
mako_raft_stand_in_program(mako_worker worker.cc)
mako_raft_driver_programs(mako_dbtest mako_dbtest_narrow mako_bank mako_worker)
mako_raft_driver_test(surface.a_worker_executes_on_a_stand_in TIMEOUT 60)
mako_raft_driver_test(surface.dbtest_header_failover_on_a_stand_in TIMEOUT 120)
mako_raft_driver_test(surface.a_stand_in_passes_the_narrow_limit_once_every_member_is_wide TIMEOUT 120)
mako_raft_driver_test(surface.the_example_bank_keeps_its_durable_transactions_on_a_stand_in TIMEOUT 120)

mako_raft_stand_in_program(mako_release_ee264b32 release_ee264b32.cc)
add_test(NAME surface.dbtest_header_loads_a_snapshot_of_ee264b32
  COMMAND mako_release_ee264b32 "${CMAKE_CURRENT_SOURCE_DIR}/snapshot_ee264b32.bin")
set_tests_properties(surface.dbtest_header_loads_a_snapshot_of_ee264b32 PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 60)
