#!/usr/bin/env bash
# Cross-compiles for aarch64, and tests the result under qemu-user:   scripts/aarch64.sh
# It runs the unit tests, and a shard whose replicas change between this machine's architecture and aarch64.
# The emulator does not reorder memory accesses as a real processor may.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
no_arguments "$@"
cd "$root_dir"

triple=aarch64-unknown-linux-gnu
need_tools aarch64-linux-gnu-g++=g++-aarch64-linux-gnu qemu-aarch64=qemu-user
[ -d "$(rustc --print target-libdir --target "$triple")" ] || rustup target add "$triple"
emulator='qemu-aarch64 -L /usr/aarch64-linux-gnu'
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=$emulator
cross=(--locked --workspace --profile dev --target "$triple")
built=${CARGO_TARGET_DIR:-$root_dir/target}/$triple/debug

# qemu-user lacks what these tests need.
skipped=(
  where_a_filter_refuses_ # seccomp
  a_killed_backup_leaves_ a_terminated_backup_ the_next_backup_removes_ # a test program that executes itself
  a_connection_whose_receiver_does_not_read_ only_cubic_is_replaced_ # TCP_INFO
  a_reserved_slab_causes_no_page_faults # MADV_POPULATE_WRITE
  socket_owner:: # sock_diag and seccomp
  the_holder_is_the_child_ # a vfork that waits for the exec
)
cargo test "${cross[@]}" --no-fail-fast --lib --exclude=mako-raft-{library,simulator,tests} -- "${skipped[@]/#/--skip=}"

cargo build "${cross[@]}" --lib --bin mako-raft
build_tests Debug process_test snapshot_host
programs=$build/aarch64
install -D "$built/libmako_raft.so" "$programs/libmako_raft.so.0"
aarch64-linux-gnu-g++ -std=c++14 -O2 -pthread -Iinclude -o "$programs/host" ctest/snapshots/host/main.cc \
  include/mako_raft/raft_main_helper.cc "$programs/libmako_raft.so.0" -Wl,-rpath,"$programs" -ldl
printf '#!/usr/bin/env bash\nexec %s %q "$@"\n' "$emulator" "$programs/host" >"$programs/emulated"
chmod +x "$programs/emulated"
$emulator "$built/mako-raft" config check examples/shard.yml

# In the place of an earlier release, so that each side loads the other's snapshots and opens its data directories.
"$build/ctest/process_test/process-test" upgrade disk "$programs/emulated" 11
