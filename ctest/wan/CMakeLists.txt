# An emulated wide-area network, and the programs that `mako-raft-bench wan` runs on it.
#
#   link_emulator.cc   delays, rate-limits and drops packets between network namespaces
#   delay_emulator.cc  only delays them, with much less CPU time
#   wan_replica.cc     a replica that submits logs (load.h) and checks them (log_series.h, tpcc_logs.h)
#   wan_reader.cc      a follower that also offers read barriers
#   bare_replica.cc    the baseline without the library; it needs OpenSSL, so only scripts/bench.sh builds it

foreach(emulator link_emulator delay_emulator)
  add_executable(${emulator} ${emulator}.cc)
  mako_raft_strict(${emulator})
endforeach()

add_executable(wan_replica wan_replica.cc)
target_link_libraries(wan_replica PRIVATE MakoRaft::helper Threads::Threads)
mako_raft_strict(wan_replica)

add_executable(wan_reader wan_reader.cc)
target_link_libraries(wan_reader PRIVATE MakoRaft::mako_raft Threads::Threads)
mako_raft_strict(wan_reader)

mako_raft_driver_programs(link_emulator wan_replica wan_reader)
mako_raft_driver_test(wan.logs_are_checked_and_take_a_round_trip SKIP_RETURN_CODE 77 TIMEOUT 120)

# Network faults and long links, with the hosts of ctest/snapshots.
mako_raft_driver_cases(cases network)
foreach(case IN LISTS cases)
  # Three replicas under load and the emulator keep two processors busy.
  mako_raft_driver_test(network.${case} TIMEOUT 180 LABELS network PROCESSORS 2 SKIP_RETURN_CODE 77)
endforeach()
