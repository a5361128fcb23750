# Bursts of logs, compared with the recorded results of earlier releases.

add_executable(burst_host host.c)
target_link_libraries(burst_host PRIVATE MakoRaft::mako_raft Threads::Threads)
mako_raft_strict(burst_host)
set_target_properties(burst_host PROPERTIES C_STANDARD 11)
mako_raft_driver_programs(burst_host)

mako_raft_driver_cases(cases bursts)
foreach(case IN LISTS cases)
  mako_raft_driver_test(bursts.${case} TIMEOUT 300 LABELS bursts)
endforeach()

# The same host shows how much a restart reads.
mako_raft_driver_cases(cases restarts)
foreach(case IN LISTS cases)
  mako_raft_driver_test(restarts.${case} TIMEOUT 180 LABELS restarts SKIP_RETURN_CODE 77)
endforeach()
