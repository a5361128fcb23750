#!/usr/bin/env bash
# kv.sh PROGRAM
#
# Runs three replicas of examples/kv.rs through writes, reads, a snapshot, the loss of the leader and a restart of all.
# scripts/soak.sh --git-dependency builds the program and runs this script.
set -euo pipefail
program=$1
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/terminals.sh"

start_member() { # NAME
  replica_start "$1" "$program" "$1" "$work/data/$1" "a=$address:7001" "b=$address:7002" "c=$address:7003"
}

# accepts NAME COMMAND: leaves the answer in `what`, and is false if that is an error, as it is during an election.
accepts() {
  replica_send "$1" "$2"
  expect "$1 .*"
  [[ $what != error:* ]]
}

check() { # NAME COMMAND ANSWER_PATTERN
  wait_until 30 accepts "$1" "$2" || true
  [[ $what =~ ^$3$ ]] || fail "$1 answered \"$2\" with \"$what\", expected \"$3\""
}

# any_accepts COMMAND: tries the running replicas, and leaves the one that accepted in `who`.
any_accepts() {
  local name
  for name in "${!replica_pids[@]}"; do
    if accepts "$name" "$1"; then return 0; fi
  done
  return 1
}

# write_and_read KEY VALUE: sets `leader`. Every running replica must return the value as soon as the write is confirmed.
write_and_read() {
  local name
  wait_until 30 any_accepts "set $1 $2" || fail "no replica accepted a write within 30 s; the last answer was: $what"
  leader=$who
  for name in "${!replica_pids[@]}"; do check "$name" "get $1" "$2"; done
}

for name in a b c; do start_member "$name"; done
write_and_read colour blue
check "$leader" "get size" "not found"
check "$leader" snapshot "saved up to entry [1-9][0-9]*"
echo "all three replicas read what $leader wrote, and $leader saved a snapshot"

killed=$leader
replica_kill "$killed"
write_and_read size large
start_member "$killed"
check "$killed" "get size" large
echo "$killed was killed, and after its restart read what $leader wrote meanwhile"

replica_stop a b c
for name in a b c; do start_member "$name"; done
for name in a b c; do
  check "$name" "get colour" blue
  check "$name" "get size" large
done
replica_stop a b c
echo "all three replicas have both values after a restart"
