#!/usr/bin/env bash
# Checks format and lints:   scripts/lint.sh          every file but those in .ci/older-files.txt
#                            scripts/lint.sh --fix    formats them first
#                            scripts/lint.sh --full   clang-tidy also follows calls deeply, which takes twice as long
# A file leaves that list when it is rewritten. Clippy sees the whole library.
set -uo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
cd "$root_dir" || exit 1
. scripts/kv_tools.sh
fix='' analysis=shallow
case "${1:-}" in
  "") ;;
  --full) analysis=deep ;;
  --fix) fix=1 ;;
  *) wrong_line "no such option: \"$1\"" ;;
esac
need_tools
for tool in rustfmt cargo-clippy; do
  command -v "$tool" >/dev/null || {
    echo "No $tool. Please run:  rustup component add rustfmt clippy" >&2
    exit 1
  }
done

# linted PATTERN...: the files that git knows or does not ignore, without the older ones.
linted() {
  git ls-files --cached --others --exclude-standard -- "$@" | sort -u | grep -vxFf .ci/older-files.txt |
    while read -r file; do [ ! -e "$file" ] || echo "$file"; done
}

failed=0
# has_format FILE COMMAND...: whether it is as the command writes it.
has_format() {
  local file=$1 formatted
  shift
  formatted=$(mktemp)
  if ! "$@" <"$file" >"$formatted"; then
    failed=1
  elif ! cmp -s "$file" "$formatted"; then
    if [ -n "$fix" ]; then
      cat "$formatted" >"$file"
    else
      diff -U0 --label "$file" --label "$file, formatted" "$file" "$formatted" | head -20
      failed=1
    fi
  fi
  rm -f "$formatted"
}

lint_rust() {
  local file
  # Through standard input: given a file, rustfmt would format the modules below it as well.
  while read -r file; do has_format "$file" rustfmt --edition 2024; done < <(linted '*.rs')
  cargo clippy --quiet --locked --workspace --all-targets -- -D warnings || failed=1
  cargo clippy --quiet --locked --workspace --no-default-features -- -D warnings || failed=1
}

# Debian has no ruff. The versions are fixed, because each one adds findings.
lint_python() {
  local packages=(ruff==0.17.8 mypy==2.5.0) tools files sources
  tools=$root_dir/build/tools/$(IFS=_ && echo "${packages[*]//==/-}")
  if [ ! -x "$tools/bin/ruff" ]; then
    python3 -m pip --version >/dev/null 2>&1 || need_tools python3-pip
    PIP_ROOT_USER_ACTION=ignore python3 -m pip install --quiet --disable-pip-version-check --no-compile \
      --target "$tools" "${packages[@]}" || return
  fi
  mapfile -t files < <(linted '*.py')
  mapfile -t sources < <(linted 'tools/*.py')
  [ -z "$fix" ] || "$tools/bin/ruff" format --quiet --no-cache "${files[@]}"
  "$tools/bin/ruff" format --quiet --no-cache --diff "${files[@]}" || failed=1
  "$tools/bin/ruff" check --quiet --no-cache "${files[@]}" || failed=1
  MYPYPATH=ctest/kv_server PYTHONPATH=$tools python3 -m mypy --strict --no-error-summary --cache-dir /dev/null "${sources[@]}"
}

lint_other_languages() {
  need_libevent clang-format shellcheck
  # This version skips the system's headers, which halves its time.
  local tidy=clang-tidy-22
  apt-cache show "$tidy" >/dev/null 2>&1 || tidy=clang-tidy
  need_tools "$tidy"
  [ -e /usr/include/openssl/evp.h ] || need_tools libssl-dev
  [ -e /usr/include/sqlite3.h ] || need_tools libsqlite3-dev
  lint_python || failed=1
  local file scripts
  while read -r file; do
    has_format "$file" clang-format --assume-filename="$file"
  done < <(linted '*.cc' '*.h' '*.c' | grep -vx 'include/mako_raft\(_shard\)\?.h')
  mapfile -t scripts < <(linted '*.sh' .ci/run)
  shellcheck -x "${scripts[@]}" || failed=1
  # With the CPU time that clippy leaves, which uses one core for much of its run.
  linted '*.cc' |
    nice -n 19 xargs -P "$(nproc)" -I '{}' "$tidy" --quiet '{}' -- -std=c++17 -Iinclude -Ictest/mako_stand_in \
      -Iexamples/kv_server -Xclang -analyzer-config -Xclang "mode=$analysis" 2>/dev/null || failed=1
  return "$failed"
}

lint_other_languages &
others=$!
lint_rust
wait "$others" || failed=1

[ "$failed" -eq 0 ] || echo "scripts/lint.sh --fix corrects the format. Other findings must be fixed by hand." >&2
exit "$failed"
