#!/usr/bin/env bash
# run.sh SOURCE BUILD GENERATOR BUILD_TYPE CARGO TARGET_DIR
#
# Uses mako-raft, built in BUILD, from another project in a temporary directory outside of both: added
# as a subdirectory, installed and found, and left off. Cargo's TARGET_DIR is shared, so that
# nothing is compiled twice.
set -euo pipefail
source=$1 build=$2 generator=$3 type=$4 cargo=$5 target_dir=$6
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$here"/{CMakeLists.txt,main.cc,c_abi.cc} "$work"

# As Mako has us: below a directory that is a cargo workspace, of which we are no member.
mkdir -p "$work/host/third_party" && ln -s "$source" "$work/host/third_party/mako-raft"
printf '[workspace]\nresolver = "2"\nmembers = []\n' >"$work/host/Cargo.toml"
"$cargo" metadata --no-deps --offline --locked --format-version 1 \
  --manifest-path "$work/host/third_party/mako-raft/Cargo.toml" >/dev/null
echo "below a cargo workspace: cargo takes us"

configure() {  # configure NAME HOW ARGUMENTS...
  local name=$1 how=$2
  shift 2
  cmake -S "$work" -B "$work/$name" -G "$generator" -DCMAKE_BUILD_TYPE="$type" -DHOW="$how" "$@" >"$work/$name.txt" \
    || { cat "$work/$name.txt"; echo "configuring $name failed"; exit 1; }
}

check_program() {  # check_program FILE
  "$1" || { echo "$1 failed"; exit 1; }
  # The library is named by its SONAME alone, not by the path at which it was built.
  # No -q: grep would close the pipe at the first match, and the writer's failure would count.
  readelf -d "$1" | grep 'NEEDED.*\[libmako_raft\.so\.0\]' >/dev/null \
    || { echo "$1 does not need libmako_raft.so.0:"; readelf -d "$1"; exit 1; }
}

check_installed() {  # check_installed NAME
  cmake --install "$work/$1" --prefix "$work/$1-installed" >/dev/null
  "$work/$1-installed/bin/foreign"
  ldd "$work/$1-installed/bin/foreign" | grep "$work/$1-installed/.*libmako_raft" >/dev/null \
    || { echo "the installed program does not take the library beside it:"; ldd "$work/$1-installed/bin/foreign"; exit 1; }
}

configure off off -DMAKO_RAFT_SOURCE="$source"
cmake --build "$work/off"
echo "left off: nothing of ours is defined"

configure added add_subdirectory -DMAKO_RAFT_SOURCE="$source" -DMAKO_RAFT_CARGO_TARGET_DIR="$target_dir"
cmake --build "$work/added"
check_program "$work/added/foreign"
check_program "$work/added/foreign_c_abi"
[ ! -e "$work/added/mako_raft/ctest" ] || { echo "our tests are built in a foreign project"; exit 1; }
check_installed added
echo "add_subdirectory: built, run, and installed with the library"

cmake --install "$build" --strip --prefix "$work/prefix" >/dev/null
configure found find_package -DCMAKE_PREFIX_PATH="$work/prefix"
cmake --build "$work/found"
check_program "$work/found/foreign"
check_program "$work/found/foreign_c_abi"
check_installed found
echo "find_package: built, run, and installed with the library"

"$here/mako_tree/run.sh" "$work/prefix" "$generator"
echo "prepare-mako: MAKO_USE_RAFT selects the library"

"$work/prefix/bin/mako-raft" --help >/dev/null
for file in man/man1/mako-raft.1 bash-completion/completions/mako-raft zsh/site-functions/_mako-raft \
  fish/vendor_completions.d/mako-raft.fish; do
  grep -q mako-raft "$work/prefix/share/$file" || { echo "share/$file is missing or empty"; exit 1; }
done
echo "the command is installed, with its manual page and completions"

doc=$work/prefix/share/doc/mako-raft
for file in README.md LICENSE docs/linking.md examples/shard.yml configs/occ_raft.yml tools/grafana/mako-raft.json; do
  [ -s "$doc/$file" ] || { echo "$doc/$file is missing or empty"; exit 1; }
done
# A crate of the library, one of the command, one without a licence file, and bundled C code.
for text in '^Crate: raft ' '^Crate: clap ' '^Crate: raft-proto ' '^--- zstd/LICENSE' 'Meta Platforms'; do
  grep -q -- "$text" "$doc/third-party-licences.txt" || { echo "the licences lack $text"; exit 1; }
done
if grep -E '^Crate: (cbindgen|clap_derive|tempfile|plotters) ' "$doc/third-party-licences.txt"; then
  echo "the licences list a crate that is not linked"
  exit 1
fi
echo "the manual and the licences are installed"

pc=$(find "$work/prefix" -name mako-raft.pc)
if command -v pkg-config >/dev/null; then
  export PKG_CONFIG_PATH=${pc%/*}
  libdir=$(pkg-config --variable=libdir mako-raft)
  read -ra flags < <(pkg-config --cflags --libs mako-raft)
  examples=$work/prefix/share/mako-raft/examples
  cc -o "$work/replica" "$examples/replica.c" "${flags[@]}" -Wl,-rpath,"$libdir"
  c++ -o "$work/replica_cxx" "$examples/replica.cc" "$(pkg-config --variable=helper mako-raft)" "${flags[@]}" -Wl,-rpath,"$libdir"
  for program in replica replica_cxx; do
    # Without a file it says what is missing, and ends.
    if said=$("$work/$program" 2>&1) || [[ $said != *-f* ]]; then echo "$program: $said"; exit 1; fi
  done
  echo "pkg-config: the examples are built and run"
else
  echo "no pkg-config: not tried"
fi
