#!/usr/bin/env bash
# The long campaigns. ctest/README.md says what each one checks.
#
# The simulator, on every profile in turn, with new seeds on every core:
#   scripts/soak.sh [MINUTES]                              default 60
#
# Hosts like Mako, with snapshots or with the watermark. Without disk or memory, both variants run:
#   scripts/soak.sh --faults [disk|memory] [pause|reload] [MINUTES] [--seed N]    default 30 minutes, as below
#   scripts/soak.sh --busy [disk|memory] [MINUTES]
#   scripts/soak.sh --bank | --cluster [disk|memory] [MINUTES] [--seed N]
#   scripts/soak.sh --recovery | --backups [disk|memory]
#   scripts/soak.sh --backup-faults [--seed N]
#   scripts/soak.sh --upgrade [disk|memory] [--from COMMIT|DIRECTORY]             default: from the last release
#   scripts/soak.sh --broken-links | --slow-scan
# With --debug, these use the build of the tests instead of a release build. With --rtt MS, all but the backups and the
# last two run on emulated links; the exit status is 77 if this machine does not allow that. Several may run at once.
#
# Mako's C++ functions under random faults, until the first failed check:
#   scripts/soak.sh --processes [MINUTES] [--rounds N] [--history H] [--seed S] [--memory|--durable] [--only FAULT] [--plain]
#   scripts/soak.sh --processes --planted
#
# A shard in memory under load:
#   scripts/soak.sh --returns [COUNT]                      default 100
#   scripts/soak.sh --volume [MINUTES]                     default 60
#
# The examples:
#   scripts/soak.sh --disk [MINUTES] [MEGABYTES]           table.c, by default 60 minutes with 200 MB
#   scripts/soak.sh --rebuild | --transfer [MEGABYTES]     table.c, by default with 2000 MB
#   scripts/soak.sh --git-dependency                       kv.rs
#   KV_SERVER=PROGRAM scripts/soak.sh --kv-endurance [MINUTES] | --kv-faults [COUNT]    default 30; both take --help
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"
# shellcheck source=scripts/old_hosts.sh
. "$root_dir/scripts/old_hosts.sh"
target_dir=${CARGO_TARGET_DIR:-$root_dir/target}
seed=$(date +%s) rtt='' build_type=Release cargo_profile=release

no_more() {
  [ $# -eq 0 ] || wrong_line "nothing is done with \"$1\""
}

cargo_build() { # ARGUMENT...
  need_cargo
  env -C "$root_dir" cargo build --quiet --locked --workspace "$@"
}

# Calls that run at the same time share the build tree, so they take turns to update it.
exclusively() { # COMMAND...
  local lock
  exec {lock}<"$root_dir/scripts/soak.sh"
  flock "$lock"
  "$@" {lock}<&-
  exec {lock}<&-
}

build_driver() { # BUILD_TYPE TARGET...
  exclusively need_tools
  exclusively build_tests "$1" process_test "${@:2}"
  driver=$build/ctest/process_test/process-test
}

# Each call gets a network of its own.
drive() { # ARGUMENT...
  "$driver" ${rtt:+--rtt "$rtt"} "$@"
}

# Runs the subcommand for all lines of arguments at once. xargs keeps them in the foreground, so that Ctrl-C ends them.
side_by_side() { # SUBCOMMAND LINE...
  export driver rtt
  export -f drive
  # shellcheck disable=SC2016
  printf '%s\n' "${@:2}" | xargs -P 0 -L 1 bash -o pipefail -c 'drive "$0" "$@" 2>&1 | sed -u "s/^/$*: /"' "$1" ||
    { echo "A run failed; its report is above." && exit 1; }
}

for_each_storage() { # SUBCOMMAND ARGUMENT...
  local storage
  for storage in "${storages[@]}"; do
    echo "== $1, $storage"
    drive "$1" "$storage" "${@:2}"
  done
}

parse_host_options() { # MODE OPTION...
  local mode=$1
  storages=(disk memory) hosts=(pause reload) minutes=30
  release=ccefb104
  while shift && [ $# -gt 0 ]; do
    case $mode:$1 in
      --slow-scan:memory | --slow-scan:--rtt | --broken-links:memory | --broken-links:--rtt)
        wrong_line "$mode runs on disk and on 50 ms links only"
        ;;
      --backup-faults:disk | --backup-faults:memory | --backup-faults:--rtt) wrong_line "$mode chooses its own storage and links" ;;
      --backups:--rtt) wrong_line "$mode runs on loopback only" ;;
      *:disk | *:memory) storages=("$1") ;;
      *:--debug) build_type=Debug cargo_profile=test ;;
      *:--rtt) whole_number "${@:1:2}" && rtt=$2 && shift ;;
      --faults:pause | --faults:reload) hosts=("$1") ;;
      --faults:[0-9]* | --busy:[0-9]* | --bank:[0-9]* | --cluster:[0-9]*) whole_number MINUTES "$1" && minutes=$1 ;;
      --faults:--seed | --bank:--seed | --cluster:--seed | --backup-faults:--seed) whole_number "${@:1:2}" && seed=$2 && shift ;;
      --upgrade:--from)
        [ $# -gt 1 ] || wrong_line "--from needs a value"
        release=$2 && shift
        ;;
      *) wrong_line "no such option: \"$1\"" ;;
    esac
  done
  [ "$mode" != --slow-scan ] || rtt=50
  [ "$mode" = --upgrade ] || return 0
  [ -d "$release" ] || git -C "$root_dir" cat-file -e "$release^{commit}" 2>/dev/null ||
    wrong_line "there is no commit or directory \"$release\""
}

snapshot_hosts() { # MODE OPTION...
  parse_host_options "$@"
  build_driver "$build_type" snapshot_host bank_host example_c link_emulator
  # A machine that does not allow the network ends the script here, with status 77.
  drive list >/dev/null
  local host level lines=()
  case $1 in
    --faults)
      for host in "${hosts[@]}"; do lines+=("${storages[@]/%/ $host $minutes $seed}"); done
      side_by_side faults "${lines[@]}"
      ;;
    --bank) side_by_side bank "${storages[@]/%/ $minutes $seed}" ;;
    --backup-faults) side_by_side backup-faults "disk 45 $seed" "memory 30 $seed" "cluster 25 $seed" ;;
    --broken-links) side_by_side broken-links forward backward both ;;
    --slow-scan) drive slow-scan ;;
    --cluster) for_each_storage cluster 10 "$minutes" "$seed" ;;
    --busy) for_each_storage busy "$minutes" ;;
    --recovery | --backups) for_each_storage "${1#--}" ;;
    --upgrade)
      exclusively build_old_host "$release"
      for level in 0 1 10 11; do for_each_storage upgrade-at "$old_host" "$level"; done
      for_each_storage upgrade "$old_host"
      # An archive needs data directories.
      [ "${storages[*]}" = memory ] || drive upgrade-cluster "$old_bank" "$old_command"
      for_each_storage backup-releases "$old_bank" "$old_command"
      ;;
  esac
}

# Its files can be large, so they are kept only after a failure.
campaign() { # OPTION...
  local status=0
  files=$(mktemp -d -t mako-raft-campaign-XXXXXX)
  TMPDIR=$files setpriv --pdeathsig KILL "$driver" campaign "$@" &
  running=$!
  trap 'kill "$running" 2>/dev/null || true; wait; rm -rf "$files"; exit 130' INT TERM
  wait "$running" || status=$?
  rmdir --ignore-fail-on-non-empty "$files"
  exit "$status"
}

# The same copy as that of the planted bugs' simulation test.
planted() {
  build_driver Debug node own_names
  "$root_dir/scripts/plant.sh"
  cargo_build --profile test --lib --manifest-path target/planted/Cargo.toml --target-dir "$target_dir"
  install -D "$target_dir/debug/libmako_raft_planted.so" "$build/planted/libmako_raft.so.0"
  LD_LIBRARY_PATH="$build/planted" campaign --planted
}

processes() { # OPTION...
  local length=(--minutes 60) options=(--seed "$seed")
  case ${1:-} in
    --planted) planted ;;
    [0-9]*) length=(--minutes "$1") && shift ;;
  esac
  while [ $# -gt 0 ]; do
    case $1 in
      --rounds | --minutes | --history) whole_number "${@:1:2}" && length=("$1" "$2") && shift ;;
      --seed) whole_number "${@:1:2}" && options+=(--seed "$2") && shift ;;
      --only)
        [ $# -gt 1 ] || wrong_line "--only needs a value"
        options+=(--only "$2") && shift
        ;;
      --memory | --durable | --plain) options+=("$1") ;;
      *) wrong_line "no such option: \"$1\"" ;;
    esac
    shift
  done
  build_driver Debug node own_names
  campaign "${length[@]}" "${options[@]}"
}

benchmark() { # SUBCOMMAND NAME VALUE
  whole_number "$2" "$3"
  no_more "${@:4}"
  cargo_build --release --bin mako-raft-bench
  exec "$target_dir/release/mako-raft-bench" "$1" "$3"
}

table() { # SUBCOMMAND ARGUMENT...
  build_driver Release example_table failing_sync
  exec "$driver" "$@"
}

# The crate is outside the repository and has no lock file, as a user's would be.
git_dependency() {
  no_more "$@"
  build_driver Debug
  local commit
  commit=$(git -C "$root_dir" rev-parse --verify HEAD)
  crate=$(mktemp -d)
  trap 'rm -rf "$crate"' EXIT
  mkdir "$crate/src"
  git -C "$root_dir" show "$commit:examples/kv.rs" >"$crate/src/main.rs"
  cat >"$crate/Cargo.toml" <<END
[package]
name = "kv"
version = "0.1.0"
edition = "2024"

[dependencies]
mako-raft = { git = "file://$root_dir", rev = "$commit" }
END
  cargo build --manifest-path "$crate/Cargo.toml" --target-dir "$target_dir/git-dependency"
  drive kv "$target_dir/git-dependency/debug/kv"
}

# Builds that program, unless the variable already names one.
provide() { # VARIABLE TARGET PATH
  [ -z "${!1:-}" ] || return 0
  need_libevent
  exclusively build_tests Release "$2"
  export "$1=$build/$3"
}

kv_server() { # MODE OPTION...
  [ -n "${KV_SERVER:-}" ] || wrong_line "KV_SERVER is not set"
  local python=(python3 -B -u) script=endurance.py
  if [ "$1" = --kv-endurance ]; then
    need_tools python3 redis-benchmark=redis-tools
  else
    script=cluster_faults.py
    export PATH="$PATH:/usr/sbin"
    need_tools python3 ip=iproute2 iptables
    provide KV_CHECKER kv_checker ctest/kv_server/checker/release/kv-history-checker
    provide KV_DELAY_EMULATOR delay_emulator ctest/wan/delay_emulator
    [ "$(id -u)" -eq 0 ] || python=(unshare --map-root-user "${python[@]}")
  fi
  provide KV_MAKO_RAFT mako_raft_cargo bin/mako-raft
  exec "${python[@]}" "$root_dir/ctest/kv_server/$script" "${@:2}"
}

# Runs every `cores`-th batch of seeds.
run_batches() { # FIRST_BATCH
  local first=$((seed * 1000 + $1 * batch)) output=$work/output$1 profile command
  while :; do
    for profile in "${profiles[@]}"; do
      [ "$(date +%s)" -lt "$end" ] || return 0
      command=(--profile "$profile" --first "$first" --seeds "$batch")
      "$work/simulate" "${command[@]}" --records "$work/records" >"$output" 2>&1 ||
        { echo "-- failed: scripts/simulate.sh ${command[*]}" && cat "$output"; } | tee -a "$work/failures"
      first=$((first + cores * batch))
      echo "$(wc -l <"$work/records") seeds, last $profile, $((end > $(date +%s) ? (end - $(date +%s)) / 60 : 0)) minutes left"
    done
  done
}

simulator() { # MINUTES
  whole_number MINUTES "$1"
  no_more "${@:2}"
  cargo_build --profile test --bin simulate
  work=$(mktemp -d)
  trap 'jobs -p | xargs -r kill 2>/dev/null || true; rm -rf "$work"' EXIT
  # A copy, so that every seed runs on the same code even if the source is rebuilt meanwhile.
  cp "$target_dir/debug/simulate" "$work/simulate"
  touch "$work/failures" "$work/records"
  read -ra profiles < <("$work/simulate" --help | sed -n 's/,//g; s/^profiles: //p')
  cores=$(nproc) batch=50 end=$(($(date +%s) + $1 * 60))
  local core worker workers=()
  for ((core = 0; core < cores; core++)); do
    run_batches "$core" &
    workers+=($!)
  done
  for worker in "${workers[@]}"; do wait "$worker"; done
  # One batch is too small to show that a rare exemption or a slow recovery has become more frequent.
  "$work/simulate" --judge "$work/records" || echo "-- failed: all seeds together, as reported above" >>"$work/failures"
  if [ -s "$work/failures" ]; then
    echo "Failures:"
    cat "$work/failures"
    exit 1
  fi
  echo "no invariant was broken by $(wc -l <"$work/records") seeds in $1 minutes on $cores cores"
}

case ${1:-} in
  --faults | --busy | --bank | --cluster | --recovery | --backups | --backup-faults | --upgrade | --broken-links | --slow-scan)
    snapshot_hosts "$@"
    ;;
  --processes) processes "${@:2}" ;;
  --returns) benchmark comeback COUNT "${2:-100}" "${@:3}" ;;
  --volume) benchmark soak MINUTES "${2:-60}" "${@:3}" ;;
  --disk) whole_number MINUTES "${2:-60}" && whole_number MEGABYTES "${3:-200}" && table disk "${2:-60}" "${3:-200}" "$seed" ;;
  --rebuild | --transfer) whole_number MEGABYTES "${2:-2000}" && table "${1#--}" "${2:-2000}" ;;
  --git-dependency) git_dependency "${@:2}" ;;
  --kv-endurance | --kv-faults) kv_server "$@" ;;
  *) simulator "${1:-60}" "${@:2}" ;;
esac
