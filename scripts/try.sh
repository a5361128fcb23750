#!/usr/bin/env bash
# The edit loop for the protocol. It builds incrementally and without optimisation.
#   scripts/try.sh             the unit tests of crates/replica, and all scenarios of the simulator
#   scripts/try.sh NUMBER      those unit tests, and the scenario of that number in tests/simulation/transcripts
#   scripts/try.sh TEXT        the tests of crates/replica and of the simulator whose names contain the text
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
cd "$root_dir"
[ $# -le 1 ] || wrong_line "unexpected argument: \"$2\""
case ${1:-} in
  "") filters=(replica:: scenarios::) ;;
  -*) wrong_line "no such option: \"$1\"" ;;
  *[!0-9]*) filters=("${1//-/_}") ;;
  *)
    printf -v number %02d "$((10#$1))"
    compgen -G "tests/simulation/transcripts/$number-*" >/dev/null || wrong_line "there is no scenario $1"
    filters=(replica:: "::s${number}_")
    ;;
esac
need_cargo

output=$(mktemp)
trap 'rm -f "$output"' EXIT
# The tools are not built. With them, the dependencies have the same features as in the suite, whose build is reused.
packages=(--package=mako-raft-{replica,simulator,tool,bench,header})
cargo test --locked --profile dev --no-fail-fast "${packages[@]}" --lib --test simulation \
  -- --quiet "${filters[@]}" | tee "$output"
grep -q '^test result: ok\. [1-9]' "$output" || wrong_line "no test has \"${filters[*]}\" in its name"
