#!/usr/bin/env bash
# rebuild.sh PROGRAM SHARD [MEGABYTES]
#
# Three replicas of examples/table.c with a table of that size, 200 MB if nothing else is said, and a log in memory that holds
# a small part of what made it. Each is killed and started again in turn, while the shard takes logs. In the end nobody is left
# who has seen the first logs, and all have the table.
set -euo pipefail
program=$1 shard=$2 megabytes=${3:-200}
# Leadership stays where it is when the first leader returns.
export TABLE_RECORDS=$((megabytes * 1000000 / 1024))
export MAKO_RAFT_LOG_MEMORY_BYTES=1MiB MAKO_RAFT_FORM_WAIT_MS=1000 MAKO_RAFT_PREFERRED_LEADER=none
patience=$((30 + megabytes / 10))
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/terminals.sh"
use_shard_file "$shard"

# The leader's word on who votes.
voters() { # NAME
  local port=17001 line
  case $1 in p1) port=17002 ;; p2) port=17003 ;; esac
  exec {status}<>"/dev/tcp/$address/$((port + 10000))" || return 0
  echo status >&"$status"
  while read -r -t 5 -u "$status" line; do
    if [[ $line =~ voters\ \[([a-z0-9 ]*)\] ]]; then echo "${BASH_REMATCH[1]}"; fi
  done
  exec {status}>&-
}

# All replicas print the same sum of their tables.
compare() { # LEADER
  agree "$1" sum ""
}

for name in localhost p1 p2; do start "$name" -b; done
expect ".* This replica leads: type here\."
leader=$who
replica_send "$leader" "fill 7"
compare "$leader"
echo "$megabytes MB are on all three"

replace() { # NAME LEADER
  replica_kill "$1"
  replica_send "$2" "write 100000"
  start "$1" -b
  replica_send "$2" "write 100000"
  expect "$1 loaded [0-9]* bytes, through slot [0-9]*"
  echo "$1 is back, and has $what"
  local tries=0
  until [ "$(voters "$2" | wc -w)" -eq 3 ]; do
    if [ $((++tries)) -gt 300 ]; then echo "$1 does not vote" && exit 1; fi
    sleep 0.1
  done
  # Behind this log the change of members is over.
  compare "$2"
}

others=()
for name in localhost p1 p2; do [ "$name" = "$leader" ] || others+=("$name"); done
replace "${others[0]}" "$leader"
replace "${others[1]}" "$leader"

replica_kill "$leader"
expect "(${others[0]}|${others[1]}) This replica leads: type here\."
second=$who
start "$leader" -b
expect "$leader loaded [0-9]* bytes, through slot [0-9]*"
replica_send "$second" "write 1000"
compare "$second"
echo "all who made the table have died, and all three have it"
replica_stop localhost p1 p2
