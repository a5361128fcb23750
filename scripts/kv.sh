#!/usr/bin/env bash
# Runs three replicas of examples/kv_server in the background on this machine.
#   scripts/kv.sh [ACTION] [--port PORT] [--data DIRECTORY] [--server PROGRAM [--mako-raft PROGRAM]]
#     start         starts the replicas that are not running, and is the default
#     kill-leader   kills the leader, waits for its successor, and restarts the killed replica
#     stop          stops the replicas
# Clients use PORT (7379) and the next two ports, and the replicas the three after those. The data stays in DIRECTORY
# (build/kv/PORT) for the next start. Without --server, a start installs what is missing and builds the server.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"
# An installer must not consume the lines that were pasted after this one.
exec </dev/null

action='' port=7379 data='' server='' command=mako-raft options=()
while [ $# -gt 0 ]; do
  case "$1" in
    start | kill-leader | stop)
      [ -z "$action" ] || wrong_line "takes one action, not both $action and $1"
      action=$1
      shift
      continue
      ;;
    --port) port=${2:-} options+=("${@:1:2}") ;;
    --data) data=${2:-} options+=("${@:1:2}") ;;
    --server) server=${2:-} ;;
    --mako-raft) command=${2:-} ;;
    *) wrong_line "no such action or option: \"$1\"" ;;
  esac
  [ -n "${2:-}" ] || wrong_line "$1 needs a value"
  shift 2
done
[[ $port =~ ^[1-9][0-9]{0,4}$ && $port -le 65530 ]] || wrong_line "--port must be from 1 to 65530, not \"$port\""
data=$(realpath -m -- "${data:-$root_dir/build/kv/$port}")
names=(a b c)

fail() {
  echo "kv.sh: $1" >&2
  exit 1
}

build_server() {
  need_libevent redis-cli=redis-tools
  if [ -x "$root_dir/build/debug/bin/mako-raft" ]; then
    configure_tests debug
  else
    echo "Building without optimisation and TLS. The first build takes about three minutes on two cores."
    configure_tests demo -DCMAKE_BUILD_TYPE=Debug -DMAKO_RAFT_CARGO_PROFILE=demo -DMAKO_RAFT_TLS=OFF
  fi
  build_targets kv_server
  server=$(find "$build" -type f -name kv_server -print -quit)
  command=$build/bin/mako-raft
}

lock_directory() {
  [ -e "$data/shard.yml" ] || fail "there is no shard in $data; start one, or give the --port and --data of its start"
  grep -qF "\"a:$((port + 3))\"" "$data/shard.yml" || fail "$data was made with another --port; use that one, or another --data"
  exec {lock}<"$data"
  flock --nonblock "$lock" || fail "another run of this script uses $data; wait until it has ended"
}

# link_program NAME PROGRAM OPTION: lets kill-leader use the same programs as the start.
link_program() {
  local program
  program=$(type -P -- "$2") || fail "there is no program \"$2\"; give its path with $3"
  [ "$program" -ef "$data/$1" ] || ln -sfT "$(realpath -- "$program")" "$data/$1"
}

# A replica inherits a lock on its pid file, so a stale file never leads to another process.
is_running() {
  ! flock --nonblock "$data/${names[$1]}.pid" true
}

start_replica() {
  local path=$data/${names[$1]}
  {
    flock 9
    MAKO_RAFT_DATA_DIR=$path "$data/kv_server" -f "$data/shard.yml" -P "${names[$1]}" --port $((port + $1)) {lock}<&- &
    echo $! >&9
  } 9>"$path.pid" >"$path.log" 2>&1
}

# end_replica INDEX SIGNAL
end_replica() {
  is_running "$1" || return 0
  local file=$data/${names[$1]}.pid
  # A frozen replica has to continue before it can stop.
  { kill -CONT "$(<"$file")" && kill "-$2" "$(<"$file")"; } 2>/dev/null || :
  flock --wait 60 "$file" true || fail "replica ${names[$1]} (process $(<"$file")) has not stopped after a minute"
}

# ask INDEX COMMAND...
ask() {
  timeout --foreground 10 redis-cli -p $((port + $1)) "${@:2}" 2>/dev/null
}

# have_ports INDEX...
have_ports() {
  local i
  for i; do
    is_running "$i" || fail "replica ${names[i]} has stopped: $(tail -n 3 "$data/${names[i]}.log")"
    grep -q 'clients connect to' "$data/${names[i]}.log" || return 1
  done
}

create_shard() {
  local output
  until have_ports 0 1 2; do sleep 0.02; done
  output=$("$data/mako-raft" init -f "$data/shard.yml" --if-not-exists 2>&1) || fail "$output"
  rm "$data/needs-init"
}

# find_leader INDEX...: sets `leader` if these replicas have their ports, and agree that one of them leads.
find_leader() {
  local i
  have_ports "$@" || return 1
  for leader; do
    [[ $(ask "$leader" info) == *role:master* ]] || continue
    for i; do
      # The fourth line is the leader's port.
      [ "$(ask "$i" cluster slots | sed -n 4p)" = $((port + leader)) ] || return 1
    done
    return 0
  done
  return 1
}

await_leader() {
  local deadline=$((SECONDS + 300))
  until find_leader "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || fail "the replicas agree on no leader after five minutes; see the logs in $data"
    sleep 0.1
  done
}

start() {
  local i
  [ -n "$server" ] || build_server
  command -v redis-cli >/dev/null || need_tools redis-cli=redis-tools
  mkdir -p "$data"
  # Only a shard that this script has laid out is created. Replicas that have lost their directories wait.
  [ -e "$data/shard.yml" ] || touch "$data/needs-init"
  [ -e "$data/shard.yml" ] || cat >"$data/shard.yml" <<END
site:
  server: [["a:$((port + 3))", "b:$((port + 4))", "c:$((port + 5))"]]
process: {a: a, b: b, c: c}
host: {a: 127.0.0.1, b: 127.0.0.1, c: 127.0.0.1}
raft: {preferred_leader: none}
END
  lock_directory
  link_program kv_server "$server" --server
  link_program mako-raft "$command" --mako-raft

  # A start that fails leaves no new process behind.
  trap 'jobs -pr | xargs -r kill 2>/dev/null || :; wait' EXIT
  for i in 0 1 2; do
    is_running "$i" || start_replica "$i"
  done
  [ ! -e "$data/needs-init" ] || create_shard
  await_leader 0 1 2
  trap - EXIT
  cat <<END
Three replicas are running, and ${names[leader]} leads on port $((port + leader)). Their data and logs are in $data.
Open a prompt, look at the shard, kill its leader, or stop it:

  redis-cli -c -p $port
 $(printf ' %q' "$command" status -f "$data/shard.yml")
 $(printf ' %q' "$0" kill-leader "${options[@]}")
 $(printf ' %q' "$0" stop "${options[@]}")

END
}

kill_leader() {
  local i status killed
  lock_directory
  for i in 0 1 2; do
    is_running "$i" || fail "replica ${names[i]} is not running; use the action start first"
  done
  # A replica that has just joined may not vote yet.
  status=$("$data/mako-raft" status -f "$data/shard.yml" --wait 60 2>&1) || fail "the shard cannot lose a replica:"$'\n'"$status"
  await_leader 0 1 2
  killed=$leader
  end_replica "$killed" KILL
  echo "Killed the leader ${names[killed]} on port $((port + killed)) with SIGKILL."
  await_leader $(((killed + 1) % 3)) $(((killed + 2) % 3))
  echo "The other two have elected ${names[leader]} on port $((port + leader))."
  # redis-cli reconnects only to the address that it used last, which is that of the killed leader.
  start_replica "$killed"
  await_leader 0 1 2
  echo "Restarted ${names[killed]}. If an open prompt reports the closed connection, repeat the command."
}

stop() {
  local i
  lock_directory
  for i in 0 1 2; do end_replica "$i" TERM; done
  echo "The replicas have stopped. Their data stays in $data."
}

case "${action:-start}" in
  start) start ;;
  kill-leader) kill_leader ;;
  stop) stop ;;
esac
