#!/usr/bin/env bash
# Runs three replicas of a bank that executes first, as Mako does, on this machine. The leader is killed under load, returns
# after the others have compacted their logs, and loads a snapshot. Then `mako-raft check` compares the databases.
# Installs cmake and a C++ compiler if they are missing. The first build takes a few minutes.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
no_arguments "$@"
# shellcheck disable=SC2119
need_tools
echo "Building (the first time takes a few minutes) ..."
log=$(mktemp)
trap 'rm -f "$log"' EXIT
# The Debug build is optimised enough for the demo, needs no link-time optimisation, and is shared with the tests.
(build_tests Debug process_test bank_host) >"$log" 2>&1 || { cat "$log"; echo "The build failed."; exit 1; }
echo
cd "$root_dir/build/debug"
timeout 180 ctest/process_test/process-test demo
