#!/usr/bin/env bash
# run.sh PREFIX GENERATOR
#
# Prepares a model of Mako's build with the installation in PREFIX, and checks that MAKO_USE_RAFT selects.
set -euo pipefail
prefix=$1 generator=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$(dirname "$0")/CMakeLists.txt" "$work"
cd "$work"
mkdir -p src/mako src/deptran examples
# The exit status of each program shows whose get_epoch it has called. This library's returns 0.
echo 'int get_epoch() { return 1; } int own_class() { return 0; }' >provider.cc
echo 'int get_epoch(); int call() { return get_epoch(); }' >caller.cc
echo 'int call();' >src/deptran/s_main.h
echo 'int own_class();' >src/deptran/classes.h
printf '#include "src/deptran/s_main.h" // one; two\nint main() { return call(); }\n' >main.cc
echo 'int call(); int main() { return call(); }' >src/deptran/server.cc
printf '#include "../src/deptran/classes.h"\nint call(); int main() { return own_class() + call(); }\n' >examples/classes.cc
echo 'int get_epoch() { return 2; }' >examples/mock.cc
printf 'void setup();\nvoid init_env() {\n  setup();\n}\n' >src/mako/mako.hh
# The edit of the startup must link with either setting, and agree with the library's header.
printf '#include "../src/mako/mako.hh"\n#ifdef MAKO_USE_RAFT\n#include <mako_raft.h>\n#endif\nvoid setup() {}\nint main() { init_env(); }\n' >examples/startup.cc
cat >>CMakeLists.txt <<'END'
add_apps(uses_classes caller.cc examples/classes.cc)
add_apps(has_mock main.cc caller.cc examples/mock.cc)
add_apps(own_startup examples/startup.cc)
add_apps(never_committed examples/missing.cc)
END
# As in a tree that has only Paxos.
sed -i /^option/d CMakeLists.txt

fail() {
  echo "$*"
  exit 1
}

links() {  # links PROGRAM LIBRARY NOT_THIS_LIBRARY
  local needed
  needed=$(readelf -d "build/$1" | grep NEEDED)
  [[ $needed == *"$2"* && $needed != *"$3"* ]] || fail "$1 must link $2 and not $3: $needed"
}

exits_with() {  # exits_with PROGRAM STATUS
  local status=0
  "build/$1" || status=$?
  [ "$status" -eq "$2" ] || fail "$1 has called the wrong helper: it exits with $status instead of $2"
}

"$prefix/bin/mako-raft" prepare-mako --replication-only .
cmake -S . -B build -G "$generator" -DMAKO_USE_RAFT=ON -DCMAKE_PREFIX_PATH="$prefix"
cmake --build build --target application
[ ! -e build/libtxlog.so ] || fail "the application waited for txlog, which it does not link"
cmake --build build
links application libmako_raft libtxlog
links own_raft libtxlog libmako_raft
exits_with application 0
exits_with uses_classes 0
exits_with has_mock 2

sed -i /rrr/d CMakeLists.txt
cmake --build build --target application
exits_with application 0

cmake -B build -DMAKO_USE_RAFT=OFF -DCMAKE_DISABLE_FIND_PACKAGE_MakoRaft=ON
cmake --build build
links application libtxlog libmako_raft
exits_with application 1

# The examples need Mako's headers, so they are only configured. The second call finds targets of their names.
printf 'mako_raft_add_examples()\nmako_raft_add_examples()\n' >>CMakeLists.txt
# Outside add_apps, the selection has no sources to look at.
echo 'mako_raft_select_libraries(own_program libraries)' >>CMakeLists.txt
cmake -B build -DMAKO_USE_RAFT=ON -DCMAKE_DISABLE_FIND_PACKAGE_MakoRaft=OFF -DCMAKE_EXPORT_COMPILE_COMMANDS=ON
commands=$(<build/compile_commands.json)
for source in mako_bank.cc kv_server/main.cc kv_server/mako_store.cc; do
  [[ $commands == *"share/mako-raft/examples/$source"* ]] || fail "no target compiles $source"
done
[[ $commands != *shard_store.cc* ]] || fail "the server on Mako has two stores"
