# Sourced by the tests of the examples: terminals for replicas, into which they type and from which they read.
# Asks for: program, shard.
# shellcheck shell=bash
work=$(mktemp -d)
declare -A pid keyboard
end() {
  for name in "${!pid[@]}"; do kill -9 "${pid[$name]}" 2>/dev/null || true; done
  wait 2>/dev/null
  rm -rf "$work"
}
trap end EXIT

# An address of this test's own, so that others may use the same ports.
address=127.$((RANDOM % 200 + 20)).$((RANDOM % 256)).$((RANDOM % 200 + 20))
# shellcheck disable=SC2154
sed "s/127\.0\.0\.1/$address/" "$shard" >"$work/shard.yml"

# All that the replicas print comes through here, as "NAME LINE".
mkfifo "$work/printed"
exec {printed}<>"$work/printed"

start() { # NAME ARGUMENT...
  local fd name=$1
  shift
  rm -f "$work/$name"
  mkfifo "$work/$name"
  exec {fd}<>"$work/$name"
  keyboard[$name]=$fd
  (
    # Else it would keep the keyboards open, its own too.
    for fd in "${keyboard[@]}" "$printed"; do exec {fd}>&-; done
    # shellcheck disable=SC2154
    exec "$program" -f "$work/shard.yml" -P "$name" "$@" <"$work/$name" \
      > >(exec sed -u "s/^/$name /" >"$work/printed") 2>>"$work/$name.log"
  ) &
  pid[$name]=$!
}

kill_one() { # NAME
  # Bash would report its end.
  disown "${pid[$1]}"
  kill -9 "${pid[$1]}"
  # Until then its port is taken.
  tail --pid="${pid[$1]}" -f /dev/null
}

type_into() { # NAME LINE
  echo "$2" >&"${keyboard[$1]}"
}

# expect PATTERN...: waits until a line has come for each, in any order. `who` printed the last of them, and `what` is it.
expect() {
  local line came=()
  while [ $# -gt 0 ]; do
    if ! read -r -t "${patience:-30}" -u "$printed" line; then
      echo "no line \"$1\" came in ${patience:-30} s, but:"
      printf '  %s\n' "${came[@]}"
      tail -n 20 "$work"/*.log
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
  type_into "$1" "$2"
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

end_all() { # NAME...
  local name fd
  for name in "$@"; do
    fd=${keyboard[$name]}
    exec {fd}>&-
  done
  for name in "$@"; do wait "${pid[$name]}"; done
}
