# shellcheck shell=bash
# Starts, awaits and kills the replicas of every shell test and of the wide-area benchmark.
#
#   . ctest/launcher.sh
#   launcher_init DIRECTORY          the standard error of a replica goes to DIRECTORY/NAME.log
#   replica_start p1 PROGRAM -f shard.yml -P p1
#   replica_send p1 "a line"         writes to its standard input
#   read -r -u "$replica_output"     the standard output of all replicas, as lines "NAME LINE"
#   replica_kill p1

declare -A replica_pids=() replica_inputs=()

# Mako's names for the processes of a shard.
shard_processes=(localhost p1 p2)

fail() { # MESSAGE
  echo "$1" >&2
  exit 1
}

# wait_until SECONDS COMMAND...: fails if the command has not succeeded by then.
wait_until() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < deadline)) || return 1
    sleep 0.2
  done
}

# Prints a random loopback address. Tests that run at the same time can then use the same ports.
loopback_address() {
  echo "127.$((RANDOM % 200 + 20)).$((RANDOM % 256)).$((RANDOM % 200 + 20))"
}

# shard_file PARTITIONS ADDRESS ADDRESS ADDRESS: prints the configuration of a shard of three replicas.
shard_file() {
  local partitions=$1 addresses=("${@:2}") partition host sites
  printf 'mode: {cc: occ, ab: raft}\nsite:\n  server:\n'
  for ((partition = 1; partition <= partitions; partition++)); do
    sites=
    for host in 1 2 3; do sites+="${sites:+, }\"s$((host * 100 + partition)):$((17000 + host * 100 + partition))\""; done
    echo "    - [$sites]"
  done
  echo process:
  for host in 1 2 3; do
    for ((partition = 1; partition <= partitions; partition++)); do
      echo "  s$((host * 100 + partition)): ${shard_processes[host - 1]}"
    done
  done
  echo host:
  for host in 1 2 3; do echo "  ${shard_processes[host - 1]}: ${addresses[host - 1]}"; done
}

launcher_init() { # DIRECTORY
  launcher_directory=$1
  rm -f "$1/output"
  mkfifo "$1/output"
  exec {replica_output}<>"$1/output"
}

replica_start() { # NAME COMMAND...
  local name=$1 path=$launcher_directory/$1 reader writer
  replica_close_input "$name"
  mkfifo "$path.input"
  # The writer is also open for reading, so that a line sent to a dead replica raises no SIGPIPE.
  # shellcheck disable=SC2094
  exec {writer}<>"$path.input" {reader}<"$path.input"
  rm "$path.input"
  replica_inputs[$name]=$writer
  (
    # An inherited writer would keep a replica from seeing the end of its input.
    for writer in "${replica_inputs[@]}" "$replica_output"; do exec {writer}>&-; done
    exec "${@:2}" <&"$reader" > >(exec sed -u "s/^/$name /" >"$launcher_directory/output") 2>>"$path.log"
  ) &
  replica_pids[$name]=$!
  exec {reader}<&-
}

replica_send() { # NAME LINE
  echo "$2" >&"${replica_inputs[$1]}"
}

replica_close_input() { # NAME
  local writer=${replica_inputs[$1]-}
  [ -z "$writer" ] || exec {writer}>&-
  unset "replica_inputs[$1]"
}

# replica_kill NAME: returns once the process is gone and its ports are free. Fails if it had already exited.
replica_kill() {
  local pid=${replica_pids[$1]}
  unset "replica_pids[$1]"
  # The redirection hides bash's report of the signal.
  { kill -KILL "$pid" && { wait "$pid" || true; }; } 2>/dev/null && return
  echo "$1 had already exited" >&2
  return 1
}

replica_kill_all() {
  local name
  for name in "${!replica_pids[@]}"; do replica_kill "$name" || true; done
}

# replica_stop NAME...: closes their input, and requires each to exit with status 0.
replica_stop() {
  local name pid
  for name in "$@"; do replica_close_input "$name"; done
  for name in "$@"; do
    pid=${replica_pids[$name]}
    wait "$pid" || fail "$name exited with status $?"
    unset "replica_pids[$name]"
  done
}

# print_logs DIRECTORY LINES: prints the end of each log in the directory, for a failure report.
print_logs() {
  local log
  for log in "$1"/*.log; do
    [ ! -s "$log" ] || tail -v -n "$2" "$log" >&2
  done
}
