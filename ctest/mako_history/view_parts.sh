#!/bin/sh
# Runs the program of view_parts.cc, which must pass, and then fail with each bug that is planted in views.
set -u
export ASAN_OPTIONS=detect_leaks=0

# Older sanitizers fail with the address space randomisation of newer kernels. A container may forbid turning it off.
if setarch -R true 2>/dev/null; then set -- setarch -R "$1"; fi

"$@" || exit 1
bugs=$(sed -n '/pins and hooks of views/,$s/^plant(\([a-z_]*\) .*/\1/p' "$(dirname "$0")/plant.cmake")
[ -n "$bugs" ] || exit 1
for bug in $bugs; do
  if output=$(PLANTED_BUG=$bug "$@" 2>&1); then
    echo "no test finds the bug $bug"
    exit 1
  fi
  echo "$bug: $(echo "$output" | grep -v '^=*$' | head -n 1)"
done
