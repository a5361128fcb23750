#!/usr/bin/env bash
# Long snapshot runs with the Mako-like host of ctest/snapshots. scripts/soak.sh calls this script.
#
#   scripts/soak.sh --recovery [disk|memory]
#       A wiped follower recovers a 1 GB database under 50 MB/s. Needs 4 GB of memory, 40 GB in
#       $TMPDIR and an otherwise idle machine.
#   scripts/soak.sh --faults [disk|memory] [pause|reload] [MINUTES] [--seed N]
#       Random kills, wipes, freezes and transfers (default 30 minutes). The variants run side by side.
#   scripts/soak.sh --backups [disk|memory]
#       Fifty backups under load and compaction, each restored and compared with the committed log.
#   scripts/soak.sh --upgrade [disk|memory] [--from COMMIT|DIRECTORY]
#       A rolling upgrade and a rollback. The earlier version (default d8e1c2c) is built from the git
#       history, or in the given source directory.
#
# Without a choice of variant, all variants run. With --rtt MS, each mode but --backups runs its replicas on emulated
# links with that round trip; the exit status is 77 if this machine does not allow the emulation.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"

mode=${1:-} storages=(disk memory) hosts=(pause reload) minutes=30 seed=$(date +%s) from=d8e1c2c rtt=
case $mode in
  --recovery | --backups | --faults | --upgrade) shift ;;
  *) wrong_line "no such option: \"$mode\"" ;;
esac
while [ $# -gt 0 ]; do
  case $mode:$1 in
    *:disk | *:memory) storages=("$1") ;;
    --backups:--rtt) wrong_line "--backups runs on loopback only" ;;
    *:--rtt) whole_number "${@:1:2}" && rtt=$2 && shift ;;
    --faults:pause | --faults:reload) hosts=("$1") ;;
    --faults:[0-9]*) whole_number MINUTES "$1" && minutes=$1 ;;
    --faults:--seed) whole_number "${@:1:2}" && seed=$2 && shift ;;
    --upgrade:--from)
      [ $# -gt 1 ] || wrong_line "--from needs a value"
      from=$2
      shift
      ;;
    *) wrong_line "no such option: \"$1\"" ;;
  esac
  shift
done
if [ "$mode" = --upgrade ] && [ ! -d "$from" ]; then
  commit=$(git -C "$root_dir" rev-parse --verify --quiet "$from^{commit}") ||
    wrong_line "there is no commit or directory \"$from\""
fi

# shellcheck disable=SC2119
need_tools
build_tests Release snapshot_test link_emulator
programs=$build/ctest/snapshots

# Each call gets a network of its own, so the variants can run side by side.
in_network() { # COMMAND...
  if [ -n "$rtt" ]; then
    "$root_dir/ctest/network/with_network.sh" "$build/ctest/wan/link_emulator" "$rtt" "$@"
  else
    "$@"
  fi
}

drive() { # ARGUMENT...
  in_network "$programs/snapshot-test" "$programs/snapshot_host" "$build/bin/mako-raft" "$@"
}

# A machine that does not allow the network ends the script here, with status 77.
in_network true

# Builds today's host against the earlier library, as $old/snapshot_host.
build_old_host() {
  old=$programs/old
  mkdir -p "$old"
  if [ -n "${commit:-}" ]; then
    from=$old/$commit
    mkdir -p "$from"
    git -C "$root_dir" archive "$commit" | tar -xf - -C "$from"
  fi
  cargo build --quiet --locked --release --workspace --lib \
    --manifest-path "$from/Cargo.toml" --target-dir "$from/target"
  cp "$from/target/release/libmako_raft.so" "$old/libmako_raft.so.0"
  "${CXX:-g++}" -std=c++14 -O1 -pthread -DEARLIER_LIBRARY -I"$from/include" -o "$old/snapshot_host" \
    "$root_dir/ctest/snapshots/host/main.cc" "$from/include/mako_raft/raft_main_helper.cc" \
    "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
}

# xargs keeps the runs in the foreground, so that Ctrl-C ends them all.
faults() {
  export root_dir programs build rtt
  export -f in_network drive
  # shellcheck disable=SC2016
  for storage in "${storages[@]}"; do
    for host in "${hosts[@]}"; do echo "$storage $host $minutes $seed"; done
  done | xargs -P 4 -L 1 bash -o pipefail -c 'drive faults "$@" 2>&1 | sed -u "s/^/$1, $2: /"' faults
}

case $mode in
  --faults) faults || { echo "A run failed; its report is above." && exit 1; } ;;
  --recovery | --backups)
    for storage in "${storages[@]}"; do
      echo "== $storage"
      drive "${mode#--}" "$storage"
    done
    ;;
  --upgrade)
    build_old_host
    for storage in "${storages[@]}"; do
      echo "== $storage"
      drive upgrade "$storage" "$old/snapshot_host"
    done
    ;;
esac
