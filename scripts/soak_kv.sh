#!/usr/bin/env bash
# The long runs of the example server. KV_SERVER names the program, such as a mako_kv_server that was built with Mako:
#   KV_SERVER=PROGRAM scripts/soak.sh --kv-endurance [MINUTES] [OPTION]...
#   KV_SERVER=PROGRAM scripts/soak.sh --kv-faults [COUNT] [OPTION]...
# After either, --help lists its options.
set -eu
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
# shellcheck source=scripts/kv_tools.sh
. "$root_dir/scripts/kv_tools.sh"

# provide VARIABLE TARGET PATH: builds that program, unless the variable already names one.
provide() {
  [ -z "${!1:-}" ] || return 0
  need_libevent
  build_tests Release "$2"
  export "$1=$build/$3"
}

[ -n "${KV_SERVER:-}" ] || wrong_line "KV_SERVER is not set"
python=(python3 -B -u)
case "${1:-}" in
  --kv-endurance)
    script=endurance.py
    need_tools python3 redis-benchmark=redis-tools
    ;;
  --kv-faults)
    script=cluster_faults.py
    export PATH="$PATH:/usr/sbin"
    need_tools python3 ip=iproute2 iptables
    provide KV_CHECKER kv_checker ctest/kv_server/checker/release/kv-history-checker
    provide KV_DELAY_EMULATOR delay_emulator ctest/wan/delay_emulator
    [ "$(id -u)" -eq 0 ] || python=(unshare --map-root-user "${python[@]}")
    ;;
  *) wrong_line "no such option: \"${1:-}\"" ;;
esac
provide KV_MAKO_RAFT mako_raft_cargo bin/mako-raft
exec "${python[@]}" "$root_dir/ctest/kv_server/$script" "${@:2}"
