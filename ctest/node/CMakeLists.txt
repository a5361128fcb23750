# A host that knows only Mako's declarations, calls them on command, and records every callback.
# Its tests are in ctest/process_test/src/cases/cluster.

add_executable(node node.cc mako_model.cc recorder.cc)
target_link_libraries(node PRIVATE compiled_helper)
mako_raft_strict(node)

# Preloaded into the host, so that the driver controls how host names resolve.
add_library(own_names SHARED own_names.c)
target_link_libraries(own_names PRIVATE ${CMAKE_DL_LIBS})
mako_raft_strict(own_names)

mako_raft_driver_programs(node own_names)

mako_raft_driver_cases(cases cluster)
# It needs 7 GiB of memory. Run it with `process-test test cluster.longest_log`.
list(REMOVE_ITEM cases longest_log)
foreach(case IN LISTS cases)
  mako_raft_driver_test(cluster.${case} TIMEOUT 120 LABELS "cluster;long")
endforeach()
set_tests_properties(cluster.campaign_short PROPERTIES TIMEOUT 180)

# The quick tests, which the smoke scripts run.
foreach(case steady simple_callbacks par_id_callbacks mako_model kill_the_leader_under_load learner
    shutdown_without_setup bad_input bad_files)
  set_tests_properties(cluster.${case} PROPERTIES TIMEOUT 100 LABELS "cluster;smoke")
endforeach()
set_tests_properties(cluster.the_checker_refuses_wrong_records PROPERTIES TIMEOUT 10 LABELS "cluster;smoke")

# These use up the memory bandwidth, which would make other tests miss their timeouts.
set_tests_properties(cluster.big_logs_beside_small_ones cluster.huge_log PROPERTIES
  TIMEOUT 240 LABELS "cluster;big" RUN_SERIAL ON)
