# shellcheck shell=bash
# Sourced by scripts/test.sh: runs its steps with a time limit, and adds up their results.

step_seconds=3600
passed=0 failed=0 skipped=0 times=''
declare -A background=()
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill; rm -rf "$work"' EXIT

# Prints how many tests passed, failed and were skipped in the output of cargo or ctest.
count_results() { # FILE
  awk '
    # "test result: ok. 3 passed; 0 failed; 1 ignored; ..."
    /^test result:/ { passed += $4; failed += $6; skipped += $8 }
    # "97% tests passed, 1 tests failed out of 40", where a skipped test counts as passed
    /^[0-9]+% tests passed, / { passed += $9 - $4; failed += $4 }
    /\(Skipped\)$/ { passed--; skipped++ }
    END { print passed + 0, failed + 0, skipped + 0 }' "$1"
}

record_time() { # NAME START
  printf -v times '%s%3d:%02d  %s\n' "$times" $(((SECONDS - $2) / 60)) $(((SECONDS - $2) % 60)) "$1"
}

# A step fails if its command does, or if its name has the word "tests" and no test ran.
record_results() { # NAME START STATUS FILE
  local counts
  read -ra counts < <(count_results "$4")
  if [[ ${counts[1]} -eq 0 && ($3 -ne 0 || ($1 == *tests* && ${counts[0]} -eq 0)) ]]; then counts[1]=1; fi
  passed=$((passed + counts[0])) failed=$((failed + counts[1])) skipped=$((skipped + counts[2]))
  if [ "${counts[1]}" -eq 0 ]; then
    record_time "$1" "$2"
  else
    record_time "$1: FAILED" "$2"
    return 1
  fi
}

step() { # NAME COMMAND...
  local start=$SECONDS
  echo "== $1"
  timeout "$step_seconds" "${@:2}" 2>&1 | tee "$work/output"
  record_results "$1" "$start" "${PIPESTATUS[0]}" "$work/output"
}

# A background step gets only the CPU time that the others leave, so its time limit starts in await_step. Until then
# `timeout 0` only forwards signals to all of its processes.
start_step() { # NAME NICENESS COMMAND...
  timeout 0 nice -n "${@:2}" >"$work/$1" 2>&1 &
  background[$1]=$!
}

await_step() { # NAME
  local start=$SECONDS process=${background[$1]} status=0
  echo "== $1"
  timeout "$step_seconds" tail --pid="$process" --sleep-interval=0.1 -f /dev/null || kill "$process"
  wait "$process" || status=$?
  cat "$work/$1"
  record_results "$1 (the rest, after running in the background)" "$start" "$status" "$work/$1"
}

# Fails if any step did.
print_summary() { # [NOTE]
  record_time total 0
  printf '== times\n%s' "$times"
  [ -z "${1:-}" ] || echo "$1"
  [ "$skipped" -eq 0 ] || echo "$skipped skipped"
  echo "$passed passed, $failed failed"
  [ "$failed" -eq 0 ]
}
