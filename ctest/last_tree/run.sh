#!/usr/bin/env bash
# run.sh PROGRAM
#
# Three replicas of replica.cc with a log in memory that holds a small part of their databases. Each is killed and started
# again in turn. Its host gets the database of another, also after callbacks that refuse, and with it the logs that were not
# replayed there yet.
set -euo pipefail
program=$1
# Leadership moves where a leader is killed, and not on a machine that is busy.
export MAKO_RAFT_LOG_MEMORY_BYTES=1MiB MAKO_RAFT_FORM_WAIT_MS=1000 MAKO_RAFT_PREFERRED_LEADER=none MAKO_RAFT_ELECTION_MS=3000
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/../examples/terminals.sh"
shard_file 2 "$address" "$address" "$address" >"$work/shard.yml"

run() { # NAME REFUSES ARGUMENT...
  REFUSES=$2 start "$1" --replication=raft --raft-groups shard "${@:3}"
}

# logged NAME TEXT [FIRST]: waits until the replica has written a line with this text to standard error, from the first on.
logged() {
  local line file
  exec {file}< <(exec tail -n "+${3:-1}" -f "$work/$1.log")
  local tail=$!
  while read -r -t "${patience:-30}" -u "$file" line; do
    [[ $line != *"$2"* ]] || break
  done
  kill "$tail"
  exec {file}<&-
  [[ $line == *"$2"* ]] || fail "$1 did not log \"$2\""
}

# All replicas have the same databases, and so many logs of each partition wait.
compare() { # LEADER WAITING
  local partition
  for partition in 0 1; do
    agree "$1" "show $partition 1" "partition $partition, "
    [[ $what == *"and $2 logs wait" ]] || { echo "$2 logs should wait, but all replicas have: $what" && exit 1; }
  done
}

# comes_back NAME LEADER [REFUSES]: another's database was loaded, and the replica votes.
comes_back() {
  local before
  before=$(wc -l <"$work/$2.log")
  replica_send "$2" "write 0 300"
  run "$1" "${3:-}"
  replica_send "$2" "write 1 300"
  expect "$1 has loaded another's database"
  logged "$2" "of process $1 to voter" $((before + 1))
  # In front of the first logs that are compared the shard enters a joint configuration, in front of the second it leaves it.
  compare "$2" 3
  replica_send "$2" "replay 0 1"
  replica_send "$2" "replay 1 1"
  compare "$2" 0
  replica_send "$2" "wait 0 3"
  replica_send "$2" "wait 1 3"
  compare "$2" 3
}

for name in localhost p1 p2; do run "$name" create; done
expect ".* leads"
leader=$who others=()
for name in localhost p1 p2; do [ "$name" = "$leader" ] || others+=("$name"); done
replica_send "$leader" "write 0 1000"
replica_send "$leader" "write 1 1000"
replica_send "$leader" "wait 0 3"
replica_send "$leader" "wait 1 3"
compare "$leader" 3
declare -A site=([localhost]=3 [p1]=4 [p2]=5)
replica_send "${others[0]}" "write 1 1"
expect "${others[0]} is refused: site ${site[$leader]} leads"
echo "$leader leads, and the others refuse logs and name it"

replica_kill "${others[0]}"
comes_back "${others[0]}" "$leader"
logged "${others[1]}" "snapshot save failed: the host's snapshot callback returned an empty string"
echo "${others[0]} is back with the database of ${others[1]}, which refused once"

refusal="partition 0: the host failed to load the snapshot"
replica_kill "${others[1]}"
comes_back "${others[1]}" "$leader" "prepare commit"
logged "${others[1]}" "$refusal: null"
logged "${others[1]}" "$refusal: Commit returned false"
echo "${others[1]} is back, and refused twice"

replica_kill "$leader"
expect "(${others[0]}|${others[1]}) leads"
comes_back "$leader" "$who" throw
logged "$leader" "$refusal: no room for it"
echo "$leader is back after an exception, and nobody is left who was given the first logs"
replica_stop localhost p1 p2

run localhost "" -r "$work/logs"
logged localhost "the log is in $work/logs"
replica_stop localhost
