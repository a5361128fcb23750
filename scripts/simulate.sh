#!/bin/sh
# Runs the deterministic simulator (docs/testing.md).
#   scripts/simulate.sh                      200 seeds
#   scripts/simulate.sh --seeds N            N seeds, from --first S on
#   scripts/simulate.sh --minutes M          as many seeds as fit
#   scripts/simulate.sh --seed S             one seed again, with its transcript when it fails
#   scripts/simulate.sh --profile bank       failovers of a host that uses the watermark
#   scripts/simulate.sh --hashes FILE        writes a hash of each seed's trace, to compare two versions
#   ... [--profile P] [--without FAULT,..] [--only FAULT,..] [--transcript FILE]
# Ends with 1 when an invariant did not hold; each failure is one line with the command that repeats it.
set -eu
cd "$(dirname "$0")/.."
# With --workspace, which cargo run lacks, this reuses the build of the tests.
cargo build --quiet --locked --workspace --example simulate
exec "${CARGO_TARGET_DIR:-target}/debug/examples/simulate" "$@"
