#!/usr/bin/env bash
# Records what a release does with the bursts, in results_COMMIT.txt beside this script.
#   ctest/bursts/record.sh COMMIT LIBRARY [DRIVER]
# LIBRARY is a libmako_raft.so that was built from that commit. DRIVER is today's process-test.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
if [ $# -lt 2 ] || [ $# -gt 3 ]; then
  sed -n '2,4s/^# //p' "$0" >&2
  exit 2
fi
commit=$1 library=$2 driver=${3:-$here/../../build/debug/ctest/process_test/process-test}

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
git -C "$here" show "$commit:include/mako_raft.h" >"$scratch/mako_raft.h"
cp "$library" "$scratch/libmako_raft.so.0"
"${CC:-cc}" -pthread -I"$scratch" -o "$scratch/host" "$here/host.c" "$scratch/libmako_raft.so.0"

LD_LIBRARY_PATH=$scratch "$driver" record-bursts "$scratch/host" | tee "$scratch/results"
cp "$scratch/results" "$here/results_$commit.txt"
