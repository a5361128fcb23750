#!/usr/bin/env bash
# packaging.sh CHECK SOURCE BUILD
#
# Checks one packaged file with the system's own tool. Exits with 77 (skipped) if that tool is missing.
set -euo pipefail
check=$1 source=$2 build=$3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() {
  echo "$*"
  exit 1
}

need() {
  for tool in "$@"; do
    command -v "$tool" >/dev/null || { echo "skipped: $tool is not installed"; exit 77; }
  done
}

# The page must have a section for this command with every option of its --help, and so for its subcommands.
check_command() {
  local help section option name title="mako-raft $*"
  help=$("$build/bin/mako-raft" "$@" --help)
  if [ $# -gt 0 ]; then
    section=$(awk -v title="${title^^}" '/^[A-Z]/ { inside = ($0 == title) } inside' "$work/page.txt")
    [ -n "$section" ] || fail "the page has no section for $title"
    while read -r option; do
      [[ $option == --help || $section == *"$option"* ]] || fail "the page lacks $option of $title"
    done < <(sed -nE 's/^ {2,6}(-., )?(--[a-z-]+).*/\2/p' <<<"$help")
  fi
  while read -r name; do
    check_command "$@" "$name"
  done < <(sed -nE '/^Commands:/,/^$/s/^  ([a-z][a-z-]*).*/\1/p' <<<"$help")
}

manual_page() {
  need man groff
  LC_ALL=C MANWIDTH=80 man --warnings=w --local-file "$build/command_files/mako-raft.1" >"$work/page.txt" 2>"$work/warnings"
  [ ! -s "$work/warnings" ] || fail "$(cat "$work/warnings")"
  for title in NAME SYNOPSIS COMMANDS "MAKO-RAFT LOG VERIFY" "EXIT STATUS" ENVIRONMENT FILES "SEE ALSO"; do
    grep -qx "$title" "$work/page.txt" || fail "the page has no section $title"
  done
  check_command
}

systemd_unit() {
  need systemd-analyze
  # The program must exist. Unknown keys are only reported, so any message about the unit is a failure.
  local kind unit said
  for kind in replica archive; do
    unit=$work/mako-raft-$kind@p1.service
    sed -E "s|^(Exec[A-Za-z]*=-?)[^ ]*|\1$BASH|" "$source/examples/mako-raft-$kind@.service" >"$unit"
    said=$(systemd-analyze verify --man=no "$unit" 2>&1) || fail "$said"
    [[ $said != *mako-raft-$kind* ]] || fail "$said"
  done
}

debian_package() {
  need lintian dpkg-shlibdeps
  [[ $(cpack --version) != *"version 3.18."* ]] || { echo "skipped: needs CMake 3.19"; exit 77; }
  (cd "$build" && cpack -G DEB -B "$work")
  lintian --allow-root --fail-on error "$work"/*.deb
}

case $check in
  manual_page) manual_page ;;
  systemd_unit) systemd_unit ;;
  debian_package) debian_package ;;
  *) fail "no such check: $check" ;;
esac
