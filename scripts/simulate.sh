#!/bin/sh
# Runs the deterministic simulator (tests/README.md).
#   scripts/simulate.sh                      200 seeds
#   scripts/simulate.sh --seeds N            N seeds, from --first S on
#   scripts/simulate.sh --minutes M          as many seeds as fit
#   scripts/simulate.sh --seed S             one seed again, with its transcript when it fails
#   scripts/simulate.sh --profile bank       favours the features and faults of one profile
#   scripts/simulate.sh --coverage FILE      lists what the seeds have not reached
#   scripts/simulate.sh --hashes FILE        writes a hash of each seed's trace, to compare two versions
#   scripts/simulate.sh --records FILE       appends each seed's verdict, exemptions and settling times
#   scripts/simulate.sh --judge FILE         judges such records as one campaign
#   scripts/simulate.sh --help               lists the other options, and all profiles, features and faults
# Exits with 1 if a check has failed or a ceiling is exceeded. Each failure is one line, with the command that repeats it.
set -eu
cd "$(dirname "$0")/.."
# With --workspace, which cargo run lacks, this reuses the build of the tests.
cargo build --quiet --locked --profile test --workspace --bin simulate
exec "${CARGO_TARGET_DIR:-target}/debug/simulate" "$@"
