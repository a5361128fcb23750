#!/usr/bin/env bash
# Fuzzes the code that parses external input (fuzz/README.md). Works with a stable toolchain.
#   scripts/fuzz.sh [TARGET...] [--minutes M]     fuzzes each target for M minutes (default 1), starting from its corpus
#   scripts/fuzz.sh --add TARGET FILE...          adds these inputs to the corpus, fuzz/corpus/TARGET.txt
#   scripts/fuzz.sh --minimise [TARGET...]        removes the inputs that add no coverage, unless they have a descriptive name
# New inputs go to fuzz/work/TARGET, and failing ones to fuzz/artifacts/TARGET. A failure is a panic, an overflow, a
# report of AddressSanitizer, an input that takes more than 20 s, an allocation of more than 64 MiB,
# or more than 1 GiB in total.
# The exit status is 1 after a failure, and 2 if nothing could be fuzzed.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"

all_targets=()
for file in "$root_dir"/fuzz/fuzz_targets/*.rs; do all_targets+=("$(basename "$file" .rs)"); done

check_target() {
  [ -e "$root_dir/fuzz/fuzz_targets/$1.rs" ] || wrong_line "no such target: \"$1\". The targets are: ${all_targets[*]}"
}

hexadecimal() { # FILE
  od -An -v -tx1 <"$1" | tr -d ' \n'
}

# A corpus has one line per input: a name, a space, and the bytes in hexadecimal.
add_inputs() { # TARGET FILE...
  local corpus=$root_dir/fuzz/corpus/$1.txt file name
  shift
  for file in "$@"; do
    [[ -f $file && -r $file ]] || wrong_line "cannot read the file \"$file\""
  done
  touch "$corpus"
  for file in "$@"; do
    name=$(basename -- "$file")
    echo "${name//[^A-Za-z0-9._-]/_} $(hexadecimal "$file")" >>"$corpus"
  done
  LC_ALL=C sort -u -o "$corpus" "$corpus"
}

# Writes one file per input, as libFuzzer expects. The line number keeps inputs with the same name apart.
unpack_corpus() { # CORPUS_FILE DIRECTORY
  local name bytes line=0
  rm -rf "$2"
  mkdir -p "$2"
  while read -r name bytes; do
    line=$((line + 1))
    printf '%b' "$bytes" >"$2/$line-$name"
  done < <(awk '{ gsub(/../, "\\\\x&", $2); print }' "$1")
}

run_fuzzer() { # TARGET DIRECTORY... -- LIBFUZZER_OPTION...
  cargo fuzz run --sanitizer address --dev "$@" -timeout=20 -malloc_limit_mb=64 -rss_limit_mb=1024
}

fuzz_target() { # TARGET
  local work=fuzz/work/$1 result="no failure" executions coverage
  mkdir -p "$work"
  unpack_corpus "fuzz/corpus/$1.txt" "$work.corpus"
  if ! run_fuzzer "$1" "$work" "$work.corpus" -- -max_total_time="$seconds" -max_len=4096 -print_final_stats=1 \
    >"$work.log" 2>&1; then
    result="FAILED, see fuzz/artifacts/$1 and $work.log"
    status=1
  fi
  executions=$(sed -n 's/^stat::number_of_executed_units: *//p' "$work.log" | tail -1)
  coverage=$(sed -n 's/^#.* cov: \([0-9]*\) .*/\1/p' "$work.log" | tail -1)
  echo "$1: ${executions:-no} executions, ${coverage:-?} edges, $result"
}

# Replays a corpus, and prints its size and coverage. Fails if an input does.
measure_corpus() { # TARGET CORPUS_FILE
  local work=fuzz/work/$1
  unpack_corpus "$2" "$work.corpus"
  run_fuzzer "$1" "$work.corpus" -- -runs=0 -shuffle=0 >"$work.log" 2>&1 || return 1
  awk '{ bytes += length($2) / 2 } END { printf "%d inputs, %d bytes, ", NR, bytes }' "$2"
  sed -n 's/^#.*INITED cov: \([0-9]*\) ft: \([0-9]*\) .*/\1 edges, \2 features/p' "$work.log"
}

# Prints the lines of the corpus that are worth keeping. Inputs that are named by a hash were found by libFuzzer.
# The others are seeds and regression tests, and are always kept, as is the empty input, which the merge ignores.
merge_corpus() { # TARGET
  local corpus=fuzz/corpus/$1.txt work=fuzz/work/$1 hash_name='^[0-9a-f]{12,40} .' file
  grep -vE "$hash_name" "$corpus" >"$work.named" || true
  grep -E "$hash_name" "$corpus" >"$work.found" || true
  unpack_corpus "$work.named" "$work.merged"
  unpack_corpus "$work.found" "$work.corpus"
  run_fuzzer "$1" "$work.merged" "$work.corpus" -- -set_cover_merge=1 >"$work.log" 2>&1 || return 1
  cat "$work.named"
  # libFuzzer renames the inputs that it adds to their SHA-1, so their lines are found by content.
  for file in "$work.merged"/*; do
    if [[ ${file##*/} =~ ^[0-9a-f]{40}$ ]]; then hexadecimal "$file" && echo; fi
  done | awk 'FILENAME == "-" { added[$1]; next } $2 in added { print; delete added[$2] }' - "$work.found"
}

minimise_target() { # TARGET
  local corpus=fuzz/corpus/$1.txt work=fuzz/work/$1 before after
  # The replay comes first, because the merge would silently drop an input that fails.
  if before=$(measure_corpus "$1" "$corpus") && merge_corpus "$1" >"$work.minimised" &&
    after=$(measure_corpus "$1" "$work.minimised"); then
    LC_ALL=C sort -u -o "$corpus" "$work.minimised"
    echo "$1: $before -> $after"
  else
    echo "$1: FAILED, see $work.log; the corpus is unchanged"
    status=1
  fi
}

if [ "${1:-}" = --add ]; then
  [ $# -ge 3 ] || wrong_line "--add needs a target and at least one file"
  check_target "$2"
  add_inputs "${@:2}"
  exit
fi

minimise=false
if [ "${1:-}" = --minimise ]; then
  minimise=true
  shift
fi
minutes=1
targets=()
while [ $# -gt 0 ]; do
  case "$1" in
    --minutes)
      ! $minimise || wrong_line "--minimise takes no --minutes"
      [ $# -gt 1 ] || wrong_line "--minutes needs a value"
      minutes=$2
      shift
      ;;
    -*) wrong_line "no such option: \"$1\"" ;;
    *)
      check_target "$1"
      targets+=("$1")
      ;;
  esac
  shift
done
case "$minutes" in
  "" | . | *[!0-9.]* | *.*.*) wrong_line "--minutes takes a number, not \"$minutes\"" ;;
esac
[ ${#targets[@]} -gt 0 ] || targets=("${all_targets[@]}")
seconds=$(awk "BEGIN { print int($minutes * 60) }")
# libFuzzer treats 0 as no limit.
[ "$seconds" -gt 0 ] || wrong_line "--minutes takes more than a second, not \"$minutes\""

cd "$root_dir"
export PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
export RUSTC_BOOTSTRAP=1
if ! cargo fuzz --version >/dev/null 2>&1; then
  echo "cargo-fuzz is missing; install it with: cargo install --locked cargo-fuzz" >&2
  exit 2
fi
mkdir -p fuzz/work
# c_abi reaches unsafe code. The other targets share its build, so that the library is compiled once.
if ! cargo fuzz build --sanitizer address --dev >fuzz/work/build.log 2>&1; then
  tail -30 fuzz/work/build.log >&2
  echo "fuzz.sh: the targets cannot be built; nothing was fuzzed" >&2
  exit 2
fi
status=0
for target in "${targets[@]}"; do
  if $minimise; then minimise_target "$target"; else fuzz_target "$target"; fi
done
exit "$status"
