#!/usr/bin/env bash
# Compares the durable writes per second of examples/kv_server and Debian's etcd, with three replicas each.
#   scripts/bench_etcd.sh [OPTION]...
#     --runs N                               the number of interleaved runs, of which the median counts (5)
#     --seconds S                            about how long each load is measured (3)
#     --directory DIR                        where both keep their data (/var/tmp)
#     --server PROGRAM --mako-raft PROGRAM   these programs instead of a new release build
#     --etcd PROGRAM                         another etcd
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"
options=("$@")
is_built=false
while [ $# -gt 0 ]; do
  case "$1" in
    --server) is_built=true ;;
    --runs) whole_number "${@:1:2}" ;;
    --seconds | --directory | --mako-raft | --etcd) ;;
    *) wrong_line "no such option: \"$1\"" ;;
  esac
  [ $# -ge 2 ] || wrong_line "$1 needs a value"
  shift 2
done

need_etcd_tools
if ! $is_built; then
  need_kv_tools
  build_tests Release kv_server
  options=(--server "$build/ctest/kv_server/example/kv_server" --mako-raft "$build/bin/mako-raft" "${options[@]}")
fi
PYTHONPATH=$root_dir/ctest/kv_server exec python3 -B "$root_dir/tools/bench_etcd/bench_etcd.py" "${options[@]}"
