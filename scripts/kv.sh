#!/usr/bin/env bash
# Runs three replicas of examples/kv_server on this machine until Ctrl-C, and prints the redis-cli line to try.
#   scripts/kv.sh [--port PORT] [--data DIRECTORY] [--server PROGRAM]
# Clients use PORT (7379) and the next two ports, and the replicas the three after those. The data stays in DIRECTORY
# (build/kv/PORT) for the next run. Without --server, the script installs what is missing and builds the server.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"
port=7379 data='' server='' command=mako-raft
while [ $# -gt 0 ]; do
  case "$1" in
    --port) port=${2:-} ;;
    --data) data=${2:-} ;;
    --server) server=${2:-} ;;
    *) wrong_line "no such option: \"$1\"" ;;
  esac
  [ -n "${2:-}" ] || wrong_line "$1 needs a value"
  shift 2
done
[[ $port =~ ^[1-9][0-9]{0,4}$ && $port -le 65530 ]] || wrong_line "--port must be from 1 to 65530, not \"$port\""
data=$(realpath -m -- "${data:-$root_dir/build/kv/$port}")
names=(a b c)
pids=() pid=''

fail() {
  echo "kv.sh: $1" >&2
  exit 1
}

build_server() {
  need_libevent setpriv=util-linux
  if [ -x "$root_dir/build/debug/bin/mako-raft" ]; then
    configure_tests debug
  else
    echo "Building without optimisation and TLS. The first build takes about two minutes on two cores."
    configure_tests demo -DCMAKE_BUILD_TYPE=Debug -DMAKO_RAFT_CARGO_PROFILE=demo -DMAKO_RAFT_TLS=OFF
  fi
  build_targets kv_server
  server=$(find "$build" -type f -name kv_server -print -quit)
  command=$build/bin/mako-raft
}

# set_arguments INDEX: sets `arguments` to the command line of that replica.
set_arguments() {
  arguments=(env "MAKO_RAFT_DATA_DIR=$data/${names[$1]}" "$server" -f "$data/shard.yml" -P "${names[$1]}" --port $((port + $1)))
}

# Sets `leader` if all three replicas have their ports, and one of them leads.
find_leader() {
  local i
  for i in 0 1 2; do
    kill -0 "${pids[i]}" 2>/dev/null || fail "replica ${names[i]} has stopped: $(tail -n 3 "$data/${names[i]}.log")"
    grep -q 'clients connect to' "$data/${names[i]}.log" || return 1
  done
  for leader in 0 1 2; do
    [[ $(redis-cli -p $((port + leader)) info) != *role:master* ]] || return 0
  done
  return 1
}

command -v redis-cli >/dev/null || need_tools redis-cli=redis-tools
[ -n "$server" ] || build_server
mkdir -p "$data"
exec {lock}<"$data"
flock --nonblock "$lock" || fail "another run uses $data; stop it, or choose another --port and --data"
configuration="site:
  server: [[\"a:$((port + 3))\", \"b:$((port + 4))\", \"c:$((port + 5))\"]]
process: {a: a, b: b, c: c}
host: {a: 127.0.0.1, b: 127.0.0.1, c: 127.0.0.1}"
[ -e "$data/shard.yml" ] || echo "$configuration" >"$data/shard.yml"
grep -qF "\"a:$((port + 3))\"" "$data/shard.yml" || fail "$data was made with another --port; use that one, or another --data"

# A frozen replica has to continue before it can stop.
trap 'for pid in $(jobs -pr); do kill "$pid" || continue; kill -CONT "$pid" || :; done 2>/dev/null; wait' EXIT
trap 'exit 0' INT TERM
for i in 0 1 2; do
  set_arguments "$i"
  : >"$data/${names[i]}.log"
  setpriv --pdeathsig TERM "${arguments[@]}" >>"$data/${names[i]}.log" 2>&1 &
  pids+=($!)
done
deadline=$((SECONDS + 300))
until find_leader; do
  [ "$SECONDS" -lt "$deadline" ] || fail "no replica leads after five minutes; see the logs in $data"
  sleep 0.1
done

set_arguments "$leader"
cat <<END
Three replicas are running, with their data and logs in $data. In another terminal, try:

  redis-cli -c -p $((port + (leader + 1) % 3)) set colour blue

Kill the leader, read the key again, and look at the shard:

  kill -9 ${pids[leader]}
  redis-cli -c -p $((port + (leader + 1) % 3)) get colour
 $(printf ' %q' "$command" status -f "$data/shard.yml")

Bring that replica back:

 $(printf ' %q' "${arguments[@]}")

Ctrl-C stops the replicas that this script has started.
END
wait 2>/dev/null
fail "all replicas have stopped; see the logs in $data"
