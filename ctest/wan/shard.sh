# shellcheck shell=bash
# Runs three wan_replica processes on the hosts of network.sh. Host 1 leads.

shard_processes=(localhost p1 p2)
shard_partitions=24
shard_status_port=18000
# The last answer of each replica: ${state[HOST.NAME]}. wan_replica.cc has the names.
declare -A state

fail() {
  echo "$1" >&2
  exit 1
}

shard_file() {
  local partition host sites
  printf 'mode: {cc: occ, ab: raft}\nsite:\n  server:\n'
  for ((partition = 1; partition <= shard_partitions; partition++)); do
    sites=
    for host in 1 2 3; do sites+="${sites:+, }\"s$((host * 100 + partition)):$((17000 + host * 100 + partition))\""; done
    echo "    - [$sites]"
  done
  echo process:
  for host in 1 2 3; do
    for ((partition = 1; partition <= shard_partitions; partition++)); do
      echo "  s$((host * 100 + partition)): ${shard_processes[host - 1]}"
    done
  done
  echo host:
  for host in 1 2 3; do echo "  ${shard_processes[host - 1]}: 10.77.0.$host"; done
}

# shard_start WAN_REPLICA DIRECTORY [SHAPE [SNAPSHOT_MB]]: returns once host 1 leads and all replicas have joined.
shard_start() {
  shard_program=$1 shard_directory=$2 shard_shape=${3:-random} shard_snapshot_mb=${4:-0}
  shard_file >"$shard_directory/shard.yml"
  local host
  for host in 3 2 1; do replica_start "$host"; done
  wait_until 30 shard_is_ready || fail "the shard did not form within 30 s"
}

shard_is_ready() {
  ask_all state
  ((state[1.leads] && state[2.database] == 1 && state[3.database] == 1))
}

# replica_start HOST [SHAPE]
replica_start() {
  local name=${shard_processes[$1 - 1]} commands answers
  local path=$shard_directory/$name
  mkfifo "$path.in" "$path.out"
  # Opened for reading too, so that a command to a dead replica raises no SIGPIPE.
  exec {commands}<>"$path.in" {answers}<>"$path.out"
  MAKO_RAFT_CONTROL_PORT=$shard_status_port MAKO_RAFT_CONTROL_SOCKET=off \
    start_on_host "$1" "$shard_program" "${2:-$shard_shape}" "$shard_snapshot_mb" \
    -f "$shard_directory/shard.yml" -P "$name" <"$path.in" >"$path.out" 2>>"$path.log"
  replica_pids[$1]=$! replica_commands[$1]=$commands replica_answers[$1]=$answers
  rm "$path.in" "$path.out"
}

# replica_kill HOST
replica_kill() {
  kill -KILL "${replica_pids[$1]}"
  wait "${replica_pids[$1]}" 2>/dev/null || true
}

# ask HOST COMMAND...: sends a command and stores the answer in `state`.
ask() {
  local words word
  echo "${*:2}" >&"${replica_commands[$1]}"
  read -r -t 20 -u "${replica_answers[$1]}" -a words || fail "${shard_processes[$1 - 1]} has exited or hangs"
  for word in "${words[@]}"; do state[$1.${word%=*}]=${word#*=}; done
}

ask_all() {
  local host
  for host in 1 2 3; do ask "$host" "$@"; done
}

# wait_until SECONDS COMMAND...: fails if the command has not succeeded by then.
wait_until() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < deadline)) || return 1
    sleep 0.2
  done
}

# shard_drain: stops the load and waits until every replica has every log, or none has received one for 10 s.
# Sets `wrong_logs` and `missing_logs` to the counts of the worst replica.
shard_drain() {
  local host total previous=-1 deadline
  ask 1 stop
  for (( ; ; )); do
    ask_all state
    total=0 wrong_logs=0 missing_logs=0
    for host in 1 2 3; do
      local missing=$((state[1.submitted] - state[$host.delivered]))
      local wrong=$((state[$host.wrong] + (missing < 0 ? -missing : 0)))
      total=$((total + state[$host.delivered]))
      missing_logs=$((missing > missing_logs ? missing : missing_logs))
      wrong_logs=$((wrong > wrong_logs ? wrong : wrong_logs))
    done
    ((total == previous)) || previous=$total deadline=$((SECONDS + 10))
    ((missing_logs > 0 && SECONDS < deadline)) || return 0
    sleep 0.2
  done
}

# shard_print_logs DIRECTORY
shard_print_logs() {
  local log
  for log in "$1"/*.log; do
    [ ! -s "$log" ] || tail -v -n 6 "$log" >&2
  done
}
