#!/usr/bin/env bash
# absolute_directories.sh SOURCE BUILD
#
# Installs with an absolute CMAKE_INSTALL_LIBDIR, into another prefix than the configured one, and builds a program
# against the result with CMake and with pkg-config. The files that cargo built are taken from BUILD.
set -euo pipefail
source=$1 build=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
libdir=$work/elsewhere/lib64

cmake -S "$source" -B "$work/build" -DMAKO_RAFT_CARGO=/bin/false -DCMAKE_INSTALL_PREFIX="$work/unused" \
  -DCMAKE_INSTALL_LIBDIR="$libdir" >/dev/null
ln -s "$build"/{bin,lib,command_files} "$work/build"
cp -r "$build/licences" "$work/build"
cmake --install "$work/build" --strip --prefix "$work/prefix" >/dev/null

mkdir "$work/user"
cat >"$work/user/main.c" <<'END'
#include <mako_raft.h>
int main(void) { return mako_raft_last_error() == 0; }
END
cat >"$work/user/CMakeLists.txt" <<'END'
cmake_minimum_required(VERSION 3.18)
project(user C)
find_package(MakoRaft REQUIRED)
add_executable(user main.c)
target_link_libraries(user PRIVATE MakoRaft::mako_raft)
END
cmake -S "$work/user" -B "$work/user/build" -DMakoRaft_DIR="$libdir/cmake/MakoRaft" >/dev/null
cmake --build "$work/user/build"
"$work/user/build/user"

command -v pkg-config >/dev/null || { echo "skipped: pkg-config is not installed"; exit 77; }
read -ra flags < <(PKG_CONFIG_PATH=$libdir/pkgconfig pkg-config --cflags --libs mako-raft)
# Compared too, because the compiler would also find a copy that is installed on the machine.
[ "${flags[*]}" = "-I$work/prefix/include -L$libdir -lmako_raft" ] || { echo "wrong flags: ${flags[*]}"; exit 1; }
cc -o "$work/program" "$work/user/main.c" "${flags[@]}" -Wl,-rpath,"$libdir"
"$work/program"
