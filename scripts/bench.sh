#!/usr/bin/env bash
# Measures the library on this machine. tools/mako-raft-bench/README.md describes the methods.
#
#   scripts/bench.sh --small [OPTION]...    compares small durable writes with a baseline and with etcd (options of
#                                           scripts/bench_etcd.sh)
#   scripts/bench.sh --report               regenerates the page, and prints the goals and all cells between regions
#   scripts/bench.sh --stale                lists the saved results that predate a change to the library
#   scripts/bench.sh --tls                  compares the library's TLS record layer with that of rustls
#   scripts/bench.sh --service [OPTION]...  measures small logs on a Shard host, its failover under overload, or an archive
#   scripts/bench.sh --waits [OPTION]...    times backups, restores, a rebuild, single calls and a start, beside baselines
#   scripts/bench.sh --against COMMIT [OPTION]...
#                                           compares the work tree with a commit in interleaved runs (options of
#                                           `mako-raft-bench compare`); fails on a regression. --short screens one cell of each kind
#   scripts/bench.sh --wan [OPTION]... [CELL]...
#                                           measures three replicas on an emulated wide-area network, and updates their
#                                           rows in docs/performance.md (options of `mako-raft-bench wan`)
#
# Options of --wan:
#   --library FILE        measures this libmako_raft.so instead of building one
#   --production          selects the cells of the production setup and their baselines: up to production-failover below
#   --runs N              the number of runs of each cell (5)
#   --seconds N           the duration of a run (12)
#   --rate MB_PER_S       replaces the offered rate of the cells that have one
#   --timeline            prints the timeline of each run, and adds the leader's links to it
#   --outstanding-mb N    the limit on submitted and uncommitted logs (96 in most cells)
#   --snapshot-mb N       the size of a snapshot (1000 in production, 800 in snapshot)
#   --keep DIRECTORY      keeps the timeline and the replicas' log files of each run there
#   --data DIRECTORY      a directory on the disk to measure (target)
#   --out DIRECTORY       saves the results and the tables there (docs, or target/wan with --library)
# Cells of --wan (all by default):
#   bare bare-new durable checkpoints bare-cpu production-cpu cold-start production production-half production-second
#   production-failover durable-small failover saturated-cold tls saturated-50 saturated-100 loss latency-full
#   latency-growing latency-growing-half latency-light tls-latency near-far near-far-saturated elections-300
#   elections-loss tpcc-off tpcc-lz4 tpcc-zstd shared-path rate-limit reads snapshot
# If WAN_DRIVER is the path of a mako-raft-bench, --wan uses it instead of building one.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# Before the change of directory, because its options name files.
if [ "${1-}" = --small ]; then exec "$root_dir/scripts/bench_etcd.sh" "${@:2}"; fi
cd "$root_dir"
export PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
target=${CARGO_TARGET_DIR:-$root_dir/target}
bench=$target/release/mako-raft-bench

build_bench() { # DIRECTORY TARGET [OPTION OF CARGO]...
  (cd "$1" && CARGO_TARGET_DIR=$2 cargo build --locked --quiet --release --workspace --bin mako-raft-bench "${@:3}")
}

# tools/library builds the shared library. With --workspace its dependencies have the same features as in the
# CMake build, so this measures the library that is installed and reuses the same build products.
build_library() { # DIRECTORY TARGET
  (cd "$1" && CARGO_TARGET_DIR=$2 cargo build --locked --quiet --release --workspace --lib \
    --exclude mako-raft-tests --exclude mako-raft-simulator)
}

against() { # COMMIT [OPTION]...
  local commit
  # Not local: the traps run outside of this function.
  tree=$target/against/tree
  [ $# -gt 0 ] || wrong_line "--against needs a commit"
  commit=$(git rev-parse --verify --quiet "$1^{commit}") || wrong_line "there is no commit \"$1\""
  shift
  remove_tree() { git worktree remove --force "$tree" 2>/dev/null || git worktree prune; }
  # An earlier run that was killed may have left its work tree behind.
  remove_tree
  trap remove_tree EXIT
  trap 'exit 130' INT TERM
  git worktree add --quiet --force --detach "$tree" "$commit"
  if [ ! -e "$tree/tools/mako-raft-bench" ] && [ ! -e "$tree/src/bin/mako-raft-bench" ]; then
    echo "$commit has no mako-raft-bench to compare with" >&2
    exit 2
  fi
  echo "Before: $(git log -1 --format='%h %s' "$commit")"
  echo "After:  the work tree, on $(git log -1 --format='%h %s')"
  # Each build contains its own load generator, so a change to the benchmark can affect the comparison.
  git diff --quiet "$commit" -- tools/mako-raft-bench src/bin/mako-raft-bench \
    || echo "The benchmark also changed between these versions, so a difference may not be caused by the library"
  build_bench . "$target"
  build_bench "$tree" "$target/against/target"
  build_library . "$target"
  build_library "$tree" "$target/against/target"
  build_wan "$target/wan" "$target/release/libmako_raft.so"
  build_wan "$target/against/wan" "$target/against/target/release/libmako_raft.so"
  "$bench" compare --before "$target/against/target/release/mako-raft-bench" --after "$bench" \
    --wan "$target/against/wan" "$target/wan" --data "$target" "$@"
}

# Builds the programs of ctest/wan without CMake, which would build the library too.
build_wan() { # DIRECTORY LIBRARY
  local compile=("${CXX:-c++}" -std=c++14 -O2 -pthread -ffunction-sections -Iinclude) source object
  if ! command -v "${compile[0]}" >/dev/null; then
    echo "error: ${compile[0]} is not installed (Debian: g++)" >&2
    exit 77
  fi
  if ! "${compile[@]}" -E -x c++ - <<<'#include <openssl/evp.h>' &>/dev/null; then
    echo "error: the headers of OpenSSL are not installed (Debian: libssl-dev)" >&2
    exit 77
  fi
  mkdir -p "$1"
  for source in ctest/wan/{link_emulator,delay_emulator,bare_replica,wan_replica,wan_reader}.cc include/mako_raft/raft_main_helper.cc; do
    object=$1/$(basename "$source" .cc).o
    if [ ! -e "$object" ] || [ -n "$(find ctest/wan include \( -name '*.cc' -o -name '*.h' \) -newer "$object")" ]; then
      "${compile[@]}" -c -o "$object" "$source"
    fi
  done
  # A copy, so that the library may be rebuilt during a run.
  install "$2" "$1/libmako_raft.so.0"
  "${compile[@]}" -o "$1/link_emulator" "$1/link_emulator.o"
  "${compile[@]}" -o "$1/delay_emulator" "$1/delay_emulator.o"
  "${compile[@]}" -o "$1/bare_replica" "$1/bare_replica.o" -lcrypto
  # Without the unused functions of the helper, the replica also links against earlier versions of the library.
  # RPATH, unlike RUNPATH, takes precedence over LD_LIBRARY_PATH.
  "${compile[@]}" -o "$1/wan_replica" "$1/wan_replica.o" "$1/raft_main_helper.o" "$1/libmako_raft.so.0" \
    "-Wl,--gc-sections,--disable-new-dtags,-rpath,\$ORIGIN"
  rm -f "$1/wan_reader"
  if grep -q mako_raft_shard_read_barrier "$2"; then
    "${compile[@]}" -o "$1/wan_reader" "$1/wan_reader.o" "$1/libmako_raft.so.0" "-Wl,--disable-new-dtags,-rpath,\$ORIGIN"
  fi
}

wan() { # [OPTION]... [CELL]...
  local library='' arguments=()
  while [ $# -gt 0 ]; do
    if [ "$1" = --library ]; then
      [ -f "${2-}" ] || wrong_line "--library needs the path of a libmako_raft.so, not \"${2-}\""
      library=$2
      # The manual describes the work tree, so the results of another library go elsewhere by default.
      arguments=(--label "$(basename "$2")" --out "$target/wan" "${arguments[@]}")
      shift
    else
      arguments+=("$1")
    fi
    shift
  done
  if [ -z "$library" ]; then
    build_library . "$target"
    library=$target/release/libmako_raft.so
  fi
  build_wan "$target/wan" "$library"
  if [ -z "${WAN_DRIVER-}" ]; then build_bench . "$target"; fi
  exec "${WAN_DRIVER:-$bench}" wan --programs "$target/wan" --data "$target" "${arguments[@]}"
}

waits() { # [OPTION]...
  need_tools python3 c++=g++
  build_bench . "$target" --bin mako-raft
  build_library . "$target"
  mkdir -p "$target/waits"
  install "$target/release/libmako_raft.so" "$target/waits/libmako_raft.so.0"
  c++ -std=c++17 -O2 -pthread -Iinclude -o "$target/waits/host" tools/bench_waits/host.cc \
    include/mako_raft/raft_main_helper.cc "$target/waits/libmako_raft.so.0" "-Wl,--disable-new-dtags,-rpath,\$ORIGIN"
  exec python3 -B tools/bench_waits/bench_waits.py --host "$target/waits/host" --bench "$bench" \
    --mako-raft "$target/release/mako-raft" --data "$target" "$@"
}

case "${1-}" in
  --against) against "${@:2}" ;;
  # The comment at the top of this script.
  -h | --help) sed -n '2,/^[^#]/ { s/^# \{0,1\}//p }' "$root_dir/scripts/bench.sh" ;;
  --long) wrong_line "--long was removed; scripts/soak.sh --volume and --kv-endurance check memory use under prolonged load" ;;
  --tls) build_bench . "$target" && exec "$bench" tls "${@:2}" ;;
  --service) build_bench . "$target" --bin mako-raft && exec "$bench" service "${@:2}" ;;
  --waits) waits "${@:2}" ;;
  --wan) wan "${@:2}" ;;
  --stale) build_bench . "$target" && exec "$bench" stale "${@:2}" ;;
  --report) build_bench . "$target" && exec "$bench" report docs "${@:2}" ;;
  "") wrong_line "choose a benchmark" ;;
  *) wrong_line "no such option: \"$1\"" ;;
esac
