#!/usr/bin/env bash
# Makes a copy of the source with bugs in it that tests must find:   scripts/plant.sh
# It lies in target/planted, and tests/planted/README.md says what is in it. To change a bug, change the copy, and then
#   scripts/plant.sh --save         writes tests/planted/*.patch anew from it
#   scripts/plant.sh --check        only checks that the patches apply, and leaves the copy alone
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
cd "$root_dir" || exit 1

copied=(Cargo.toml Cargo.lock build.rs cbindgen.toml crates src include tests configs examples tools ctest/process_test README.md docs)
copy=$root_dir/target/planted
# Above this folder git looks for no repository: a patch is then applied where it is called.
export GIT_CEILING_DIRECTORIES=$root_dir/target
stage=$(mktemp -d "${TMPDIR:-/tmp}/planted.XXXXXX")
trap 'rm -rf "$stage"' EXIT

# The files that only the copy has.
new_files() { # DIRECTORY
  cp tests/planted/switch.rs "$1/crates/base/src/types/planted.rs"
  cp tests/planted/found.rs "$1/tests/simulation/planted.rs"
  cp tests/planted/mends.rs "$1/tests/simulation/mends.rs"
}

apply_patches() {
  tar -cf - "${copied[@]}" | tar -xf - -C "$stage"
  new_files "$stage"
  # Else cargo takes what is built of one for what is built of the other, where both share a target directory.
  sed -i '/^version = /s/"$/+planted"/' "$stage/Cargo.toml"
  sed -i -E '/^name = "(mako-raft.*|process-test)"$/{n;s/"$/+planted"/}' "$stage/Cargo.lock"
  sed -i 's/^name = "simulate"$/name = "simulate-planted"/' "$stage/tests/simulation/Cargo.toml"
  sed -i 's/^name = "mako_raft"$/name = "mako_raft_planted"/' "$stage/tools/library/Cargo.toml"
  # The simulator spends little time in these crates, so optimising them again would not pay.
  sed -i -E '/^mako-raft(-config|-transport)? = \{ opt-level/d' "$stage/Cargo.toml"
  local patch
  for patch in tests/planted/*.patch; do
    (cd "$stage" && GIT_CEILING_DIRECTORIES=$(dirname "$stage") git apply -C0 "$root_dir/$patch") || {
      echo "$patch no longer applies; see tests/planted/README.md" >&2
      exit 1
    }
  done
}

plant() {
  apply_patches
  # What is as it was keeps its time, so that cargo builds only what differs.
  mkdir -p "$copy"
  find "$copy" -type f -printf "%P\n" | while read -r file; do
    [ -e "$stage/$file" ] || rm "$copy/$file"
  done
  (cd "$stage" && find . -type f) | while read -r file; do
    cmp -s "$stage/$file" "$copy/$file" || install -D -m 644 "$stage/$file" "$copy/$file"
  done
}

save() {
  [ -d "$copy" ] || wrong_line "there is no copy to save from: run scripts/plant.sh first"
  cp "$copy/crates/base/src/types/planted.rs" tests/planted/switch.rs
  cp "$copy/tests/simulation/planted.rs" tests/planted/found.rs
  cp "$copy/tests/simulation/mends.rs" tests/planted/mends.rs
  tar -cf - crates src tests | tar -xf - -C "$stage"
  new_files "$stage"
  rm -f tests/planted/*.patch
  (cd "$copy" && find crates src tests/simulation -name '*.rs') | sort | while read -r file; do
    cmp -s "$stage/$file" "$copy/$file" && continue
    diff -U1 --label "a/$file" --label "b/$file" "$stage/$file" "$copy/$file" \
      >"tests/planted/$(basename "$(dirname "$file")")-$(basename "$file" .rs).patch" || [ $? -eq 1 ]
  done
}

case "${1:-}" in
  "") plant ;;
  --check) apply_patches ;;
  --save) save ;;
  *) wrong_line "no such option: \"$1\"" ;;
esac
