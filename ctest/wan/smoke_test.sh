#!/usr/bin/env bash
# Checks the tools of the wide-area benchmark at a low rate, without any assertion about speed.
#
#   smoke_test.sh LINK_EMULATOR WAN_REPLICA WAN_READER
set -euo pipefail
# shellcheck source=ctest/wan/network.sh
. "$(dirname "$0")/network.sh"
# shellcheck source=ctest/wan/shard.sh
. "$(dirname "$0")/shard.sh"
network_isolate "$@"

directory=$(mktemp -d)
trap '[ $? -eq 0 ] || print_logs "$directory" 6; rm -r "$directory"' EXIT
round_trip_ms=40
# A busy test machine must not cause an election.
export MAKO_RAFT_ELECTION_MS=2000

has_committed_on_every_partition() {
  ask 1 state
  ((state[1.delivered] >= shard_partitions))
}

network_start "$1"
network_links "$round_trip_ms"
shard_reader=$3
shard_start "$2" "$directory"
ask 1 load 5 4
wait_until 30 has_committed_on_every_partition || fail "only ${state[1.delivered]} logs were committed"
for _ in {1..10}; do read_on_follower; done
shard_drain
((wrong_logs == 0 && missing_logs == 0)) || fail "$wrong_logs logs are wrong and $missing_logs are missing"
((state[1.least_us] >= round_trip_ms * 1000)) ||
  fail "a log was committed in ${state[1.least_us]} us, but the round trip is $round_trip_ms ms"

# A replica that expects other logs must reject all of them.
host_kill_replica 3
shard_reader=
host_start_replica 3 tpcc
shard_drain
((wrong_logs == state[1.submitted])) || fail "the check rejected $wrong_logs of ${state[1.submitted]} wrong logs"
echo "${state[1.submitted]} logs checked on every replica; the fastest commit took ${state[1.least_us]} us"
