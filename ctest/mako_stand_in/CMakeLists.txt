add_library(stand_in_allocations OBJECT mako/allocations.cc)
mako_raft_strict(stand_in_allocations)
set_target_properties(stand_in_allocations PROPERTIES CXX_STANDARD 17)
target_link_options(stand_in_allocations INTERFACE LINKER:--wrap=malloc,--wrap=free)

function(mako_raft_stand_in_program name source)
  mako_raft_surface_program(${name} "${source}" compiled_helper stand_in_allocations)
  target_include_directories(${name} PRIVATE .)
  set_target_properties(${name} PROPERTIES CXX_STANDARD 17)
endfunction()

mako_raft_stand_in_program(mako_parts parts.cc)
add_test(NAME surface.mako_header_parts_on_a_stand_in COMMAND mako_parts)
set_tests_properties(surface.mako_header_parts_on_a_stand_in PROPERTIES TIMEOUT 120)

mako_raft_stand_in_program(mako_dbtest dbtest.cc)
mako_raft_stand_in_program(mako_dbtest_narrow dbtest.cc)
target_compile_definitions(mako_dbtest_narrow PRIVATE STAND_IN_EDITS_OF_0_3_0 STAND_IN_TREE_3F2C08EC)
mako_raft_stand_in_program(mako_bank "${MAKO_RAFT_ROOT}/examples/mako_bank.cc")
# The examples of those releases, unchanged.
mako_raft_stand_in_program(mako_bank_3ac14c7c mako_bank_3ac14c7c.cc)
mako_raft_stand_in_program(mako_bank_9b1a0a26 mako_bank_9b1a0a26.cc)
mako_raft_stand_in_program(mako_worker worker.cc)
mako_raft_driver_programs(mako_dbtest mako_dbtest_narrow mako_bank mako_bank_3ac14c7c mako_bank_9b1a0a26 mako_worker)
mako_raft_driver_cases(cases surface/stand_in)
foreach(case IN LISTS cases)
  mako_raft_driver_test(surface.${case} TIMEOUT 120 SKIP_RETURN_CODE 77)
endforeach()

mako_raft_stand_in_program(mako_releases releases.cc)
foreach(release ee264b32 3ac14c7c 9b1a0a26)
  set(name surface.dbtest_header_loads_a_snapshot_of_${release})
  add_test(NAME ${name}
    COMMAND mako_releases ${release} "${CMAKE_CURRENT_SOURCE_DIR}/snapshot_${release}.bin")
  set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 60)
endforeach()

add_subdirectory(../mako_history mako_history)
