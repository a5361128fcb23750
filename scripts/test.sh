#!/usr/bin/env bash
# Runs the tests.
#   scripts/test.sh            every feature: the Rust tests, some seeds of each profile, and the C and C++ smoke tests
#   scripts/test.sh --full     also the other seeds and process tests, the planted bugs, packaging and the release build
#   scripts/test.sh --quick    the Rust tests of the library and the scenarios, which need only cargo
# The first two install the tools that they lack. The last line is "N passed, N failed".
# A step that does not compile, or hangs, counts as one failure.
set -uo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
mode=${1:-}
case "$mode" in
  "" | --full | --quick) ;;
  *) wrong_line "no such option: \"$mode\"" ;;
esac
[ $# -le 1 ] || wrong_line "unexpected argument: \"$2\""
cd "$root_dir" || exit 1
. scripts/kv_tools.sh
. scripts/steps.sh
. scripts/tiers.sh
# With this variable, tests overwrite their expected output instead of comparing it.
unset MAKO_RAFT_ACCEPT

# Always the whole workspace, because fewer packages would change the features of the dependencies, and cargo would
# compile them again.
cargo_test=(cargo test --locked --workspace --no-fail-fast)
# Optimising the unit tests would take much longer than running them without.
unit_tests=("${cargo_test[@]}" --profile dev --lib --exclude=mako-raft-{library,simulator,tests})
planted_tests=("${cargo_test[@]}" --manifest-path target/planted/Cargo.toml --target-dir "${CARGO_TARGET_DIR:-target}"
  --test simulation)
# Cargo cannot exclude one test program, so a runner skips it.
# shellcheck disable=SC2016
runner='case ${0##*/} in simulation-*) echo deferred ;; *) exec "$0" "$@" ;; esac'
other_programs=(--test '*' --bin mako-raft --bin mako-raft-bench
  --config "target.'cfg(all())'.runner = ['sh', '-c', '$runner']")
with_tools=(bash -c '. scripts/tools.sh && "$@"' bash)

# Many tests only wait for timers, so more of them run than there are cores.
test_options=(--test-threads $(($(nproc) + 3)))
[ "$mode" = --full ] || test_options+=("${long_rust_tests[@]/#/--skip=}")
# The ignored tests need root.
[ "$(id -u)" -ne 0 ] || test_options+=(--include-ignored)

ctest_step() { # NAME DIRECTORY PARALLEL ARGUMENT...
  # CMake 3.18 has no --test-dir.
  step "$1" env -C "$2" ctest --output-on-failure --no-tests=error --parallel "${@:3}"
}

# Everything is compiled before the tests start, because a build in the background would hold cargo's lock.
build_rust() {
  step "optimised build" cargo build --locked --profile test --workspace --lib --bins --test '*' &&
    step "unoptimised build" "${unit_tests[@]}" --no-run
}

# Also starts the simulator, which has no real timeouts and can use the CPU time that other tests leave.
rust_tests() {
  start_step "simulator tests" 19 "${cargo_test[@]}" --test simulation -- "${test_options[@]}"
  step "unit tests" "${unit_tests[@]}" -- "${test_options[@]}"
  step "integration tests" "${cargo_test[@]}" "${other_programs[@]}" -- "${test_options[@]}"
  step "documentation tests" "${cargo_test[@]}" --doc --exclude=mako-raft-library
}

quick_tier() {
  need_cargo
  step "unit tests" "${unit_tests[@]}" -- "${test_options[@]}"
  step "integration tests" "${cargo_test[@]}" --test={fuzz_corpus,header,library,repository,resources} -- "${test_options[@]}"
  step "simulator tests" "${cargo_test[@]}" --test simulation -- scenarios:: first_seeds::a_calm_shard
}

first_tier() {
  local pattern targets
  # CMake allows only nine groups in a regular expression, so the group of each line is multiplied out.
  pattern=$(awk 'NF {
    split($1, part, /[()]/)
    count = split(part[2], choice, "|")
    for (i = 1; i == 1 || i <= count; i++) print "^" part[1] choice[i] part[3]
  }' <<<"$smoke_tests" | paste -sd '|')
  read -ra targets < <(awk '{ $1 = ""; printf "%s", $0 }' <<<"$smoke_tests")
  need_tools openssl curl
  need_kv_tools
  record_time tools 0
  step "patches of the planted bugs" scripts/plant.sh --check
  build_rust || return
  start_step "C and C++ build" 10 "${with_tools[@]}" build_tests Debug process_test "${targets[@]}"
  rust_tests
  await_step "C and C++ build" && ctest_step "C and C++ smoke tests" build/debug 3 -R "$pattern"
  await_step "simulator tests"
}

full_tier() {
  need_tools
  start_step "release build" 19 bash -c '. scripts/tools.sh
    configure_tests library -DCMAKE_BUILD_TYPE=Release -DMAKO_RAFT_LIBRARY_ONLY=ON &&
      build_targets c_abi_test thread_local_destructors unreplayed_freed'
  need_tools chromium chromedriver=chromium-driver openssl curl lintian dpkg-shlibdeps=dpkg-dev man=man-db groff=groff-base \
    systemd-analyze=systemd python3 pkg-config rclone
  need_kv_tools
  need_node_clients
  need_etcd_tools
  need_promtool
  need_alertmanager
  # The network tests report themselves as skipped without these, or without the right to use them.
  [ "$(id -u)" -ne 0 ] || need_tools ip=iproute2 nft=nftables
  record_time tools 0

  step "patches of the planted bugs" scripts/plant.sh || return
  build_rust && step "build with planted bugs" "${planted_tests[@]}" --no-run || return
  start_step "C and C++ build" 10 "${with_tools[@]}" build_tests Debug
  start_step "tests of planted bugs" 19 "${planted_tests[@]}" -- planted mends
  rust_tests
  if await_step "C and C++ build"; then
    ctest_step "C and C++ tests" build/debug 2
    step demo scripts/demo.sh
  fi
  await_step "tests of planted bugs"
  await_step "simulator tests"
  await_step "release build" && ctest_step "tests of the release library" build/library 2 \
    -R '^surface\..*(exported_symbols|c_program|thread_local_destructor|unreplayed)'
}

note=''
case "$mode" in
  --quick) quick_tier ;;
  --full) full_tier ;;
  *)
    first_tier
    note="Left to scripts/test.sh --full: the planted bugs, the release build, packaging, the demo, the other C and C++
tests, and the Rust tests whose names contain:$(printf '\n  %s' "${long_rust_tests[@]}")"
    ;;
esac
print_summary "$note"
