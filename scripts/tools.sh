# Sourced by the other scripts: finds the tools that a build needs, and installs what is missing where
# it may.

# wrong_line TEXT: says what is wrong with the command line, and how it should be. Exit status 2.
wrong_line() {
  echo "$(basename "$0"): $1" >&2
  # The comment at the top of the script.
  sed -n '2,/^[^#]/ { s/^# \{0,1\}//p }' "$root_dir/scripts/$(basename "$0")" >&2
  exit 2
}

# no_arguments "$@"
no_arguments() {
  [ $# -eq 0 ] || wrong_line "takes no arguments, not \"$1\""
}

# whole_number NAME VALUE
whole_number() {
  [ $# -eq 2 ] || wrong_line "$1 needs a value"
  case "$2" in "" | *[!0-9]*) wrong_line "$1 takes a whole number, not \"$2\"" ;; esac
}

# need_cargo: puts cargo on the PATH, or exits.
need_cargo() {
  export PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
  if ! command -v cargo >/dev/null; then
    echo "No cargo: install a Rust toolchain first, see https://rustup.rs" >&2
    exit 1
  fi
}

# need_tools [PROGRAM]...: cargo, the build tools and these programs. Each comes from the Debian package of the same name,
# unless it is given as PROGRAM=PACKAGE.
need_tools() {
  need_cargo
  local missing=()
  local program
  for program in cmake g++ make "$@"; do
    command -v "${program%%=*}" >/dev/null || missing+=("${program#*=}")
  done
  [ ${#missing[@]} -eq 0 ] && return
  local root=()
  if [ "$(id -u)" -ne 0 ]; then root=(sudo); fi
  local install="${root[*]:+${root[*]} }apt-get install -y --no-install-recommends ${missing[*]}"
  echo "Missing: ${missing[*]}. Installing: $install"
  if ! command -v apt-get >/dev/null || { [ "$(id -u)" -ne 0 ] && ! sudo -n true 2>/dev/null; }; then
    echo "Can't install them from here. Please run:  $install" >&2
    exit 1
  fi
  # shellcheck disable=SC2068
  DEBIAN_FRONTEND=noninteractive ${root[@]} apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive ${root[@]} apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null \
    || { echo "That failed. Please run:  $install" >&2; exit 1; }
}

# need_unpacked PROGRAM PACKAGE [FILE]...: puts the program on the PATH. Installing its Debian package would start a
# server, so the program and these files are unpacked into build/tools instead.
need_unpacked() {
  local program=$1 package=$2 tools=$root_dir/build/tools
  export PATH="$PATH:$tools/usr/bin"
  command -v "$program" >/dev/null && return
  mkdir -p "$tools"
  (cd "$tools" && apt-get download -qq -o APT::Sandbox::User="$(id -un)" "$package" &&
    dpkg-deb --fsys-tarfile "$package"_*.deb | tar -x "./usr/bin/$program" "${@:3}") ||
    { echo "Can't get $program. Please run apt-get update, or put it on the PATH." >&2; exit 1; }
  rm -f "$tools/$package"_*.deb
}

# need_promtool: puts promtool on the PATH. Debian 12 has it only in the package of the Prometheus server.
need_promtool() {
  if apt-cache show promtool >/dev/null 2>&1; then need_tools promtool; else need_unpacked promtool prometheus; fi
}

# need_alertmanager: puts Alertmanager on the PATH, under its own name or under Debian's.
need_alertmanager() {
  command -v alertmanager >/dev/null ||
    need_unpacked prometheus-alertmanager prometheus-alertmanager ./usr/share/prometheus/alertmanager
}

# configure_tests NAME [CMAKE_OPTION]...: configures build/NAME with the tests, and sets `build` to that directory.
configure_tests() {
  build=$root_dir/build/$1
  shift
  local generator=()
  if command -v ninja >/dev/null && [ ! -e "$build/CMakeCache.txt" ]; then generator=(-G Ninja); fi
  # Cargo's directory follows CARGO_TARGET_DIR, not the value it had when the build tree was created.
  # Debug information would take a fifth of the time to compile C++.
  cmake -S "$root_dir" -B "$build" "${generator[@]}" -DMAKO_RAFT_TESTS=ON -UMAKO_RAFT_CARGO_TARGET_DIR \
    -DCMAKE_CXX_FLAGS_DEBUG="${CXXFLAGS:-}" "$@" >/dev/null
}

# build_targets [TARGET]...: builds these targets, or everything, in `build`.
build_targets() {
  cmake --build "$build" --parallel "$(nproc)" ${1:+--target} "$@"
}

# build_tests BUILD_TYPE [TARGET]...: both steps, in build/debug or build/release.
build_tests() {
  configure_tests "${1,,}" -DCMAKE_BUILD_TYPE="$1" && build_targets "${@:2}"
}

# The build of raft-rs fails if $PROTOC is not of version 3. Without the variable it uses a compiler of its own.
case $("${PROTOC:-true}" --version 2>/dev/null) in "libprotoc 3."[1-9]*) ;; *) unset PROTOC ;; esac

root_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
