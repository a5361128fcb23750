# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by scripts/soak.sh: builds the hosts of the last release.

# Builds today's host against that library, and sets `old_host`. It builds `old_bank` in the same way, and
# `old_command` is that release's command.
# A directory has the release's source, or else its `include`, `libmako_raft.so` and `mako-raft`.
build_old_host() { # COMMIT|DIRECTORY
  local source=$1 old built program
  if [ -d "$source" ]; then
    old=$build/ctest/snapshots/old/directory-$(realpath "$source" | cksum | cut -d ' ' -f 1)
    mkdir -p "$old"
  else
    old=$build/ctest/snapshots/old/$(git -C "$root_dir" rev-parse "$1^{commit}")
    source=$old/source
    mkdir -p "$source"
    git -C "$root_dir" archive "$1" | tar -xf - -C "$source"
  fi
  old_host=$old/host old_bank=$old/bank old_command=$old/mako-raft built=$source
  if [ -e "$source/Cargo.toml" ]; then
    built=$source/target/${build_type,,}
    cargo build --quiet --locked --profile "$cargo_profile" --workspace --lib --bin mako-raft \
      --manifest-path "$source/Cargo.toml" --target-dir "$source/target"
  fi
  # These replace the files instead of writing into them, because another call may be running them.
  install "$built/libmako_raft.so" "$old/libmako_raft.so.0"
  install "$built/mako-raft" "$old_command"
  for program in host bank; do
    "${CXX:-g++}" -std=c++14 -O1 -pthread -I"$source/include" -o "$old_host.new" "$root_dir/ctest/snapshots/$program/main.cc" \
      "$source/include/mako_raft/raft_main_helper.cc" "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
    mv "$old_host.new" "$old/$program"
  done
}
