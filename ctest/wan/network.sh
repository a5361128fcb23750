# shellcheck shell=bash
# Three hosts, 10.77.0.1 to 10.77.0.3, joined by link_emulator. They have no route to anything else.
#
#   . ctest/wan/network.sh
#   network_isolate "$@"                 first, because it starts the script again
#   network_start PATH_OF_LINK_EMULATOR
#   network_links 50                     a round trip of 50 ms between all hosts
#   network_link 1 3 150 200 0.1         150 ms, 200 Mbit/s and 0.1 % loss between hosts 1 and 3
#   on_host 1 ping 10.77.0.2

network_hosts=(1 2 3)

# network_skip REASON: exits with the status that ctest reports as "skipped".
network_skip() {
  echo "Skipped: $1" >&2
  exit 77
}

# network_isolate "$@": starts the calling script again as the first process of a PID namespace, so that the kernel ends
# everything it started when it exits or is killed. Process ids in the script are those of that namespace.
network_isolate() {
  if [ $$ -eq 1 ] && [ -n "${MAKO_WAN_ISOLATED-}" ]; then
    # The first process of a namespace ignores the signals for which it has no handler.
    trap 'exit 130' INT
    trap 'exit 143' TERM
    return
  fi
  PATH=$PATH:/usr/sbin:/sbin
  local program
  for program in unshare nsenter setpriv ip; do
    command -v "$program" >/dev/null || network_skip "$program is not installed (Debian: util-linux, iproute2)"
  done
  local isolate=(unshare --net --pid --fork --kill-child --mount-proc) error
  [ "$(id -u)" -eq 0 ] || isolate+=(--map-root-user)
  error=$("${isolate[@]}" ip tuntap add mode tun 2>&1) ||
    network_skip "the emulated network needs /dev/net/tun and the right to create namespaces: $error"
  # Not with exec, because unshare ignores SIGTERM while it waits.
  MAKO_WAN_ISOLATED=1 setpriv --pdeathsig KILL "${isolate[@]}" "$BASH" "$0" "$@"
  exit
}

# network_start LINK_EMULATOR: creates the hosts. The links start without delay, rate limit or loss.
network_start() {
  local pipes host
  pipes=$(mktemp -d)
  mkfifo "$pipes/commands" "$pipes/answers"
  "$1" "${#network_hosts[@]}" <"$pipes/commands" >"$pipes/answers" &
  exec {network_commands}>"$pipes/commands" {network_answers}<"$pipes/answers"
  rm -r "$pipes"
  read -r -u "$network_answers" -a network_namespaces || {
    echo "$1 did not start" >&2
    exit 1
  }
  for host in "${network_hosts[@]}"; do
    # A new namespace inherits the machine's TCP buffer limits. These are Linux's long-standing defaults.
    on_host "$host" sh -ec "
      ip link set lo up
      ip address add 10.77.0.$host/32 dev wan
      ip link set wan txqueuelen 5000 up
      ip route add 10.77.0.0/29 dev wan congctl cubic
      echo 4096 16384 4194304 >/proc/sys/net/ipv4/tcp_wmem
      echo 4096 131072 6291456 >/proc/sys/net/ipv4/tcp_rmem" || exit 1
  done
}

# network_direction FROM TO ROUND_TRIP_MS [MBIT_PER_S [LOSS_PERCENT]]: configures one direction, also while it is in use.
# A rate of 0 is unlimited, and a loss of 100 cuts the direction silently.
network_direction() {
  echo "$1 $2 $3 ${4:-0} ${5:-0}" >&"$network_commands"
  read -r -u "$network_answers" _ || exit 1
}

# network_link HOST HOST ROUND_TRIP_MS [MBIT_PER_S [LOSS_PERCENT]]: configures both directions.
network_link() {
  network_direction "$1" "$2" "${@:3}"
  network_direction "$2" "$1" "${@:3}"
}

# network_links ROUND_TRIP_MS [MBIT_PER_S [LOSS_PERCENT]]: configures all links.
network_links() {
  network_link 1 2 "$@"
  network_link 1 3 "$@"
  network_link 2 3 "$@"
}

# on_host HOST COMMAND...
on_host() {
  nsenter --net="${network_namespaces[$1 - 1]}" "${@:2}"
}

# set_host_prefix HOST: sets the array `host_prefix` to the words that run a long-lived command on that host.
# The command runs at a lower priority than the emulator. A real link does not wait for a CPU, and a starved emulator would add delay and loss.
set_host_prefix() {
  # shellcheck disable=SC2034 # The caller reads it.
  host_prefix=(nice -n 10 nsenter --net="${network_namespaces[$1 - 1]}")
}
