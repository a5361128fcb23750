#!/usr/bin/env bash
# Compares the durable writes of examples/kv_server with those of a bare baseline and of Debian's etcd, with three
# replicas each. scripts/bench.sh --small is the same command.
#   scripts/bench_etcd.sh [OPTION]...
#     --runs N                 the number of interleaved runs, of which the median counts (5)
#     --seconds S              how long each load is measured in a run (3)
#     --outstanding N          measures only the load with 1, 64 or 512 outstanding writes; may be repeated
#     --directory DIR          where all keep their data (/var/tmp)
#     --server PROGRAM         this kv_server instead of a new release build
#     --other-server PROGRAM   a second kv_server, with which the first is compared too
#     --etcd PROGRAM           another etcd
#     --no-etcd                leaves etcd out
#     --cached                 the baseline uses the page cache and fdatasync, instead of direct I/O
#     --threads                also prints the CPU time of each leader's threads
#     --mako-raft PROGRAM      is accepted for earlier scripts, and has no effect
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"
options=("$@")
is_built=false
with_etcd=true
while [ $# -gt 0 ]; do
  case "$1" in
    --no-etcd) with_etcd=false && shift && continue ;;
    --cached | --threads) shift && continue ;;
    --server) is_built=true ;;
    --runs) whole_number "${@:1:2}" ;;
    --seconds | --outstanding | --directory | --other-server | --mako-raft | --etcd) ;;
    *) wrong_line "no such option: \"$1\"" ;;
  esac
  [ $# -ge 2 ] || wrong_line "$1 needs a value"
  shift 2
done

need_tools python3 setpriv=util-linux
if $with_etcd; then need_etcd_tools; fi
if ! $is_built; then
  need_kv_tools
  build_tests Release kv_server
  options=(--server "$build/ctest/kv_server/example/kv_server" "${options[@]}")
fi
PYTHONPATH=$root_dir/ctest/kv_server exec python3 -B "$root_dir/tools/bench_etcd/bench_etcd.py" "${options[@]}"
