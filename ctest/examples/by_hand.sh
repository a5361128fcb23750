#!/usr/bin/env bash
# by_hand.sh PROGRAM SHARD
#
# What the README does with an example: starts it three times, types lines into the leader, kills that, and goes on.
set -euo pipefail
program=$1 shard=$2
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/terminals.sh"
use_shard_file "$shard"

for name in localhost p1 p2; do start "$name"; done
expect ".* This replica leads: type here\."
first=$who
replica_send "$first" "one"
expect "localhost 1: one" "p1 1: one" "p2 1: one"
echo "$first leads, and a line that is typed there arrives on all three"

replica_kill "$first"
expect ".* This replica leads: type here\."
second=$who
[ "$second" != "$first" ]
replica_send "$second" "two"
expected=()
for name in localhost p1 p2; do [ "$name" = "$first" ] || expected+=("$name 2: two"); done
expect "${expected[@]}"
echo "$first is killed, and the other two go on under $second"

start "$first"
expect "$first 1: one" "$first 2: two"
echo "$first is back, and has both lines"

replica_stop localhost p1 p2
echo "all three end when their input does"
