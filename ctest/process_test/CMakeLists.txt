# The driver of all tests with real processes. src/main.rs describes its parts.
#
# The target process_test builds the driver, the library and mako-raft, but no host.

set(MAKO_RAFT_DRIVER "${CMAKE_CURRENT_BINARY_DIR}/process-test")
set(MAKO_RAFT_DRIVER "${MAKO_RAFT_DRIVER}" PARENT_SCOPE)
mako_raft_run_cargo(build_driver --bin=process-test "process-test=${MAKO_RAFT_DRIVER}")
add_custom_target(process_test ALL
  COMMAND ${build_driver}
  WORKING_DIRECTORY "${MAKO_RAFT_ROOT}"
  USES_TERMINAL
  VERBATIM
  COMMENT "mako-raft: process-test")
add_dependencies(process_test mako_raft_cargo)

# Lets the driver find the files of these targets: see src/harness/programs.rs.
function(mako_raft_driver_programs)
  get_filename_component(directory "${MAKO_RAFT_DRIVER}" DIRECTORY)
  string(APPEND directory /programs)
  get_property(multi_config GLOBAL PROPERTY GENERATOR_IS_MULTI_CONFIG)
  if(multi_config)
    string(APPEND directory "/$<CONFIG>")
  endif()
  foreach(target IN LISTS ARGN)
    file(GENERATE OUTPUT "${directory}/${target}" CONTENT "$<TARGET_FILE:${target}>")
  endforeach()
endfunction()
file(GENERATE OUTPUT "${CMAKE_CURRENT_BINARY_DIR}/programs/mako-raft" CONTENT "${MAKO_RAFT_COMMAND}")

# Adds a test of the driver. The other arguments are its properties.
function(mako_raft_driver_test name)
  add_test(NAME ${name} COMMAND "${MAKO_RAFT_DRIVER}" test ${name})
  cmake_parse_arguments(PARSE_ARGV 1 test "" "" "")
  set_tests_properties(${name} PROPERTIES ${test_UNPARSED_ARGUMENTS})
endfunction()

# Sets `result` to the tests in src/cases/GROUP: the entries of its `cases!` lists.
function(mako_raft_driver_cases result group)
  file(GLOB case_files CONFIGURE_DEPENDS "${CMAKE_CURRENT_FUNCTION_LIST_DIR}/src/cases/${group}/*.rs")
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
