#!/usr/bin/env bash
# run.sh PROGRAM COMMAND
#
# Runs mako_raft/dbtest.h on three replicas of a stand-in for Mako. A leader aborts if its database is inconsistent.
set -euo pipefail
program=$1 command=$2
# Leadership must not move only because the machine is busy.
export MAKO_RAFT_ELECTION_MS=3000
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/../examples/terminals.sh"
shard_file 2 "$address" "$address" "$address" >"$work/shard.yml"

run() { # NAME
  MAKO_RAFT_DATA_DIR=$work/$1 replica_start "$1" "$program" "$work/shard.yml" "$1"
}

operate() { # SUBCOMMAND ARGUMENT...
  "$command" "$1" -f "$work/shard.yml" "${@:2}"
}

exits_with() { # MESSAGE ARGUMENT...
  local status=0
  "$program" "$work/shard.yml" localhost "${@:2}" >"$work/refused.log" 2>&1 || status=$?
  [ "$status" -eq 1 ] || fail "the exit status is $status instead of 1"
  grep -q "$1" "$work/refused.log" || fail "the message \"$1\" is missing"
}

exits_with "failover across shards is not supported" 2 2
exits_with "must equal the number of partitions" 1 3

DIE_WHILE_LOADING=1 run localhost
run p1
run p2
expect "localhost dies" "p[12] executes"
replica_stop localhost
echo "the second leader has completed the initial load"

# It is the preferred leader, so it gets leadership back.
run localhost
expect "localhost executes"
operate status --wait 60
operate snapshot -P p1
operate check

operate transfer --to p2
replica_kill p1
run p1
operate status --wait 60
operate check
echo "the databases are equal after a transfer and a restart from a snapshot"

replica_kill p2
while read -r -t 0 -u "$replica_output"; do read -r -u "$replica_output"; done
expect "(localhost|p1) executes"
run p2
expect "p2 executes"
operate status --wait 60
operate check
echo "the databases are consistent and equal after a takeover"

kill -TERM "${replica_pids[p2]}"
expect "p2 reports"
replica_stop p2
replica_kill_all

echo 'site: {server: [["a:17001"], ["b:17002"]]}
process: {a: localhost, b: localhost}
host: {localhost: '"$address"'}' >"$work/shard.yml"
exits_with "timestamps are used up" 1 2 419999300

export MAKO_RAFT_DATA_DIR=$work/alone
SUBMIT_BAD_LOG=1 DIE_WHILE_LOADING=1 "$program" "$work/shard.yml" localhost >"$work/alone.log" 2>&1
exits_with "dbtest: the replica failed"
echo "a replica that cannot replay a log exits"
