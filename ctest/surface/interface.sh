#!/usr/bin/env bash
# What hosts compile and link against, a fact a line: declarations, values, layouts, symbols.
#
#   interface.sh INCLUDE                          lists it for the headers in this folder
#   interface.sh INCLUDE LIBRARY REFERENCE...     fails if a line of a REFERENCE is missing from that list, or a
#                                                 function of it from the exports of LIBRARY; new lines are welcome
#
# The reference is that of the latest release, interface_COMMIT.txt. It was made with:
#   git archive COMMIT include | tar -x -C FOLDER && ctest/surface/interface.sh FOLDER/include
#
# CC, CXX and NM name the tools.
set -euo pipefail
include=$1
: "${CC:=cc}" "${CXX:=c++}" "${NM:=nm}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# declarations LANGUAGE HEADER...: each in a line, without comments and with single spaces.
declarations() {
  env -C "$include" sed '/^#include/d' "${@:2}" | "$CC" -E -P -x "$1" - | tr '\n' ' ' | awk '
    { gsub(/[ \t]+/, " ") }
    {
      depth = 0; statement = ""; scope = ""
      for (i = 1; i <= length($0); ++i) {
        c = substr($0, i, 1)
        if (depth == 0 && c == "{" && match(statement, /^ *namespace [a-z_]+ *$/)) {
          split(statement, words, " "); scope = words[2] ": "; statement = ""; continue
        }
        if (depth == 0 && c == "}") { scope = ""; continue }
        if (c == "{") ++depth
        if (c == "}") --depth
        if (depth == 0 && c == ";") {
          gsub(/ *\( */, "(", statement); gsub(/ *\) */, ")", statement); gsub(/^ +| +$/, "", statement)
          print scope statement
          statement = ""
        } else statement = statement c
      }
    }'
}

# Of each structure the size, and of each of its fields type, name and place. What is reserved may get a name.
layouts() {
  {
    printf '#include <stdio.h>\n#include <stddef.h>\n#include "mako_raft.h"\nint main(void) {\n'
    sed -n 's/^typedef struct \([a-z_]*\) { \(.*\)}.*$/\1 \2/p' "$work/c" | while read -r name fields; do
      echo "printf(\"%s: %zu bytes\", \"struct $name\", sizeof(struct $name)); puts(\"\");"
      tr ';' '\n' <<<"$fields" | while read -r declaration; do
        field=${declaration##*[ *]}
        field=${field%%[*}
        case "$field" in
          "" | reserved*) ;;
          *) echo "printf(\"%s at %zu\", \"struct $name: $declaration\", offsetof(struct $name, $field)); puts(\"\");" ;;
        esac
      done
    done
    echo 'return 0; }'
  } >"$work/layouts.c"
  "$CC" -I "$include" -o "$work/layouts" "$work/layouts.c"
  "$work/layouts"
}

list() {
  declarations c mako_raft_shard.h mako_raft.h >"$work/c"
  sed -n 's/^#define \(MAKO_RAFT_[A-Z_]* .\)/value \1/p' "$include"/mako_raft*.h
  grep '^enum ' "$work/c" | sed 's/^enum \([a-z_]*\) { \(.*\)}/\2/' | tr ',' '\n' | sed -n 's/^ *\(M.*[0-9]\) *$/value \1/p'
  grep -v -e '^enum ' -e '^typedef struct .*{' -e '^extern "C"' "$work/c"
  layouts
  declarations c++ mako_raft/raft_main_helper.h | sed 's/^/C++ /'
  declarations c++ mako_raft/raft_impl.h | sed 's/^/C++ /'
  "$CXX" -std=c++11 -I "$include" -c -o "$work/helper.o" "$include/mako_raft/raft_main_helper.cc"
  "$NM" -P --defined-only --extern-only "$work/helper.o" | awk '$2 ~ /^[TDBR]$/ { print "symbol", $1 }'
}

LC_ALL=C list | LC_ALL=C sort -u >"$work/now"
if [ $# -eq 1 ]; then
  cat "$work/now"
  exit
fi
: "${3:?expected a reference after the library}"

"$NM" -D --defined-only "$2" | awk '{ print $3 }' >"$work/exported"
failed=0
for reference in "${@:3}"; do
  # Two structures may grow: the library allocates the state, and the extended host states its size.
  missing=$(LC_ALL=C comm -23 "$reference" "$work/now" | sed -E '/^struct mako_raft_(extended_host|state): [0-9]* bytes$/d')
  functions=$(grep -v '^[A-Z]' "$reference" | grep -o '\bmako_raft_[a-z0-9_]*(' | tr -d '(' | sort -u)
  for function in $functions; do
    grep -qx "$function" "$work/exported" || missing+=$'\n'"$function, which the library no longer exports"
  done
  if [ -n "$missing" ]; then
    echo "These parts of $(basename "$reference") are missing or have changed, and hosts rely on them:"
    echo "$missing"
    failed=1
  else
    echo "all $(wc -l <"$reference") facts of $(basename "$reference") hold, $(wc -w <<<"$functions") functions among them"
  fi
done
exit "$failed"
