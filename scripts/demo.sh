#!/usr/bin/env bash
# Shows the library on this machine. First, three C++ processes replicate logs through Mako's functions, lose their leader and
# continue. Then two shards of a bank that executes first, as Mako does, lose a leader and a region under load, and are audited.
# Installs cmake and a C++ compiler if they are missing.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
no_arguments "$@"
# shellcheck disable=SC2119
need_tools

if [ -x "$root_dir/build/debug/ctest/process_test/process-test" ]; then
  # The tests have already built everything that the demo needs.
  configure_tests debug
else
  echo "Building without optimisation and TLS. The first build takes about three minutes on two cores."
  configure_tests demo -DCMAKE_BUILD_TYPE=Debug -DMAKO_RAFT_CARGO_PROFILE=demo -DMAKO_RAFT_TLS=OFF
fi
build_targets process_test node bank_host
echo
timeout 180 "$build/ctest/process_test/process-test" demo
