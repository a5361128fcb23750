#!/usr/bin/env bash
# which_cargo.sh SOURCE GENERATOR
#
# Which cargo the build calls, and that it takes the library from where that cargo has put it. The cargos here are
# scripts: one on PATH that builds for a target, in a directory of its own, and one in CARGO_HOME that fails.
set -euo pipefail
source=$1 generator=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/path" "$work/home/bin"

cat >"$work/path/cargo" <<'END'
#!/bin/sh
if [ -n "${BUILDS_NOTHING:-}" ]; then exit 0; fi
echo "${PROTOC:-none}" >"$CARGO_HOME/protoc-used"
directory=$CARGO_TARGET_DIR/some-target/debug
mkdir -p "$directory"
echo "a library" >"$directory/libmako_raft.so"
printf '#!/bin/sh\necho "a command"\n' >"$directory/mako-raft"
chmod +x "$directory/mako-raft"
echo '{"reason":"compiler-artifact","target":{"name":"other"},"filenames":["/elsewhere/libother.rlib"],"executable":null}'
echo '{"reason":"compiler-artifact","target":{"name":"mako_raft"},"filenames":["'"$directory/libmako_raft.rlib"'","'"$directory/libmako_raft.so"'"],"executable":null}'
echo '{"reason":"compiler-artifact","target":{"name":"mako-raft"},"filenames":["'"$directory/mako-raft"'"],"executable":"'"$directory/mako-raft"'"}'
echo '{"reason":"build-finished","success":true}'
END
printf '#!/bin/sh\necho "the cargo of CARGO_HOME was called" >&2\nexit 1\n' >"$work/home/bin/cargo"
chmod +x "$work/path/cargo" "$work/home/bin/cargo"
export PATH="$work/path:$PATH" CARGO_HOME="$work/home"

cmake -S "$source" -B "$work/build" -G "$generator" -DCMAKE_BUILD_TYPE=Debug \
  -DMAKO_RAFT_CARGO_TARGET_DIR="$work/target" >/dev/null
cmake --build "$work/build" --target mako_raft_cargo
grep -q "a library" "$work/build/lib/libmako_raft.so.0" || { echo "that is not what cargo has built"; exit 1; }
grep -q "a library" "$work/build/lib/libmako_raft.so" || { echo "the name for the linker leads nowhere"; exit 1; }
grep -q "a command" "$work/build/bin/mako-raft" || { echo "there is no command"; exit 1; }
echo "library and command are taken from where cargo says that they are"

for case in "25.1 none" "3.21.12 $work/protoc"; do
  printf '#!/bin/sh\necho "libprotoc %s"\n' "${case%% *}" >"$work/protoc"
  chmod +x "$work/protoc"
  PROTOC=$work/protoc cmake --build "$work/build" --target mako_raft_cargo
  [ "$(cat "$work/home/protoc-used")" = "${case#* }" ] || { echo "cargo got the wrong PROTOC for $case"; exit 1; }
done
echo "cargo gets only a PROTOC that raft-rs can use"

rm "$work/build/lib/"*
if BUILDS_NOTHING=1 cmake --build "$work/build" --target mako_raft_cargo >"$work/nothing.txt" 2>&1; then
  echo "a cargo that builds nothing passes for one that does"
  exit 1
fi
grep -q "did not build libmako_raft.so" "$work/nothing.txt" || { cat "$work/nothing.txt"; exit 1; }
echo "a missing library is an error that says so"
