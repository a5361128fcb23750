# Copies shard_store.cc from SOURCE to COPY, with a bug that the history test must find: a replica that believes that
# it leads reads without a barrier.

set(barrier "shard_.read_barrier(kBarrierTimeout)")
set(always_ready "shard_.watch_state(UINT64_MAX)")

file(READ "${SOURCE}" text)
string(FIND "${text}" "${barrier}" first)
string(FIND "${text}" "${barrier}" last REVERSE)
if(first EQUAL -1 OR NOT first EQUAL last)
  message(FATAL_ERROR "${SOURCE} must contain \"${barrier}\" once; update the planted bug")
endif()
string(REPLACE "${barrier}" "${always_ready}" text "${text}")
file(WRITE "${COPY}" "${text}")
