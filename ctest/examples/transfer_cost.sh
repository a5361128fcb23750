#!/usr/bin/env bash
# transfer_cost.sh PROGRAM SHARD [MEGABYTES] [REPEATS]
#
# How many logs of 16 bytes two replicas of examples/table.c take in a second while a third one is dead, and right after that
# while it loads their table. MAKO_RAFT_STATE_BYTES_PER_S bounds what that costs.
set -euo pipefail
program=$1 shard=$2 megabytes=${3:-2000} repeats=${4:-5}
export TABLE_RECORDS=$((megabytes * 1000000 / 1024)) MAKO_RAFT_LOG_MEMORY_BYTES=64MiB MAKO_RAFT_FORM_WAIT_MS=1000
export MAKO_RAFT_PREFERRED_LEADER=none
patience=$((60 + megabytes / 10))
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/terminals.sh"
use_shard_file "$shard"

has_loaded=false
# Logs per second, until the leader has applied all. Says whether the third one has loaded meanwhile.
measure() {
  local line logs=1000000 from=${EPOCHREALTIME/./}
  replica_send "$leader" "write $logs"
  replica_send "$leader" "sum"
  until [[ ${line:-} =~ ^$leader\ slot ]]; do
    read -r -t "$patience" -u "$replica_output" line
    if [[ $line =~ \ loaded\  ]]; then has_loaded=true; fi
  done
  rate=$((logs * 1000000 / (${EPOCHREALTIME/./} - from)))
}

for name in localhost p1 p2; do start "$name"; done
expect ".* This replica leads: type here\."
leader=$who third=p2
if [ "$leader" = p2 ]; then third=p1; fi
replica_send "$leader" "fill 7"
measure
ratios=()
for ((i = 0; i < repeats; ++i)); do
  replica_kill "$third"
  measure
  alone=$rate has_loaded=false
  : >"$work/$third.log"
  start "$third"
  grep -q -m1 "fetching the snapshot" <(exec timeout "$patience" tail -n +1 -f "$work/$third.log") ||
    fail "$third fetched no snapshot: the table is too small to fill the log, so take a larger one"
  measure
  if $has_loaded; then echo "the table was loaded too soon: take a larger one" && exit 1; fi
  ratios+=("$((rate * 100 / alone))")
  echo "$alone logs/s while it is dead, $rate while it loads: ${ratios[-1]} %"
  expect "$third loaded .*"
done
echo "median $(printf '%s\n' "${ratios[@]}" | sort -n | sed -n "$((repeats / 2 + 1))p") %"
