#!/usr/bin/env bash
# Runs the tests.
#   scripts/test.sh            all of them: Rust, C and C++, planted bugs, the demo and the release library
#   scripts/test.sh --quick    the unit tests and the faster Rust tests, in under two minutes once they are built
# The full run installs the tools that it lacks. The last line is "N passed, N failed".
# A step that does not compile, or hangs, counts as one failure.
set -uo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
mode=${1:-}
case "$mode" in
  "" | --quick) ;;
  *) wrong_line "no such option: \"$mode\"" ;;
esac
[ $# -le 1 ] || wrong_line "unexpected argument: \"$2\""
cd "$root_dir" || exit 1
# With this variable, tests overwrite their expected output instead of comparing it.
unset MAKO_RAFT_ACCEPT

# The limit for one step, so that nothing hangs forever.
step_seconds=2400
passed=0 failed=0 skipped=0
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill; rm -rf "$work"' EXIT

# record STATUS PASSED FAILED SKIPPED: adds the results of a step to the totals.
record() {
  passed=$((passed + $2)) failed=$((failed + $3)) skipped=$((skipped + $4))
  if [ "$1" -ne 0 ] && [ "$3" -eq 0 ]; then failed=$((failed + 1)); fi
}

# step COMMAND...: a step that has no test results of its own.
step() {
  "$@" && return
  record 1 0 0 0
  return 1
}

# Always of the whole workspace, because a smaller selection of packages changes the features of the
# dependencies, and cargo would compile them again.
cargo_test_command=(cargo test --locked --workspace --no-fail-fast)

# A background step gets only the CPU time that the other steps leave, so its time limit starts in
# await_step. Until then `timeout 0` only forwards signals to all processes of the step.
in_background=(timeout 0 nice)

# await_step PID: waits for a background step, and returns its exit status.
await_step() {
  timeout "$step_seconds" tail --pid="$1" --sleep-interval=0.1 -f /dev/null || kill "$1"
  wait "$1"
}

# record_cargo_test STATUS OUTPUT_FILE
record_cargo_test() {
  local counts
  # "test result: ok. 3 passed; 0 failed; 1 ignored; ..."
  read -ra counts < <(awk '/^test result:/ { p += $4; f += $6; i += $8 } END { print p + 0, f + 0, i + 0 }' "$2")
  record "$1" "${counts[@]}"
}

# cargo_test ARGUMENT...
cargo_test() {
  timeout "$step_seconds" "${cargo_test_command[@]}" "$@" 2>&1 | tee "$work/output"
  record_cargo_test $? "$work/output"
}

# await_cargo_test PID OUTPUT_FILE: for tests that run in the background.
await_cargo_test() {
  await_step "$1"
  record_cargo_test $? "$2"
  cat "$2"
}

# run_ctest DIRECTORY ARGUMENT...
run_ctest() {
  # CMake 3.18 has no --test-dir.
  (cd "$1" && timeout "$step_seconds" ctest --output-on-failure --no-tests=error "${@:2}") 2>&1 | tee "$work/output"
  local status=$? failures total skips
  # "97% tests passed, 1 tests failed out of 40"
  read -r failures total < <(sed -n 's/^[0-9]*% tests passed, \([0-9]*\) tests failed out of \([0-9]*\)$/\1 \2/p' "$work/output")
  [ -n "$total" ] || status=1 failures=0 total=0
  # ctest counts a skipped test as passed.
  skips=$(grep -c '(Skipped)$' "$work/output")
  record "$status" $((total - failures - skips)) "$failures" "$skips"
}

quick_tests() {
  need_cargo
  local program programs=()
  for program in fuzz_corpus header host_calls hostile_peers layers leadership operator readme replication \
    resources restart shard snapshots; do
    programs+=(--test "$program")
  done
  cargo_test --exclude mako-raft-library --lib "${programs[@]}"
  cargo_test --test manual -- every_link
  cargo_test --test simulation -- scenarios a_calm_shard
}

all_tests() {
  need_tools
  # The release build uses the CPU time that the following steps leave.
  "${in_background[@]}" -n 19 bash -c '. scripts/tools.sh
    configure_tests library -DCMAKE_BUILD_TYPE=Release -DMAKO_RAFT_LIBRARY_ONLY=ON &&
      build_targets c_abi_test thread_local_destructors unreplayed_freed' >"$work/release" 2>&1 &
  local release_build=$!

  echo "== cargo test"
  # Compiles while the remaining tools are installed. If it fails, cargo_test reports that.
  timeout "$step_seconds" cargo test --locked --workspace --no-run &
  local compiling=$!
  need_tools chromium chromedriver=chromium-driver openssl curl lintian dpkg-shlibdeps=dpkg-dev man=man-db groff=groff-base \
    systemd-analyze=systemd python3 pkg-config
  need_promtool
  need_alertmanager
  # The network tests report themselves as skipped without these, or without the right to use them.
  [ "$(id -u)" -ne 0 ] || need_tools ip=iproute2 nft=nftables
  wait "$compiling"

  # The planted bugs are compiled on one core, which the tests can spare while they wait for timers.
  { scripts/plant.sh && exec "${in_background[@]}" -n 15 "${cargo_test_command[@]}" --manifest-path target/planted/Cargo.toml \
    --target-dir "${CARGO_TARGET_DIR:-target}" --test simulation -- planted mends; } >"$work/planted" 2>&1 &
  local planted=$!

  # The simulator runs later. Cargo cannot exclude one test program, so a runner skips it.
  # shellcheck disable=SC2016
  local runner='case ${0##*/} in simulation-*) echo deferred ;; *) exec "$0" "$@" ;; esac'
  cargo_test --config "target.'cfg(all())'.runner = ['sh', '-c', '$runner']"
  if [ "$(id -u)" -eq 0 ]; then
    # These need root, so they are marked as ignored and were counted as skipped above.
    local before=$((passed + failed))
    cargo_test --test data_directory -- --ignored
    skipped=$((skipped - (passed + failed - before)))
  fi

  echo "== cmake"
  step timeout "$step_seconds" bash -c '. scripts/tools.sh; build_tests Debug'
  local debug_status=$?

  # The simulator has no real timeouts, so it can use the CPU time that ctest leaves.
  "${in_background[@]}" -n 19 "${cargo_test_command[@]}" --test simulation >"$work/simulation" 2>&1 &
  local simulation=$!

  if [ "$debug_status" -eq 0 ]; then
    echo "== ctest"
    run_ctest build/debug --parallel 2
    echo "== demo"
    step timeout "$step_seconds" scripts/demo.sh
  fi

  echo "== planted bugs"
  await_cargo_test "$planted" "$work/planted"
  echo "== the simulator"
  await_cargo_test "$simulation" "$work/simulation"

  echo "== building the release library"
  step await_step "$release_build"
  local release_status=$?
  cat "$work/release"
  if [ "$release_status" -eq 0 ]; then
    echo "== the release library, with link-time optimisation"
    run_ctest build/library -R '^surface\..*(exported_symbols|c_program|thread_local_destructor|unreplayed)'
  fi
}

if [ "$mode" = --quick ]; then quick_tests; else all_tests; fi
[ "$skipped" -eq 0 ] || echo "$skipped skipped"
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
