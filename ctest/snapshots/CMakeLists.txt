# Snapshots with real processes.
#
#   host/    a C++ host that behaves like Mako, and checks its database against the log
#   bank/    a C++ host that fails over with the watermark

add_executable(snapshot_host host/main.cc)
target_link_libraries(snapshot_host PRIVATE MakoRaft::raft_impl ${CMAKE_DL_LIBS})
mako_raft_strict(snapshot_host)

add_executable(bank_host bank/main.cc)
target_link_libraries(bank_host PRIVATE compiled_helper)
mako_raft_strict(bank_host)

set(driver "${CMAKE_CURRENT_BINARY_DIR}/process-test")
mako_raft_run_cargo(build_driver --bin=process-test "process-test=${driver}")
add_custom_target(process_test ALL
  COMMAND ${build_driver}
  WORKING_DIRECTORY "${MAKO_RAFT_ROOT}"
  USES_TERMINAL
  VERBATIM
  COMMENT "mako-raft: process-test")
add_dependencies(process_test mako_raft_cargo snapshot_host bank_host)

# Sets `result` to the tests in a directory of the driver: the entries of its `cases!` lists.
function(mako_raft_driver_cases result directory)
  get_filename_component(directory "${directory}" ABSOLUTE)
  file(GLOB case_files CONFIGURE_DEPENDS "${directory}/*.rs")
  list(FILTER case_files EXCLUDE REGEX "/mod\\.rs$")
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${case_files})
  set(all_cases "")
  foreach(case_file IN LISTS case_files)
    file(READ "${case_file}" source)
    if(NOT source MATCHES "\ncases! {([^}]+)}")
      message(FATAL_ERROR "${case_file} has no `cases!` list")
    endif()
    string(REGEX MATCHALL "[a-z0-9_]+" cases "${CMAKE_MATCH_1}")
    list(APPEND all_cases ${cases})
  endforeach()
  set(${result} ${all_cases} PARENT_SCOPE)
endfunction()

mako_raft_driver_cases(cases ../process_test/src/cases)
foreach(case IN LISTS cases)
  add_test(NAME snapshots.${case}
    COMMAND "${driver}" $<TARGET_FILE:snapshot_host> "${MAKO_RAFT_COMMAND}" test ${case})
  set_tests_properties(snapshots.${case} PROPERTIES TIMEOUT 180 LABELS snapshots)
endforeach()

# This test idles for 25 s, so it starts first and overlaps with the others.
set_tests_properties(snapshots.a_source_whose_save_hangs_is_replaced PROPERTIES COST 1000)

# The network tests use the same host and driver.
add_subdirectory(../network "${CMAKE_CURRENT_BINARY_DIR}/../network")
