# Our own tests. Only when mako-raft is the top project (MAKO_RAFT_TESTS).
#
#   process_test/ the driver of all tests with real processes, the soaks and the demo
#   node/      a host that knows only Mako's declarations, and records every callback
#   snapshots/ two hosts that behave like Mako and take snapshots
#   bursts/    a C host that submits bursts of logs, and what earlier releases did with them
#   wan/       an emulated wide-area network, and the replicas that the benchmark runs on it
#   examples/  a library that makes syncs fail, for the tests of examples/table.c, and the tester on it and on service.cc
#   kv_server/ the tests of examples/kv_server, with Redis clients
#   surface/   the C ABI from C, the headers, and who is bound when there is a second provider
#   last_tree/ a replica with the declarations of Mako's last tree in C++
#   foreign/   mako-raft used from another CMake project
#   mako_stand_in/ the header for Mako, compiled and run against a stand-in

function(mako_raft_strict target)
  target_compile_options(${target} PRIVATE -Wall -Wextra -Wshadow -Werror)
  set_target_properties(${target} PROPERTIES CXX_STANDARD 14 CXX_STANDARD_REQUIRED ON CXX_EXTENSIONS OFF
    C_STANDARD 99 C_EXTENSIONS ON)
endfunction()

find_package(Threads REQUIRED)

# Each program that links MakoRaft::helper compiles its source again. Programs that test neither that target nor their
# own compiler flags share this copy.
add_library(compiled_helper OBJECT)
target_link_libraries(compiled_helper PRIVATE MakoRaft::helper PUBLIC MakoRaft::mako_raft Threads::Threads)
target_compile_definitions(compiled_helper INTERFACE MAKO_USE_RAFT=1)
mako_raft_strict(compiled_helper)

add_subdirectory(process_test)

# --- clusters -----------------------------------------------------------------------------------

add_subdirectory(node)
add_subdirectory(snapshots)
add_subdirectory(bursts)
add_subdirectory(wan)

# --- examples -----------------------------------------------------------------------------------

foreach(language c cc)
  add_executable(example_${language} "${MAKO_RAFT_ROOT}/examples/replica.${language}")
  mako_raft_strict(example_${language})
  mako_raft_driver_test(examples.three_replicas_and_one_is_killed_${language} TIMEOUT 60)
endforeach()
add_executable(example_table "${MAKO_RAFT_ROOT}/examples/table.c")
target_link_libraries(example_table PRIVATE MakoRaft::mako_raft)
mako_raft_strict(example_table)
mako_raft_driver_test(examples.a_replica_is_rebuilt_from_the_table_of_another TIMEOUT 240 RUN_SERIAL ON)
add_executable(table_tester examples/table_tester.c)
target_link_libraries(table_tester PRIVATE MakoRaft::mako_raft)
mako_raft_strict(table_tester)
add_test(NAME examples.the_table_passes_the_tester COMMAND table_tester)
add_library(failing_sync SHARED examples/failing_sync.c)
mako_raft_strict(failing_sync)
mako_raft_driver_test(examples.a_shard_whose_logs_are_cut_comes_back_from_its_disks TIMEOUT 300 RUN_SERIAL ON)
target_link_libraries(example_c PRIVATE MakoRaft::mako_raft)
target_link_libraries(example_cc PRIVATE MakoRaft::helper)
add_executable(example_service "${MAKO_RAFT_ROOT}/examples/service.cc")
target_link_libraries(example_service PRIVATE MakoRaft::mako_raft)
target_compile_features(example_service PRIVATE cxx_std_17)
mako_raft_strict(example_service)
add_executable(service_tester examples/service_tester.cc)
target_link_libraries(service_tester PRIVATE MakoRaft::mako_raft)
target_compile_features(service_tester PRIVATE cxx_std_17)
mako_raft_strict(service_tester)
add_test(NAME examples.the_service_passes_the_tester COMMAND service_tester)
mako_raft_driver_programs(example_c example_cc example_table example_service failing_sync)

mako_raft_driver_cases(cases pods)
foreach(case IN LISTS cases)
  mako_raft_driver_test(pods.${case} TIMEOUT 240 LABELS pods SKIP_RETURN_CODE 77)
endforeach()

add_subdirectory(kv_server)

# --- the surface --------------------------------------------------------------------------------

function(mako_raft_surface_program name source)
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ${ARGN})
  mako_raft_strict(${name})
endfunction()

mako_raft_surface_program(c_abi_test surface/c_abi_test.c MakoRaft::mako_raft Threads::Threads)
add_test(NAME surface.c_program COMMAND c_abi_test)
set_tests_properties(surface.c_program PROPERTIES TIMEOUT 60)

mako_raft_surface_program(two_shards surface/two_shards.c MakoRaft::mako_raft)
set_target_properties(two_shards PROPERTIES C_STANDARD 11)
add_test(NAME surface.two_shards_in_one_process
  COMMAND sh -c [[data=$(mktemp -d); "$0" "$data"; status=$?; rm -rf "$data"; exit $status]] $<TARGET_FILE:two_shards>)
set_tests_properties(surface.two_shards_in_one_process PROPERTIES TIMEOUT 120)

mako_raft_surface_program(receipt_outcomes surface/receipt_outcomes.c MakoRaft::mako_raft)
add_test(NAME surface.a_receipt_has_three_outcomes COMMAND receipt_outcomes)

mako_raft_surface_program(event_loop surface/event_loop.c MakoRaft::mako_raft)
set_target_properties(event_loop PROPERTIES C_STANDARD 11)
add_test(NAME surface.an_event_loop_needs_no_thread_or_timer COMMAND event_loop)
set_tests_properties(surface.an_event_loop_needs_no_thread_or_timer PROPERTIES TIMEOUT 120)

mako_raft_surface_program(joining surface/joining.c MakoRaft::mako_raft)
set_target_properties(joining PROPERTIES C_STANDARD 11)
add_test(NAME surface.new_members_join_durably
  COMMAND sh -c [[data=$(mktemp -d); "$0" "$data"; status=$?; rm -rf "$data"; exit $status]] $<TARGET_FILE:joining>)
set_tests_properties(surface.new_members_join_durably PROPERTIES TIMEOUT 180)

mako_raft_surface_program(extended_host surface/extended_host.c MakoRaft::mako_raft Threads::Threads)
add_test(NAME surface.an_extended_host_fails_and_resumes
  COMMAND sh -c [[data=$(mktemp -d); "$0" "$data"; status=$?; rm -rf "$data"; exit $status]] $<TARGET_FILE:extended_host>)
set_tests_properties(surface.an_extended_host_fails_and_resumes PROPERTIES TIMEOUT 120)

mako_raft_surface_program(failover_in_c surface/failover/c_abi.c MakoRaft::mako_raft Threads::Threads)
add_test(NAME surface.failover_in_c
  COMMAND sh -c [[data=$(mktemp -d); "$0" "$data"; status=$?; rm -rf "$data"; exit $status]] $<TARGET_FILE:failover_in_c>)

mako_raft_surface_program(failover_endings surface/failover/endings.cc MakoRaft::mako_raft Threads::Threads)
target_compile_options(failover_endings PRIVATE -Wpedantic -Wconversion)
set_target_properties(failover_endings PROPERTIES CXX_STANDARD 11)
foreach(ending exit_while_parked exit_while_executing exit_on_a_worker apply_throws)
  add_test(NAME surface.failover_${ending} COMMAND failover_endings ${ending})
endforeach()
mako_raft_surface_program(gate_at_exit surface/failover/gate_at_exit.cc MakoRaft::mako_raft Threads::Threads)
add_test(NAME surface.failover_gate_is_freed_at_exit_without_a_setup COMMAND gate_at_exit)

mako_raft_surface_program(sanitized_host surface/failover/sanitized.cc MakoRaft::mako_raft Threads::Threads -fsanitize=thread)
target_compile_options(sanitized_host PRIVATE -fsanitize=thread)
# Older sanitizers fail with the address space randomisation of newer kernels. A container may forbid turning it off.
set(sanitized sh -c [[setarch -R true 2>/dev/null && exec setarch -R "$0" "$@" || exec "$0" "$@"]] $<TARGET_FILE:sanitized_host>)
add_test(NAME surface.thread_sanitizer_accepts_a_correct_host COMMAND ${sanitized})
add_test(NAME surface.thread_sanitizer_still_reports_a_race COMMAND ${sanitized} race)
set_tests_properties(surface.thread_sanitizer_still_reports_a_race PROPERTIES PASS_REGULAR_EXPRESSION "data race")

mako_raft_surface_program(shard_class surface/shard_class.cc MakoRaft::mako_raft Threads::Threads)
target_compile_features(shard_class PRIVATE cxx_std_17)
target_compile_options(shard_class PRIVATE -Wpedantic -Wconversion)
add_test(NAME surface.shard_class COMMAND shard_class)

mako_raft_surface_program(tester_in_c surface/tester.c MakoRaft::mako_raft)
add_test(NAME surface.the_tester_finds_a_bug_in_c COMMAND tester_in_c)

mako_raft_surface_program(log_lines surface/log_lines.c MakoRaft::mako_raft)
add_test(NAME surface.info_and_above_go_to_standard_error COMMAND log_lines)
set_tests_properties(surface.info_and_above_go_to_standard_error PROPERTIES
  PASS_REGULAR_EXPRESSION "level error.*level info" FAIL_REGULAR_EXPRESSION "level debug")
add_test(NAME surface.rust_log_applies COMMAND log_lines)
set_tests_properties(surface.rust_log_applies PROPERTIES ENVIRONMENT "RUST_LOG=error"
  PASS_REGULAR_EXPRESSION "level error" FAIL_REGULAR_EXPRESSION "level info")

mako_raft_surface_program(broken_stderr surface/broken_stderr.c MakoRaft::mako_raft)
add_test(NAME surface.a_reader_of_standard_error_that_is_gone_costs_no_more_than_the_line COMMAND broken_stderr)

mako_raft_surface_program(forked_child surface/forked_child.c MakoRaft::mako_raft)
add_test(NAME surface.a_forked_child_is_refused_and_the_parent_goes_on COMMAND forked_child)
set_tests_properties(surface.a_forked_child_is_refused_and_the_parent_goes_on PROPERTIES TIMEOUT 60)

mako_raft_surface_program(unreplayed_freed surface/unreplayed_freed.cc compiled_helper)
add_test(NAME surface.unreplayed_logs_are_freed_at_shutdown COMMAND unreplayed_freed)

mako_raft_surface_program(snapshot_calls surface/snapshot_calls.cc compiled_helper Threads::Threads)
add_test(NAME surface.snapshot_and_pause_calls COMMAND snapshot_calls)
set_tests_properties(surface.snapshot_and_pause_calls PROPERTIES TIMEOUT 120)

mako_raft_surface_program(thread_local_destructors surface/thread_local_destructors.cc compiled_helper)
add_test(NAME surface.a_thread_local_destructor_that_waits_is_named_by_shutdown_after_ten_seconds
  COMMAND thread_local_destructors waits)
add_test(NAME surface.calls_in_thread_local_destructors_of_our_threads_are_refused
  COMMAND thread_local_destructors calls)
set_tests_properties(surface.a_thread_local_destructor_that_waits_is_named_by_shutdown_after_ten_seconds
  surface.calls_in_thread_local_destructors_of_our_threads_are_refused PROPERTIES TIMEOUT 60)

mako_raft_surface_program(exit_while_delivering surface/exit_while_delivering.cc compiled_helper)
foreach(way "main" "another thread" "two threads" "callback" "atexit" "destructor")
  string(REPLACE " " "_" name "${way}")
  add_test(NAME surface.no_callback_runs_beside_the_end_of_static_objects_${name} COMMAND exit_while_delivering "${way}")
endforeach()

find_program(MAKO_RAFT_PYTHON python3)
foreach(mode busy endless)
  set(name surface.python_exits_without_a_shutdown_${mode})
  add_test(NAME ${name} COMMAND ${MAKO_RAFT_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/surface/python_exit.py
    $<TARGET_FILE:MakoRaft::mako_raft> ${mode})
  set_tests_properties(${name} PROPERTIES TIMEOUT 60)
  if(NOT MAKO_RAFT_PYTHON)
    set_tests_properties(${name} PROPERTIES DISABLED TRUE)
  endif()
endforeach()
set(name surface.python_ends_at_an_exception_in_apply)
add_test(NAME ${name} COMMAND ${MAKO_RAFT_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/surface/python_exception.py
  $<TARGET_FILE:MakoRaft::mako_raft> ${MAKO_RAFT_ROOT}/docs/linking.md)
set_tests_properties(${name} PROPERTIES TIMEOUT 60)
if(NOT MAKO_RAFT_PYTHON)
  set_tests_properties(${name} PROPERTIES DISABLED TRUE)
endif()

mako_raft_surface_program(exit_before_setup2 surface/exit_before_setup2.cc compiled_helper)
add_test(NAME surface.a_program_whose_setup_fails_says_why_and_exits COMMAND exit_before_setup2 setup)
set_tests_properties(surface.a_program_whose_setup_fails_says_why_and_exits PROPERTIES
  PASS_REGULAR_EXPRESSION "expected a readable file" FAIL_REGULAR_EXPRESSION "too late")
add_test(NAME surface.what_was_said_is_written_when_the_sink_exits COMMAND exit_before_setup2 sink)
set_tests_properties(surface.what_was_said_is_written_when_the_sink_exits PROPERTIES
  PASS_REGULAR_EXPRESSION "refused: second.*from a static destructor" FAIL_REGULAR_EXPRESSION "sink got[^\n]*second")

add_library(plugin MODULE surface/plugin.cc)
target_link_libraries(plugin PRIVATE MakoRaft::helper)
# Unique symbols of the C++ library would keep it in memory.
target_compile_options(plugin PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fno-gnu-unique>)
mako_raft_strict(plugin)
mako_raft_surface_program(unloaded_plugin surface/unloaded_plugin.cc ${CMAKE_DL_LIBS})
add_test(NAME surface.a_plugin_can_be_unloaded_and_loaded_again COMMAND unloaded_plugin $<TARGET_FILE:plugin>)
add_dependencies(unloaded_plugin plugin)

mako_raft_surface_program(cancelled_threads surface/cancelled_threads.cc compiled_helper Threads::Threads)
add_test(NAME surface.a_cancelled_thread_ends_soon_at_a_full_queue COMMAND cancelled_threads waits)
add_test(NAME surface.a_cancelled_thread_ends_between_two_logs COMMAND cancelled_threads works)

mako_raft_surface_program(refused_before_setup surface/refused_before_setup.cc compiled_helper)
function(mako_raft_first_line call line)
  add_test(NAME surface.the_first_line_is_not_lost_${call} COMMAND refused_before_setup ${call})
  set_tests_properties(surface.the_first_line_is_not_lost_${call} PROPERTIES PASS_REGULAR_EXPRESSION "${line}")
endfunction()
mako_raft_first_line(submission "partition 0: a log was refused: .*setup")
mako_raft_first_line(negative "partition 0: a log was refused: the length of a log is -3")
mako_raft_first_line(epoch "epoch 12 is past 9")
mako_raft_first_line(stats "worker_info_stats: setup and setup2 have not succeeded yet")

mako_raft_surface_program(vintages surface/vintages.cc compiled_helper)
add_test(NAME surface.vintages_of_august_2025_and_of_2026 COMMAND vintages)
mako_raft_surface_program(run_time_choice surface/run_time_choice.cc MakoRaft::raft_impl)
add_test(NAME surface.a_tree_that_chooses_at_run_time COMMAND run_time_choice)
set_tests_properties(surface.a_tree_that_chooses_at_run_time PROPERTIES TIMEOUT 60)

# As in that tree, the class that only setup creates is in a library, and its global functions are its own or ours.
add_library(last_tree_config STATIC last_tree/config.cc)
mako_raft_strict(last_tree_config)
mako_raft_surface_program(last_tree_helper last_tree/replica.cc last_tree_config MakoRaft::helper)
mako_raft_surface_program(last_tree_raft_impl last_tree/replica.cc last_tree_config MakoRaft::raft_impl)
target_sources(last_tree_raft_impl PRIVATE last_tree/replication_helper.cc)
foreach(surface helper raft_impl)
  mako_raft_driver_programs(last_tree_${surface})
  mako_raft_driver_test(surface.the_last_tree_in_cxx_${surface} TIMEOUT 120)
endforeach()

add_subdirectory(mako_stand_in)

mako_raft_surface_program(network_clients surface/network_clients.cc compiled_helper)
add_test(NAME surface.network_clients_reach_the_getters COMMAND network_clients)
set_tests_properties(surface.network_clients_reach_the_getters PROPERTIES
  PASS_REGULAR_EXPRESSION "dropping the oldest read requests.*was refused: the procedure 0x11223344 is unknown.*passed")

foreach(standard 11 14 17 20)
  mako_raft_surface_program(header_in_cxx${standard} surface/header_in_cxx.cc MakoRaft::helper)
  target_compile_options(header_in_cxx${standard} PRIVATE -Wpedantic -Wconversion)
  set_target_properties(header_in_cxx${standard} PROPERTIES CXX_STANDARD ${standard})
  add_test(NAME surface.headers_in_cxx${standard} COMMAND header_in_cxx${standard})
endforeach()

# A second provider of the same functions comes first on the link line.
add_library(second_provider STATIC EXCLUDE_FROM_ALL surface/second_provider.cc)
add_executable(bound_directly surface/who_is_bound.cc surface/app.cc)
target_link_libraries(bound_directly PRIVATE second_provider MakoRaft::helper)
add_test(NAME surface.ours_is_bound_before_a_second_provider COMMAND bound_directly)

# Where our object is in an archive, too: bound when alone, and a failing link, not silence, otherwise.
add_library(app STATIC EXCLUDE_FROM_ALL surface/app.cc)
target_link_libraries(app PRIVATE MakoRaft::helper)
add_executable(bound_in_archive surface/who_is_bound.cc)
target_link_libraries(bound_in_archive PRIVATE app)
add_test(NAME surface.ours_is_bound_from_an_archive COMMAND bound_in_archive)
add_executable(bound_twice EXCLUDE_FROM_ALL surface/who_is_bound.cc)
target_link_libraries(bound_twice PRIVATE second_provider app)
add_test(NAME surface.a_second_provider_in_front_fails_the_link
  COMMAND "${CMAKE_COMMAND}" --build "${CMAKE_BINARY_DIR}" --target bound_twice)
set_tests_properties(surface.a_second_provider_in_front_fails_the_link PROPERTIES
  PASS_REGULAR_EXPRESSION "multiple definition" RUN_SERIAL ON TIMEOUT 120)

add_test(NAME surface.exported_symbols
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/surface/exported_symbols.sh" "${CMAKE_NM}" "${MAKO_RAFT_LIBRARY}"
          "${MAKO_RAFT_ROOT}/include/mako_raft.h" "${MAKO_RAFT_ROOT}/include/mako_raft_shard.h")

# Nothing that a release exported is missing or changed.
add_test(NAME surface.hosts_of_earlier_versions_find_what_they_use
  COMMAND "${CMAKE_COMMAND}" -E env "CC=${CMAKE_C_COMPILER}" "CXX=${CMAKE_CXX_COMPILER}" "NM=${CMAKE_NM}"
          "${CMAKE_CURRENT_SOURCE_DIR}/surface/interface.sh" "${MAKO_RAFT_ROOT}/include" "${MAKO_RAFT_LIBRARY}"
          "${CMAKE_CURRENT_SOURCE_DIR}/surface/interface_ccefb104.txt")

foreach(standard 11 17)
  set(program released_headers_${standard})
  mako_raft_surface_program(${program} surface/released_headers.cc MakoRaft::mako_raft Threads::Threads)
  set_target_properties(${program} PROPERTIES CXX_STANDARD ${standard})
  add_test(NAME surface.a_released_host_finds_what_it_uses_in_cxx${standard} COMMAND ${program})
endforeach()

# --- monitoring ---------------------------------------------------------------------------------

add_test(NAME monitoring.alert_rules
  COMMAND sh -c "command -v promtool || exit 77; exec promtool test rules alerts_test.yml"
  WORKING_DIRECTORY "${MAKO_RAFT_ROOT}/tools/prometheus")
set_tests_properties(monitoring.alert_rules PROPERTIES SKIP_RETURN_CODE 77)

# --- other projects -----------------------------------------------------------------------------

add_test(NAME foreign.project
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/foreign/run.sh" "${MAKO_RAFT_ROOT}" "${CMAKE_BINARY_DIR}"
          "${CMAKE_GENERATOR}" "${CMAKE_BUILD_TYPE}" "${MAKO_RAFT_CARGO}" "${MAKO_RAFT_CARGO_TARGET_DIR}")
set_tests_properties(foreign.project PROPERTIES TIMEOUT 300 RUN_SERIAL ON)

add_test(NAME foreign.absolute_install_directories
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/foreign/absolute_directories.sh" "${MAKO_RAFT_ROOT}" "${CMAKE_BINARY_DIR}")
set_tests_properties(foreign.absolute_install_directories PROPERTIES SKIP_RETURN_CODE 77)

foreach(check manual_page systemd_unit debian_package)
  add_test(NAME foreign.${check}
    COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/foreign/packaging.sh" ${check} "${MAKO_RAFT_ROOT}" "${CMAKE_BINARY_DIR}")
  set_tests_properties(foreign.${check} PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 180)
endforeach()
# It runs the build, which rewrites files that other tests use.
set_tests_properties(foreign.debian_package PROPERTIES RUN_SERIAL ON)

add_test(NAME foreign.which_cargo
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/foreign/which_cargo.sh" "${MAKO_RAFT_ROOT}" "${CMAKE_GENERATOR}")
set_tests_properties(foreign.which_cargo PROPERTIES TIMEOUT 120)

# Cargo is called on every build; with nothing changed it has nothing to do.
add_test(NAME foreign.a_second_build_compiles_nothing
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/foreign/built_twice.sh" "${CMAKE_COMMAND}" "${CMAKE_BINARY_DIR}")
set_tests_properties(foreign.a_second_build_compiles_nothing PROPERTIES TIMEOUT 300 RUN_SERIAL ON)

# One that hangs is to be shown with what it said, before the whole run is out of time.
get_property(mako_raft_tests DIRECTORY PROPERTY TESTS)
foreach(test IN LISTS mako_raft_tests)
  get_property(timeout TEST ${test} PROPERTY TIMEOUT)
  if(NOT timeout)
    set_property(TEST ${test} PROPERTY TIMEOUT 60)
  endif()
endforeach()
