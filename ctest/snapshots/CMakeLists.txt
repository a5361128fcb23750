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

mako_raft_driver_programs(snapshot_host bank_host)

mako_raft_driver_cases(cases snapshots)
foreach(case IN LISTS cases)
  mako_raft_driver_test(snapshots.${case} TIMEOUT 180 LABELS snapshots)
endforeach()

# A cluster of shards of the bank.
mako_raft_driver_cases(cases shards)
foreach(case IN LISTS cases)
  mako_raft_driver_test(shards.${case} TIMEOUT 180 LABELS shards SKIP_RETURN_CODE 77)
endforeach()

# This test idles for 25 s, so it starts first and overlaps with the others.
set_tests_properties(snapshots.a_source_whose_save_hangs_is_replaced PROPERTIES COST 1000)
set_tests_properties(shards.twenty_restores_of_a_cluster_to_a_time_conserve_money PROPERTIES TIMEOUT 600 COST 90)
