#!/usr/bin/env bash
# long_run.sh PROGRAM SHARD FAILING_SYNC [MINUTES] [MEGABYTES]
#
# Three replicas of examples/table.c with logs on disk, which are cut behind the table again and again. While logs are written a
# follower, the leader and all at once are killed in turn, a disk fills, and another one fails. Each time all come back with the
# same table, and their disks and memory stay within bounds. At least one turn; then until the time is over. A restart would hide
# a leak, so the last three processes then go on without faults for a sixth of that time.
#
# A disk that can fill is a file system of its own, in memory, and goes with this script's own mounts. Without the rights for
# those no disk fills.
set -euo pipefail
if [ -z "${OWN_MOUNTS:-}" ]; then
  for rights in "" --map-root-user; do
    # shellcheck disable=SC2086
    if unshare --mount $rights mount -t tmpfs none /tmp 2>/dev/null; then
      OWN_MOUNTS=yes exec unshare --mount $rights "$0" "$@"
    fi
  done
  echo "no disk fills: this user may not mount any"
fi
program=$1 shard=$2 failing_sync=$3 seconds=$((${4:-0} * 60)) megabytes=${5:-20}
export TABLE_RECORDS=$((megabytes * 1000000 / 1024)) MAKO_RAFT_LOG_DISK_BYTES=$((megabytes < 64 ? 8 : 64))MiB
export MAKO_RAFT_LOG_MEMORY_BYTES=64MiB MAKO_RAFT_FORM_WAIT_MS=1000 MAKO_RAFT_PREFERRED_LEADER=none
patience=$((120 + megabytes))
# shellcheck source=ctest/examples/terminals.sh
. "$(dirname "$0")/terminals.sh"
use_shard_file "$shard"
names=("${shard_processes[@]}")
# So many logs between two comparisons that a table is saved meanwhile.
log_bytes=64 writes=$((megabytes < 64 ? 500000 : 5000000))

# In MiB. On disk two tables and the log between three, and more log for each save that a fault ends. In memory the table, its
# copies for the own disk and for another process, log and queues.
disk_most=$((megabytes < 192 ? 8 * megabytes + 256 : 4 * megabytes + 1024)) memory_most=$((3 * megabytes + 384))
small=p2 # Who has a disk that can fill.
mkdir "$work/disk-$small"
size() { mount -t tmpfs -o "${2:-}size=$1" none "$work/disk-$small"; }
if [ -n "${OWN_MOUNTS:-}" ]; then
  size "$((2 * disk_most))m"
  status=0
  trap 'status=$?; umount --lazy "$work/disk-$small"; clean_up "$status"' EXIT
fi

# LD_PRELOAD knows no path with a space or a colon.
ln -s "$failing_sync" "$work/failing_sync.so"
run() {
  rm -f "$work/fails-$1"
  LD_PRELOAD=$work/failing_sync.so MAKO_RAFT_TEST_FAILING_SYNC=$work/fails-$1 start "$1" -b -r "$work/disk-$1"
}

# The label and sum of each slot that has one, and who has printed the sum with the latest label.
declare -A sums=() answered=()
leader=localhost label=0 last_slot=0

# Takes the next line that a replica prints; false if none comes for a second. A sum must be that which anybody has ever printed
# for its slot, so what a restart replays is compared too.
listen() {
  local line
  # Only the first byte has a time limit: `read` would cut a line at it.
  read -r -t 1 -N 1 -u "$replica_output" line || [ -n "$line" ] || return 1
  read -r -u "$replica_output"
  line+=$REPLY
  if [[ $line =~ ^([^ ]+)\ This\ replica\ leads ]]; then leader=${BASH_REMATCH[1]}; fi
  [[ $line =~ ^([^ ]+)\ slot\ ([0-9]+):\ (sum\ ([0-9]+)\ .*)$ ]] || return 0
  local name=${BASH_REMATCH[1]} slot=${BASH_REMATCH[2]} sum=${BASH_REMATCH[3]} its_label=${BASH_REMATCH[4]}
  [ "${sums[$slot]:=$sum}" = "$sum" ] || fail "at slot $slot $name says \"$sum\", and others \"${sums[$slot]}\""
  if [ "$its_label" -eq "$label" ]; then answered[$slot]+=" $name"; fi
}

# await_sum COUNT: so many replicas print a new sum at one slot. It is asked for until then: a replica that leads no more refuses
# it, and one that loads a later table does not print it.
await_sum() {
  local slot printers asked_at=-5 until=$((SECONDS + patience))
  label=$((label + 1)) answered=()
  while [ "$SECONDS" -lt "$until" ]; do
    if [ $((SECONDS - asked_at)) -ge 3 ]; then
      replica_send "$leader" "sum $label"
      asked_at=$SECONDS
    fi
    listen || continue
    for slot in "${!answered[@]}"; do
      read -r -a printers <<<"${answered[$slot]}"
      [ "${#printers[@]}" -ge "$1" ] || continue
      [ "$slot" -gt "$last_slot" ] || fail "slot $last_slot was delivered, and a later log has slot $slot"
      last_slot=$slot
      return
    done
  done
  fail "fewer than $1 replicas have printed sum $label in $patience s"
}

compare() { await_sum 3; }

write() { # COUNT
  replica_send "$leader" "write $1 $log_bytes"
}

await_other_leader() { # NAME
  local until=$((SECONDS + patience))
  while [ "$leader" = "$1" ]; do
    [ "$SECONDS" -lt "$until" ] || fail "nobody has taken over from $1 in $patience s"
    listen || true
  done
}

# Behind "fill", nearly all slots are logs of that length.
megabytes_of_logs() { echo $(((last_slot - TABLE_RECORDS - ${#sums[@]}) * log_bytes / 1000000)); }

report() { # AFTER
  local name line="" disk memory peak
  for name in "${names[@]}"; do
    # A segment may go while it is counted.
    disk=$(du -sm "$work/disk-$name" 2>/dev/null | cut -f1) || true
    read -r peak memory < <(awk '/^Vm(HWM|RSS):/ { printf "%d ", $2 / 1024 } END { print "" }' "/proc/${replica_pids[$name]}/status")
    line+="; $name: disk $disk MiB, memory $memory MiB (peak $peak)"
    [ "$disk" -le "$disk_most" ] || fail "$name has $disk MiB on disk, more than $disk_most"
    [ "$peak" -le "$memory_most" ] || fail "$name had $peak MiB of memory, more than $memory_most"
  done
  echo "$SECONDS s, $(megabytes_of_logs) MB of logs, $1$line"
}

fill_disk() {
  # As large as what is in it, which may grow meanwhile.
  until size "$(df --output=used "$work/disk-$small" | tail -n 1)k" remount, 2>/dev/null; do :; done
}

# strike NAME COMMAND WHY: its disk takes no more, so it says why, and stops. What it had accepted may be lost. Then it is killed.
strike() {
  local said until=$((SECONDS + patience))
  said=$(wc -l <"$work/$1.log")
  until grep -q "this replica stops .*$3" <(tail -n "+$((said + 1))" "$work/$1.log"); do
    [ "$SECONDS" -lt "$until" ] || fail "$1 has not said \"$3\" in $patience s"
    # Again and again, since a cut of the log makes room.
    $2
    listen || write $((writes / 20))
  done
  await_other_leader "$1"
  replica_kill "$1"
}

for name in "${names[@]}"; do run "$name"; done
compare
replica_send "$leader" "fill 7"
compare
while :; do
  for fault in "follower killed" "leader killed" "all killed" "full disk" "failed sync"; do
    # The fault comes anywhere between two saves, and waits for no replica that is behind.
    write $((writes / 2 + RANDOM * writes / 32768))
    await_sum 1
    write "$writes"
    victim=${names[RANDOM % 3]}
    case $fault in
      "follower killed")
        while [ "$victim" = "$leader" ]; do victim=${names[RANDOM % 3]}; done
        replica_kill "$victim"
        run "$victim"
        ;;
      "leader killed")
        victim=$leader
        replica_kill "$victim"
        await_other_leader "$victim"
        write "$writes"
        run "$victim"
        ;;
      "all killed")
        kill -STOP "${replica_pids[@]}"
        for name in "${names[@]}"; do replica_kill "$name"; done
        for name in "${names[@]}"; do run "$name"; done
        ;;
      "full disk")
        [ -n "${OWN_MOUNTS:-}" ] || continue
        strike "$small" fill_disk "No space left"
        size "$((2 * disk_most))m" remount,
        run "$small"
        ;;
      "failed sync")
        strike "$victim" "touch $work/fails-$victim" "Input/output error"
        run "$victim"
        ;;
    esac
    compare
    report "$fault"
  done
  [ "$SECONDS" -lt "$seconds" ] || break
done
calm_until=$((SECONDS + seconds / 6))
while [ "$SECONDS" -lt "$calm_until" ]; do
  write "$writes"
  compare
  report "no fault"
done
for name in "${names[@]}"; do
  [ ! -e "$work/disk-$name/group-0/segment-0000000001.log" ] || fail "the log of $name was never cut"
done
echo "all three have the same table after $(megabytes_of_logs) MB of logs"
replica_stop "${names[@]}"
