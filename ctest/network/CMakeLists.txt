# Network faults and long links with real processes. The hosts are those of
# ctest/snapshots, and the tests are in ctest/process_test/src/cases/network.
#
#   with_network.sh  runs the driver with each replica on its own host of ctest/wan

mako_raft_driver_cases(cases network)
foreach(case IN LISTS cases)
  add_test(NAME network.${case}
    COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/with_network.sh" $<TARGET_FILE:link_emulator> 0
      "${MAKO_RAFT_DRIVER}" test network.${case})
  # Three replicas under load and the emulator keep two processors busy.
  set_tests_properties(network.${case} PROPERTIES
    TIMEOUT 180 LABELS network PROCESSORS 2 SKIP_RETURN_CODE 77)
endforeach()
