# shellcheck shell=bash
# Runs three wan_replica processes on the hosts of network.sh. Host 1 leads.
# shellcheck source=ctest/launcher.sh
. "$(dirname "${BASH_SOURCE[0]}")/../launcher.sh"

shard_partitions=24
# If this is the path of wan_reader, host 3 runs that program.
shard_reader=
# The last answer of each replica: ${state[HOST.NAME]}. wan_replica.cc has the names.
declare -A state

# shard_start WAN_REPLICA DIRECTORY: returns once host 1 leads and all replicas have joined.
shard_start() {
  shard_program=$1 shard_directory=$2
  launcher_init "$shard_directory"
  shard_file "$shard_partitions" 10.77.0.{1,2,3} >"$shard_directory/shard.yml"
  local host
  for host in 3 2 1; do host_start_replica "$host"; done
  wait_until 30 shard_is_ready || fail "the shard did not form within 30 s"
}

shard_is_ready() {
  ask_all state
  ((state[1.leads] && state[2.database] == 1 && state[3.database] == 1))
}

# host_start_replica HOST [SHAPE]
host_start_replica() {
  local name=${shard_processes[$1 - 1]} host_prefix=() program=$shard_program
  [ "$1" != 3 ] || program=${shard_reader:-$program}
  set_host_prefix "$1"
  MAKO_RAFT_CONTROL_SOCKET=off \
    replica_start "$name" "${host_prefix[@]}" "$program" "${2:-random}" 0 \
    -f "$shard_directory/shard.yml" -P "$name"
}

# host_kill_replica HOST
host_kill_replica() {
  replica_kill "${shard_processes[$1 - 1]}"
}

# ask HOST COMMAND...: sends a command and stores the answer in `state`. Replicas print nothing but answers.
ask() {
  local name=${shard_processes[$1 - 1]} words word
  replica_send "$name" "${*:2}"
  read -r -t 20 -u "$replica_output" -a words || fail "$name has exited or hangs"
  [ "${words[0]}" = "$name" ] || fail "expected an answer from $name, but read: ${words[*]}"
  for word in "${words[@]:1}"; do state[$1.${word%=*}]=${word#*=}; done
}

ask_all() {
  local host
  for host in 1 2 3; do ask "$host" "$@"; done
}

# read_on_follower: fails unless host 3 has, after a read barrier, every log that the leader had delivered before it.
read_on_follower() {
  ask 1 state
  ask 3 read
  ((state[3.delivered] >= state[1.delivered])) ||
    fail "after a read barrier the follower has ${state[3.delivered]} logs, but the leader had ${state[1.delivered]}"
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
