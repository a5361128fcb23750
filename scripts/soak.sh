#!/usr/bin/env bash
# Runs the simulator on every profile in turn, with new seeds on every core, and lists the failures at the end:
#   scripts/soak.sh [MINUTES]            (default 60)
#
# Or a shard in memory under load (`mako-raft-bench comeback` and `soak`):
#   scripts/soak.sh --returns [COUNT]    a killed replica returns after compaction, then another fails (default 100)
#   scripts/soak.sh --volume [MINUTES]   followers are killed or frozen under 40 MB/s (default 60)
#
# Or examples/table.c with a table of that size:
#   scripts/soak.sh --disk [MINUTES] [MEGABYTES]   kills, full disks and failed syncs, then a sixth of the time
#                                                  without faults (default 60 and 200)
#   scripts/soak.sh --rebuild [MEGABYTES]          each replica is killed and loads a snapshot (default 2000)
#   scripts/soak.sh --transfer [MEGABYTES]         the throughput during such a transfer (default 2000)
#
# Or examples/kv.rs as a separate crate that depends on the HEAD of this repository by git URL:
#   scripts/soak.sh --git-dependency
#
# Or snapshots with a host like Mako (scripts/soak_snapshots.sh lists the options):
#   scripts/soak.sh --backups            fifty backups under load, each restored and checked
#   scripts/soak.sh --backup-faults      a hundred backups among random faults
#   scripts/soak.sh --recovery           a wiped follower recovers 1 GB under 50 MB/s
#   scripts/soak.sh --faults [MINUTES]   random kills, wipes, freezes, failed saves, transfers and restarts (default 30)
#   scripts/soak.sh --busy [MINUTES]     the same load without faults, which must never degrade the shard (default 30)
#   scripts/soak.sh --upgrade            a rolling upgrade from each earlier release, and a rollback
# Each of the last four takes --rtt MS, which puts emulated links with that round trip between the replicas.
#
# Or failover with the watermark, on a bank:
#   scripts/soak.sh --bank [MINUTES]     random faults, checks and restored backups (default 30)
#   scripts/soak.sh --cluster [MINUTES]  ten shards under random faults, with audits across them (default 30)
#   scripts/soak.sh --broken-links       two shards on six hosts, with each link broken in turn
#   scripts/soak.sh --slow-scan          scans of one minute on 50 ms links, and an election during one
#
# Or the example server that KV_SERVER names:
#   scripts/soak.sh --kv-endurance [MINUTES]   redis-benchmark with expiring keys, and two timed restarts (default 30)
#   scripts/soak.sh --kv-faults [COUNT]        MULTI across two shards under faults, a third of them at 50 ms (default 30)
#
# Or real processes under faults, through the C++ surface: scripts/soak.sh --processes [MINUTES] [--rounds N] [--seed S]
# It also takes --history H, --memory, --durable, --only FAULT and --plain (ctest/README.md), and stops at the first failed
# check. scripts/soak.sh --processes --planted uses a library with planted bugs, and succeeds if each is found.
set -eu
. "$(dirname "$0")/tools.sh"
case "${1:-}" in --recovery | --backups | --backup-faults | --faults | --busy | --upgrade | --bank | --cluster | --broken-links | --slow-scan) exec "$root_dir/scripts/soak_snapshots.sh" "$@" ;; esac
case "${1:-}" in --kv-*) exec "$root_dir/scripts/soak_kv.sh" "$@" ;; esac
cd "$root_dir"

# Runs the campaign and exits. Its files can be large, so they are kept only after a failure.
campaign() {
    files=$(mktemp -d -t mako-raft-campaign-XXXXXX)
    TMPDIR=$files setpriv --pdeathsig KILL "$build/ctest/process_test/process-test" campaign "$@" &
    driver=$!
    trap 'kill "$driver" 2>/dev/null || true; wait; rm -rf "$files"; exit 130' INT TERM
    local status=0
    wait "$driver" || status=$?
    rmdir --ignore-fail-on-non-empty "$files"
    exit "$status"
}

# The same copy as that of the planted bugs' simulation test.
planted() {
    need_tools
    build_tests Debug process_test node own_names
    scripts/plant.sh
    cargo build --quiet --locked --profile test --workspace --lib --manifest-path target/planted/Cargo.toml --target-dir "${CARGO_TARGET_DIR:-$root_dir/target}"
    mkdir -p "$build/planted"
    cp "${CARGO_TARGET_DIR:-$root_dir/target}/debug/libmako_raft_planted.so" "$build/planted/libmako_raft.so.0"
    LD_LIBRARY_PATH="$build/planted" campaign --planted
}

processes() {
    if [ "${1:-}" = --planted ]; then planted; fi
    local length=(--minutes 60) options=(--seed "$(date +%s)")
    case "${1:-}" in [0-9]*) length=(--minutes "$1"); shift ;; esac
    while [ $# -gt 0 ]; do
        case "$1" in
            --rounds | --minutes | --history) whole_number "${@:1:2}"; length=("$1" "$2"); shift ;;
            --seed) whole_number "${@:1:2}"; options+=(--seed "$2"); shift ;;
            --only) [ $# -gt 1 ] || wrong_line "--only needs a value"; options+=(--only "$2"); shift ;;
            --memory | --durable | --plain) options+=("$1") ;;
            *) wrong_line "no such option: \"$1\"" ;;
        esac
        shift
    done
    need_tools
    build_tests Debug process_test node own_names
    campaign "${length[@]}" "${options[@]}"
}

if [ "${1:-}" = --processes ]; then
    shift
    processes "$@"
fi

# The crate is outside the repository and has no lock file, as a user's would be.
git_dependency() {
    [ $# -eq 0 ] || wrong_line "nothing is done with \"$1\""
    need_tools
    build_tests Debug process_test
    local commit target
    commit=$(git rev-parse --verify HEAD)
    target=${CARGO_TARGET_DIR:-$root_dir/target}/git-dependency
    crate=$(mktemp -d)
    trap 'rm -rf "$crate"' EXIT
    mkdir "$crate/src"
    git show "$commit:examples/kv.rs" >"$crate/src/main.rs"
    cat >"$crate/Cargo.toml" <<END
[package]
name = "kv"
version = "0.1.0"
edition = "2021"

[dependencies]
mako-raft = { git = "file://$root_dir", rev = "$commit" }
END
    cargo build --manifest-path "$crate/Cargo.toml" --target-dir "$target"
    "$build/ctest/process_test/process-test" kv "$target/debug/kv"
}

if [ "${1:-}" = --git-dependency ]; then
    git_dependency "${@:2}"
    exit
fi

# Runs a subcommand of the driver on examples/table.c.
table() {
    need_tools
    build_tests Release process_test example_table failing_sync
    exec "$build/ctest/process_test/process-test" "$@"
}

if [ "${1:-}" = --disk ]; then
    whole_number MINUTES "${2:-60}"
    whole_number MEGABYTES "${3:-200}"
    table disk "${2:-60}" "${3:-200}" "$(date +%s)"
elif [ "${1:-}" = --rebuild ]; then
    whole_number MEGABYTES "${2:-2000}"
    table rebuild "${2:-2000}"
elif [ "${1:-}" = --transfer ]; then
    whole_number MEGABYTES "${2:-2000}"
    table transfer "${2:-2000}"
fi

# Real processes under load: COMMAND of the benchmark, what its argument is called, and that.
bench() {
    whole_number "$2" "$3"
    [ $# -le 3 ] || wrong_line "nothing is done with \"$4\""
    cargo build --quiet --locked --release --workspace --bin mako-raft-bench
    exec "${CARGO_TARGET_DIR:-$root_dir/target}/release/mako-raft-bench" "$1" "$3"
}

case "${1:-}" in
    --returns) bench comeback COUNT "${2:-100}" "${@:3}" ;;
    --volume) bench soak MINUTES "${2:-60}" "${@:3}" ;;
esac

minutes="${1:-60}"
whole_number MINUTES "$minutes"
[ $# -le 1 ] || wrong_line "nothing is done with \"$2\""
cargo build --quiet --locked --profile test --workspace --bin simulate
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
# A copy, so that every seed runs on the same code even if the source is rebuilt meanwhile.
cp "${CARGO_TARGET_DIR:-$root_dir/target}/debug/simulate" "$work/simulate"
touch "$work/failures" "$work/batches" "$work/records"
cores=$(nproc)
batch=50
began=$(date +%s)
end=$(( began + minutes * 60 ))

# Runs every `cores`-th batch of seeds, beginning with the batch $1.
run_batches() {
    local first=$(( began * 1000 + $1 * batch )) output="$work/output$1" profile command
    while :; do
        for profile in memory durable default replaced reckless rescue old-copy calm moving snapshots members mixed sick adoption careless bank undo cluster doubt promise own-files; do
            [ "$(date +%s)" -lt "$end" ] || return 0
            command=(--profile "$profile" --first "$first" --seeds "$batch")
            if ! "$work/simulate" "${command[@]}" --records "$work/records" >"$output" 2>&1; then
                { echo "-- failed: scripts/simulate.sh ${command[*]}"; cat "$output"; } | tee -a "$work/failures"
            fi
            first=$(( first + cores * batch ))
            echo >>"$work/batches"
            echo "$(( $(wc -l <"$work/batches") * batch )) seeds, last $profile, $(( end > $(date +%s) ? (end - $(date +%s)) / 60 : 0 )) minutes left"
        done
    done
}

workers=()
for (( core = 0; core < cores; core++ )); do
    run_batches "$core" &
    workers+=($!)
done
for worker in "${workers[@]}"; do
    wait "$worker"
done
# One batch is too small to show that a rare exemption or a slow recovery has become more frequent.
"$work/simulate" --judge "$work/records" || echo "-- failed: all seeds together, as reported above" >>"$work/failures"
if [ -s "$work/failures" ]; then
    echo "Failures:"
    cat "$work/failures"
    exit 1
fi
echo "no invariant was broken by $(( $(wc -l <"$work/batches") * batch )) seeds in $minutes minutes on $cores cores"
