# shellcheck shell=bash
# Sourced by the tests that type into replicas and read what they print. Creates the directory `work`, and at the end
# kills the replicas, prints their logs after a failure, and removes it.
# shellcheck source=ctest/launcher.sh
. "$(dirname "${BASH_SOURCE[0]}")/../launcher.sh"

work=$(mktemp -d)
address=$(loopback_address)
launcher_init "$work"

clean_up() { # EXIT_STATUS
  replica_kill_all
  [ "$1" -eq 0 ] || print_logs "$work" 40
  rm -rf "$work"
}
trap 'clean_up $?' EXIT

# use_shard_file FILE: the examples are tested with the file that is shipped with them, on this test's address.
use_shard_file() {
  sed "s/127\.0\.0\.1/$address/" "$1" >"$work/shard.yml"
}

# start NAME ARGUMENT...: starts `program` with Mako's arguments.
start() {
  replica_start "$1" "${program:?}" -f "$work/shard.yml" -P "$@"
}

# expect PATTERN...: waits until a line has come for each, in any order. `who` printed the last of them, and `what` is it.
expect() {
  local line came=()
  while [ $# -gt 0 ]; do
    if ! read -r -t "${patience:-30}" -u "$replica_output" line; then
      echo "no line \"$1\" came in ${patience:-30} s, but:"
      printf '  %s\n' "${came[@]}"
      exit 1
    fi
    came+=("$line")
    local pattern rest=()
    for pattern in "$@"; do [[ $line =~ ^$pattern$ ]] || rest+=("$pattern"); done
    set -- "${rest[@]}"
  done
  # shellcheck disable=SC2034
  who=${line%% *} what=${line#* }
}

# agree LEADER LINE PREFIX: types the line into the leader, and waits until all three replicas have printed the same
# "PREFIXslot N: ...", which is left in `what`. A restarted replica also prints the earlier slots that it replays.
agree() {
  local -A said=()
  local slot="" name
  replica_send "$1" "$2"
  for name in "$1" localhost p1 p2; do
    while [ -z "${said[$name $slot]:-}" ]; do
      expect ".* $3slot [0-9]*: .*"
      said[$who ${what%%:*}]=$what
      [ "$who" != "$1" ] || slot=${what%%:*}
    done
    what=${said[$1 $slot]}
    [ "${said[$name $slot]}" = "$what" ] || { echo "$1 has \"$what\", but $name has \"${said[$name $slot]}\"" && exit 1; }
  done
}
