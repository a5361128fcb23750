# An emulated wide-area network, and the programs that `mako-raft-bench wan` runs on it.
#
#   link_emulator.cc  delays, rate-limits and drops packets between network namespaces
#   network.sh        shell functions that create three hosts on it
#   wan_replica.cc    a replica that submits logs (load.h) and checks them (log_series.h, tpcc_logs.h)
#   wan_reader.cc     a follower that also offers read barriers
#   first_release.cc  lets wan_replica link against the first release
#   shard.sh          shell functions that run three of these replicas for smoke_test.sh

add_executable(link_emulator link_emulator.cc)
mako_raft_strict(link_emulator)

add_executable(wan_replica wan_replica.cc)
target_link_libraries(wan_replica PRIVATE MakoRaft::helper Threads::Threads)
mako_raft_strict(wan_replica)

add_executable(wan_reader wan_reader.cc)
target_link_libraries(wan_reader PRIVATE MakoRaft::mako_raft Threads::Threads)
mako_raft_strict(wan_reader)

add_test(NAME wan.logs_are_checked_and_take_a_round_trip
  COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/smoke_test.sh" $<TARGET_FILE:link_emulator> $<TARGET_FILE:wan_replica>
    $<TARGET_FILE:wan_reader>)
set_tests_properties(wan.logs_are_checked_and_take_a_round_trip PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 120)
