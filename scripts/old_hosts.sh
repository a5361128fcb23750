# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by scripts/soak.sh: builds the hosts of earlier releases.

# Builds today's host against an earlier library. Sets `old_host`, and `old_level` to that library's highest level.
# From 0.7.0 on, `resting_levels` has the levels from which a shard is upgraded as well.
# From 0.5.0 on, it also builds `$old_host.bank` in that way, and the earlier command as `$old_host.command`.
# A directory has the release's source, or else its `include`, `libmako_raft.so` and `mako-raft`.
build_old_host() { # COMMIT|DIRECTORY
  local source=$1 old built compile
  if [ -d "$source" ]; then
    old=$build/ctest/snapshots/old/directory-$(realpath "$source" | cksum | cut -d ' ' -f 1)
    mkdir -p "$old"
  else
    old=$build/ctest/snapshots/old/$(git -C "$root_dir" rev-parse "$1^{commit}")
    source=$old/source
    mkdir -p "$source"
    git -C "$root_dir" archive "$1" | tar -xf - -C "$source"
  fi
  old_host=$old/host old_level=11 resting_levels=()
  # This function came with 0.7.0.
  ! grep -q mako_raft_has_data_dir "$source/include/mako_raft.h" || resting_levels=(0 1 10 11)
  compile=("${CXX:-g++}" -std=c++14 "$root_dir/ctest/snapshots/host/main.cc"
    "$source/include/mako_raft/raft_main_helper.cc")
  # The snapshot callbacks came with level 2, the pause callbacks after it, the failover callbacks with level 7,
  # clusters with the release that has level 9, host formats with level 10, and published texts with level 11.
  if ! grep -q mako_raft_register_database "$source/include/mako_raft.h"; then
    old_level=0 compile=("${CC:-gcc}" "$root_dir/examples/replica.c")
  elif ! grep -q mako_raft_register_pause "$source/include/mako_raft.h"; then
    old_level=2 compile+=(-DEARLIER_LIBRARY)
  elif ! grep -q mako_raft_register_failover "$source/include/mako_raft.h"; then
    old_level=5
  elif ! grep -q mako_raft_get_cluster "$source/include/mako_raft.h"; then
    old_level=7
  elif ! grep -q mako_raft_set_host_format "$source/include/mako_raft.h"; then
    old_level=9
  elif ! grep -q mako_raft_publish "$source/include/mako_raft.h"; then
    old_level=10
  fi
  [ "$old_level" -ge 10 ] || compile+=(-DWITHOUT_HOST_FORMATS)
  built=$source
  if [ -e "$source/Cargo.toml" ]; then
    built=$source/target/${build_type,,}
    local targets=(--lib)
    [ "$old_level" -lt 10 ] || targets+=(--bin mako-raft)
    cargo build --quiet --locked --profile "$cargo_profile" --workspace "${targets[@]}" \
      --manifest-path "$source/Cargo.toml" --target-dir "$source/target"
  fi
  # This replaces the file instead of writing into it, because another call may be running it.
  install "$built/libmako_raft.so" "$old/libmako_raft.so.0"
  "${compile[@]}" -O1 -pthread -I"$source/include" -o "$old_host.new" \
    "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
  mv "$old_host.new" "$old_host"
  if [ "$old_level" -ge 10 ]; then
    install "$built/mako-raft" "$old_host.command"
    "${CXX:-g++}" -std=c++14 -O1 -pthread -I"$source/include" -o "$old_host.new" "$root_dir/ctest/snapshots/bank/main.cc" \
      "$source/include/mako_raft/raft_main_helper.cc" "$old/libmako_raft.so.0" -Wl,-rpath,"$old" -ldl
    mv "$old_host.new" "$old_host.bank"
  fi
}
