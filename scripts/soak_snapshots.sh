#!/usr/bin/env bash
# Long snapshot runs with the Mako-like host of ctest/snapshots. scripts/soak.sh calls this script.
#
#   scripts/soak.sh --recovery [disk|memory]
#       A wiped follower recovers a 1 GB database under 50 MB/s. Needs 4 GB of memory, 40 GB in
#       $TMPDIR and an otherwise idle machine.
#   scripts/soak.sh --faults [disk|memory] [pause|reload] [MINUTES] [--seed N]
#       Random kills, wipes, freezes, transfers and restarts of the whole shard, with fast, slow and failing
#       saves and followers that are 70 % busy (default 30 minutes). The variants run side by side.
#   scripts/soak.sh --busy [disk|memory] [MINUTES]
#       The same load without faults. The shard must never be degraded.
#   scripts/soak.sh --backups [disk|memory]
#       Fifty backups under load and compaction, each restored and compared with the committed log.
#   scripts/soak.sh --backup-faults [--seed N]
#       A hundred backups among kills, wipes, slow links, tight disks and interrupted commands: of a shard on disk, a
#       shard in memory and a cluster, side by side. Each that succeeds without a warning is restored and audited.
#   scripts/soak.sh --upgrade [disk|memory] [--from COMMIT|DIRECTORY]
#       A rolling upgrade and a rollback. The earlier version (by default 6391976, d8e1c2c, d6cc33e, ee264b32,
#       3ac14c7c, 9b1a0a26 and 32ddbe0b in turn) is built from the git history, or in the given source directory.
#       6391976 has no snapshots, so its host is examples/replica.c. From 0.5.0 on, the earlier command and today's
#       also back up each other's replicas.
#   scripts/soak.sh --bank [disk|memory] [MINUTES] [--seed N]
#       The bank under random faults, checks and restored backups (default 30 minutes). The variants run side by side.
#   scripts/soak.sh --cluster [disk|memory] [MINUTES] [--seed N]
#       Ten shards of the bank under random faults (default 30 minutes). The variants run one after the other.
#   scripts/soak.sh --broken-links
#       Two shards on six hosts with 50 ms links. Each link is broken in each direction, and in both. The cluster
#       must serve within 10 s, and survive every stop that the guard allows.
#   scripts/soak.sh --slow-scan
#       The bank with 24 partitions, always on disk and on 50 ms links. A follower scans for a minute, and
#       one is elected late in another scan.
#
# Without a choice of variant, all variants run. With --rtt MS, each mode but --backups runs its replicas on emulated
# links with that round trip; the exit status is 77 if this machine does not allow the emulation.
# With --debug, the debug build of the tests is used instead of a release build. Several calls may run at the same time.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"

mode=${1:-} storages=(disk memory) hosts=(pause reload) minutes=30 seed=$(date +%s) rtt=
releases=(6391976 d8e1c2c d6cc33e ee264b32 3ac14c7c 9b1a0a26 32ddbe0b) build_type=Release cargo_profile=release
case $mode in
  --recovery | --backups | --backup-faults | --faults | --busy | --upgrade | --bank | --cluster | --broken-links) shift ;;
  --slow-scan) rtt=50 && shift ;;
  *) wrong_line "no such option: \"$mode\"" ;;
esac
while [ $# -gt 0 ]; do
  case $mode:$1 in
    --slow-scan:memory | --slow-scan:--rtt) wrong_line "--slow-scan runs on disk and on 50 ms links only" ;;
    --broken-links:memory | --broken-links:--rtt) wrong_line "--broken-links runs on disk and on 50 ms links only" ;;
    --backup-faults:disk | --backup-faults:memory | --backup-faults:--rtt) wrong_line "--backup-faults chooses its own storage and links" ;;
    *:disk | *:memory) storages=("$1") ;;
    *:--debug) build_type=Debug cargo_profile=test ;;
    --backups:--rtt) wrong_line "--backups runs on loopback only" ;;
    *:--rtt) whole_number "${@:1:2}" && rtt=$2 && shift ;;
    --faults:pause | --faults:reload) hosts=("$1") ;;
    --faults:[0-9]* | --busy:[0-9]* | --bank:[0-9]* | --cluster:[0-9]*) whole_number MINUTES "$1" && minutes=$1 ;;
    --faults:--seed | --bank:--seed | --cluster:--seed | --backup-faults:--seed) whole_number "${@:1:2}" && seed=$2 && shift ;;
    --upgrade:--from)
      [ $# -gt 1 ] || wrong_line "--from needs a value"
      releases=("$2")
      shift
      ;;
    *) wrong_line "no such option: \"$1\"" ;;
  esac
  shift
done
if [ "$mode" = --upgrade ]; then
  for from in "${releases[@]}"; do
    [ -d "$from" ] || git -C "$root_dir" cat-file -e "$from^{commit}" 2>/dev/null ||
      wrong_line "there is no commit or directory \"$from\""
  done
fi

# Calls that run at the same time share the build tree, so they take turns to update it.
exclusively() { # COMMAND...
  local lock
  exec {lock}<"$root_dir/scripts/soak_snapshots.sh"
  flock "$lock"
  "$@" {lock}<&-
  exec {lock}<&-
}

# shellcheck disable=SC2119
exclusively need_tools
exclusively build_tests "$build_type" process_test snapshot_host bank_host example_c link_emulator
programs=$build/ctest/snapshots

# Each call gets a network of its own, so the variants can run side by side.
drive() { # ARGUMENT...
  "$build/ctest/process_test/process-test" ${rtt:+--rtt "$rtt"} "$@"
}

# A machine that does not allow the network ends the script here, with status 77.
drive list >/dev/null

# Builds today's host against an earlier library. Sets `old_host`, and `old_level` to that library's highest level.
# From 0.5.0 on, it also builds `$old_host.bank` in that way, and the earlier command as `$old_host.command`.
build_old_host() { # COMMIT|DIRECTORY
  local source=$1 old compile
  if [ -d "$source" ]; then
    old=$programs/old/directory-$(realpath "$source" | cksum | cut -d ' ' -f 1)
    mkdir -p "$old"
  else
    old=$programs/old/$(git -C "$root_dir" rev-parse "$1^{commit}")
    source=$old/source
    mkdir -p "$source"
    git -C "$root_dir" archive "$1" | tar -xf - -C "$source"
  fi
  old_host=$old/host old_level=11
  compile=("${CXX:-g++}" -std=c++14 "$root_dir/ctest/snapshots/host/main.cc"
    "$source/include/mako_raft/raft_main_helper.cc")
  # The snapshot callbacks came with level 2, the pause callbacks after it, the failover callbacks with level 7,
  # clusters with the release that has level 9, host formats with level 10, and published texts with level 11.
  if ! grep -q mako_raft_register_database "$source/include/mako_raft.h"; then
    old_level=0 compile=("${CC:-gcc}" "$root_dir/examples/replica.c")
  elif ! grep -q mako_raft_register_pause "$source/include/mako_raft.h"; then
    old_level=2 compile+=(-DEARLIER_LIBRARY)
  elif ! grep -q mako_raft_register_failover "$source/include/mako_raft.h"; then
    old_level=5
  elif ! grep -q mako_raft_get_cluster "$source/include/mako_raft.h"; then
    old_level=7
  elif ! grep -q mako_raft_set_host_format "$source/include/mako_raft.h"; then
    old_level=9
  elif ! grep -q mako_raft_publish "$source/include/mako_raft.h"; then
    old_level=10
  fi
  cargo build --quiet --locked --profile "$cargo_profile" --workspace --lib \
    --manifest-path "$source/Cargo.toml" --target-dir "$source/target"
  # This replaces the file instead of writing into it, because another call may be running it.
  install "$source/target/${build_type,,}/libmako_raft.so" "$old/libmako_raft.so.0"
  "${compile[@]}" -O1 -pthread -I"$source/include" -o "$old_host.new" \
    "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
  mv "$old_host.new" "$old_host"
  if [ "$old_level" -ge 10 ]; then
    cargo build --quiet --locked --profile "$cargo_profile" --workspace --bin mako-raft \
      --manifest-path "$source/Cargo.toml" --target-dir "$source/target"
    install "$source/target/${build_type,,}/mako-raft" "$old_host.command"
    "${CXX:-g++}" -std=c++14 -O1 -pthread -I"$source/include" -o "$old_host.new" "$root_dir/ctest/snapshots/bank/main.cc" \
      "$source/include/mako_raft/raft_main_helper.cc" "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
    mv "$old_host.new" "$old_host.bank"
  fi
}

# xargs keeps the runs in the foreground, so that Ctrl-C ends them all.
faults() {
  export root_dir build rtt
  export -f drive
  # shellcheck disable=SC2016
  for storage in "${storages[@]}"; do
    for host in "${hosts[@]}"; do echo "$storage $host $minutes $seed"; done
  done | xargs -P 4 -L 1 bash -o pipefail -c 'drive faults "$@" 2>&1 | sed -u "s/^/$1, $2: /"' faults
}

bank() {
  export root_dir build rtt
  export -f drive
  # shellcheck disable=SC2016
  for storage in "${storages[@]}"; do echo "$storage $minutes $seed"; done |
    xargs -P 2 -L 1 bash -o pipefail -c 'drive bank "$@" 2>&1 | sed -u "s/^/$1: /"' bank
}

backup_faults() {
  export root_dir build rtt
  export -f drive
  # shellcheck disable=SC2016
  printf '%s\n' "disk 45 $seed" "memory 30 $seed" "cluster 25 $seed" |
    xargs -P 3 -L 1 bash -o pipefail -c 'drive backup-faults "$@" 2>&1 | sed -u "s/^/$1: /"' backup-faults
}

broken_links() {
  export root_dir build rtt
  export -f drive
  # shellcheck disable=SC2016
  printf '%s\n' forward backward both |
    xargs -P 3 -L 1 bash -o pipefail -c 'drive broken-links "$@" 2>&1 | sed -u "s/^/$1: /"' broken-links
}

case $mode in
  --broken-links) broken_links || { echo "A run failed; its report is above." && exit 1; } ;;
  --backup-faults) backup_faults || { echo "A run failed; its report is above." && exit 1; } ;;
  --slow-scan) drive slow-scan ;;
  --bank) bank || { echo "A run failed; its report is above." && exit 1; } ;;
  --faults) faults || { echo "A run failed; its report is above." && exit 1; } ;;
  --cluster)
    for storage in "${storages[@]}"; do
      echo "== $storage"
      drive cluster "$storage" 10 "$minutes" "$seed"
    done
    ;;
  --busy)
    for storage in "${storages[@]}"; do
      echo "== $storage"
      drive busy "$storage" "$minutes"
    done
    ;;
  --recovery | --backups)
    for storage in "${storages[@]}"; do
      echo "== $storage"
      drive "${mode#--}" "$storage"
    done
    ;;
  --upgrade)
    for from in "${releases[@]}"; do
      exclusively build_old_host "$from"
      for storage in "${storages[@]}"; do
        echo "== from $from, $storage"
        drive upgrade "$storage" "$old_host" "$old_level"
        [ "$old_level" -lt 10 ] || drive backup-releases "$storage" "$old_host.bank" "$old_host.command" "$old_level"
      done
    done
    ;;
esac
