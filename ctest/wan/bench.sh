#!/usr/bin/env bash
# The cells of the wide-area benchmark. scripts/bench.sh --wan builds the programs and runs this script, and
# docs/performance-wan.md describes the method.
#
#   bench.sh DIRECTORY_OF_PROGRAMS [--seconds N] [--outstanding-mb N] [--snapshot-mb N] [--keep DIRECTORY] [CELL]...
# shellcheck disable=SC2317 # Some functions are called only through wait_until or trap.
set -euo pipefail
export LC_ALL=C
# shellcheck source=ctest/wan/network.sh
. "$(dirname "$0")/network.sh"
# shellcheck source=ctest/wan/shard.sh
. "$(dirname "$0")/shard.sh"

all_cells=(saturated-50 saturated-100 loss latency-full latency-growing latency-growing-half latency-light
  near-far near-far-saturated elections-300 elections-loss tpcc-off tpcc-lz4 tpcc-zstd snapshot tls tls-latency reads)

# run_cell NAME. A link is "ROUND_TRIP_MS MBIT_PER_S LOSS_PERCENT [ROUND_TRIP_MS_OF_HOST_3]".
run_cell() {
  case $1 in
    saturated-50) throughput_cell "50 0 0" 80 ;;
    saturated-100) throughput_cell "100 0 0" 80 192 ;;
    loss) throughput_cell "50 0 0.1" 75 ;;
    latency-full) full_log_cell ;;
    latency-growing) growing_log_cell 1 ;;
    latency-growing-half) growing_log_cell 0.5 ;;
    latency-light) light_load_cell ;;
    near-far) near_far_cell ;;
    near-far-saturated) saturated_near_far_cell ;;
    elections-300) elections_cell "300 0 0" 96 ;;
    elections-loss) elections_cell "80 0 1" 32 ;;
    tpcc-off) compression_cell off "" ;;
    tpcc-lz4) compression_cell lz4 1.9 ;;
    tpcc-zstd) compression_cell zstd 2.4 ;;
    snapshot) snapshot_cell ;;
    reads) reads_cell ;;
    tls) tls_cell ;;
    tls-latency) use_tls && full_log_cell ;;
  esac
}

# --- arithmetic ---------------------------------------------------------------------------------

# calculate EXPRESSION [DECIMALS]: evaluates an awk expression, in which min(a, b) is available.
calculate() {
  awk "function min(a, b) { return a < b ? a : b } BEGIN { printf \"%.${2:-1}f\", ($1) }"
}

# bytes_of SIZE: converts a setting such as "256 MiB".
bytes_of() {
  local size=${1// /}
  numfmt --from=auto "${size%B}"
}

# --- the baseline -------------------------------------------------------------------------------

# start_links LINK
start_links() {
  local round_trip mbit loss far
  read -r round_trip mbit loss far <<<"$1"
  network_start "$programs/link_emulator"
  network_links "${far:-$round_trip}" "$mbit" "$loss"
  network_link 1 2 "$round_trip" "$mbit" "$loss"
}

iperf_listens() {
  [ -n "$(on_host "$1" ss -Hltn)" ]
}

# measure_baseline LINK: sets `baseline` to the MB/s that the slower follower receives from iperf3 in the second half of a run.
# Cells with the same link share one measurement.
measure_baseline() {
  local result="$scratch/baseline $1" duration=$((seconds < 30 ? seconds : 30)) host pids=()
  if [ ! -s "$result" ]; then
    start_links "$1"
    for host in 2 3; do
      start_on_host "$host" timeout $((duration + 30)) iperf3 --server --one-off --json --interval 0.5 \
        >"$directory/iperf-$host.json"
      pids+=($!)
      wait_until 10 iperf_listens "$host" || fail "iperf3 did not start"
    done
    for host in 2 3; do
      start_on_host 1 timeout $((duration + 30)) iperf3 --client "10.77.0.$host" --parallel 12 --time "$duration" \
        --interval 0 >/dev/null
      pids+=($!)
    done
    wait "${pids[@]}" || fail "iperf3 failed"
    network_stop
    # The receiver's intervals, because the totals of iperf3 --omit can exceed the rate of the link.
    jq -es --argjson duration "$duration" '
      map([.intervals[].sum | select(.start > $duration / 2 - 0.25 and .end < $duration + 0.25)]
          | (map(.bytes) | add) / (map(.seconds) | add)) | min / 1e5 | round / 10' \
      "$directory"/iperf-[23].json >"$result" || fail "iperf3 reported no rate"
  fi
  baseline=$(<"$result")
}

# --- steps of a cell ----------------------------------------------------------------------------

# status_of HOST JQ_FILTER
status_of() {
  on_host "$1" curl --silent --show-error --noproxy '*' --max-time 10 "http://10.77.0.$1:$shard_status_port/status" |
    jq -e "$2" || fail "the status of host $1 has no $2"
}

highest_term() {
  local host
  for host in 1 2 3; do status_of "$host" .replica.term; done | sort -n | tail -1
}

# start_cell LINK [SHAPE [SNAPSHOT_MB]]
start_cell() {
  start_links "$1"
  shard_start "$programs/wan_replica" "$directory" "${@:2}"
  first_term=$(highest_term)
}

# start_load MB_PER_S [OUTSTANDING_MB]
start_load() {
  ask 1 load "$1" "${outstanding_mb:-${2:-96}}"
}

# run_for SECONDS: returns early after a step-down, which ends the load.
run_for() {
  local steps step
  steps=$(calculate "int(($1) / 2) + 1" 0)
  step=$(calculate "($1) / $steps" 3)
  while ((steps-- > 0 && state[1.step_downs] == 0)); do
    sleep "$step"
    ask 1 state
  done
}

emulator_cpu_us() {
  local fields
  read -r -a fields <"/proc/$network_emulator_pid/stat"
  echo $(((fields[13] + fields[14]) * 1000000 / $(getconf CLK_TCK)))
}

# measure SECONDS: sets `commit_rate`, `slowest_rate` (of all replicas), `p50`, `p99` and `cpu`.
measure() {
  local -A before
  local key host emulator_us rates=() cpu_us=()
  emulator_us=$(emulator_cpu_us)
  ask_all measure
  for key in "${!state[@]}"; do before[$key]=${state[$key]}; done
  run_for "$1"
  ask_all state
  emulator_us=$(($(emulator_cpu_us) - emulator_us))
  for host in 1 2 3; do
    rates[host]=$(calculate "$(growth "$host.delivered_bytes") / $(growth "$host.time_us")")
    cpu_us[host]=$(growth "$host.cpu_us")
  done
  commit_rate=${rates[1]}
  slowest_rate=$(calculate "min(${rates[1]}, min(${rates[2]}, ${rates[3]}))")
  p50=$(calculate "${state[1.p50_us]} / 1000")
  p99=$(calculate "${state[1.p99_us]} / 1000")
  local kilobytes=$(($(growth 1.delivered_bytes) / 1000))
  ((kilobytes > 0)) || return 0
  cpu="$(calculate "${cpu_us[1]} / $kilobytes" 2) + $(calculate "(${cpu_us[2]} + ${cpu_us[3]}) / $kilobytes" 2)"
  cpu+=" + $(calculate "$emulator_us / $kilobytes" 2)"
}

# growth HOST.NAME: for `measure`.
growth() {
  echo $((state[$1] - before[$1]))
}

# measure_saturated [OUTSTANDING_MB]
measure_saturated() {
  start_load 0 "$@"
  run_for "$seconds / 2"
  measure "$seconds / 2"
}

# measure_latency MB_PER_S SECONDS: call after the warm-up. Also sets `figure`, and the condition `rate_reached`.
measure_latency() {
  # A new schedule, so that the backlog from TCP's slow start does not count.
  start_load "$1"
  run_for 1
  measure "$2"
  figure="p50 $p50 ms, p99 $p99 ms at $commit_rate of $1 MB/s"
  rate_reached="$commit_rate >= 0.95 * $1"
}

# Prints Mako's rate, or 60 % of the baseline if that is less.
latency_rate() {
  calculate "min(240, 0.6 * $baseline)"
}

# report FIGURE GOAL [CONDITION]: checks the logs and prints the cell's row. An election or a bad log fails any goal.
report() {
  local term elections logs met=no
  shard_drain
  term=$(highest_term)
  elections=$((term - first_term > state[1.step_downs] ? term - first_term : state[1.step_downs]))
  logs="${state[1.submitted]} correct"
  if ((wrong_logs > 0 || missing_logs > 0)); then
    logs="**$wrong_logs wrong, $missing_logs missing** of ${state[1.submitted]}"
  elif ((elections == 0)); then
    if [ -z "${3-}" ]; then met=; elif [ "$(calculate "$3" 0)" = 1 ]; then met=yes; fi
  fi
  echo "| $cell | $1 | ${baseline:+$baseline MB/s} | $2 | $met | $elections | ${cpu-} | $logs |" |
    tee "$directory/row.md"
  ((wrong_logs == 0 && missing_logs == 0))
}

# --- cells --------------------------------------------------------------------------------------

# throughput_cell LINK PERCENT_OF_BASELINE [OUTSTANDING_MB]
throughput_cell() {
  local outstanding=${3:-96}
  measure_baseline "$1"
  start_cell "$1"
  # While the log grows, the price of fresh memory decides the rate. A lossy link is too slow for that to matter.
  if [[ $1 == *" 0" ]]; then
    start_load 0 "$outstanding"
    wait_for_full_log || fail "the log was not full after 40 s"
  fi
  measure_saturated "$outstanding"
  report "$slowest_rate MB/s ($(calculate "100 * $slowest_rate / $baseline" 0) %)" "$2 % of the baseline" \
    "$slowest_rate >= $2 / 100 * $baseline"
}

# report_latency [CONDITION]
report_latency() {
  report "$figure" "p50 57.5 ms, p99 100 ms" "$rate_reached && $p50 <= 57.5 && $p99 <= 100 && ${1:-1}"
}

has_delivered_or_stepped_down() {
  ask 1 state
  ((state[1.delivered_bytes] >= $1 || state[1.step_downs] > 0))
}

wait_for_full_log() {
  wait_until 40 has_delivered_or_stepped_down $(($(bytes_of "${MAKO_RAFT_LOG_MEMORY_BYTES:-1GiB}") * 11 / 10))
}

has_caught_up() {
  ask_all state
  (($(calculate "${state[1.delivered_bytes]} - min(${state[2.delivered_bytes]}, ${state[3.delivered_bytes]})" 0) < 40000000))
}

full_log_cell() {
  local is_full=1
  measure_baseline "50 0 0"
  start_cell "50 0 0"
  start_load "$(latency_rate)"
  wait_for_full_log || is_full=0
  # A follower that fell behind while the log grew would take CPU time from the measurement.
  start_load "$(latency_rate)"
  wait_until 10 has_caught_up || true
  measure_latency "$(latency_rate)" "$seconds / 2"
  ((is_full)) || figure+=", but the log was not full after 40 s"
  report_latency "$is_full"
}

# growing_log_cell SHARE_OF_THE_RATE
growing_log_cell() {
  # All logs of this cell stay in memory three times, so its duration is limited.
  local third="min($seconds, 12) / 3" rate
  measure_baseline "50 0 0"
  rate=$(calculate "$1 * $(latency_rate)")
  export MAKO_RAFT_LOG_MEMORY_BYTES=4GiB
  start_cell "50 0 0"
  start_load "$rate"
  run_for "$third"
  measure_latency "$rate" "$third"
  report_latency
}

light_load_cell() {
  start_cell "50 0 0"
  start_load 20
  run_for "$seconds / 4"
  measure_latency 20 "$seconds * 2 / 3"
  # The goal is given to two decimals.
  report "$figure" "p50 1.05 round trips" "$rate_reached && $(calculate "$p50 / 50" 2) <= 1.05"
}

# report_near_far FIGURE GOAL CONDITION
report_near_far() {
  local lag database=lost
  lag=$(((state[1.delivered_bytes] - state[3.delivered_bytes]) / 1000000))
  shard_drain
  ((state[3.database] != 1)) || database=kept
  report "$1; far follower $lag MB behind, database $database" "$2" "$3 && ${state[3.database]} == 1"
}

near_far_cell() {
  measure_baseline "10 0 0 150"
  start_cell "10 0 0 150"
  start_load "$(latency_rate)"
  run_for "$seconds / 2"
  measure_latency "$(latency_rate)" "$seconds / 2"
  report_near_far "$figure" "p50 20 ms, database kept" "$rate_reached && $p50 <= 20"
}

saturated_near_far_cell() {
  start_cell "10 0 0 150"
  measure_saturated
  report_near_far "$commit_rate MB/s committed" "database kept" 1
}

# elections_cell LINK OUTSTANDING_MB
elections_cell() {
  start_cell "$1"
  start_load 0 "$2"
  local start=$SECONDS
  measure "$seconds"
  if ((state[1.step_downs] > 0)); then
    report "leader deposed within $((SECONDS - start)) s" "no election" 0
  else
    report "$commit_rate MB/s for $seconds s" "no election" "$commit_rate > 0"
  fi
}

# compression_cell ALGORITHM MULTIPLE_OF_LINK_RATE
compression_cell() {
  local link_rate=25
  export MAKO_RAFT_COMPRESSION=$1
  start_cell "50 $((link_rate * 8)) 0" tpcc
  measure_saturated 32
  report "$slowest_rate MB/s ($(calculate "$slowest_rate / $link_rate" 2)x the link rate)" \
    "${2:+${2}x the link rate}" "${2:+$slowest_rate >= $2 * $link_rate}"
}

reads_cell() {
  local deadline times=() median
  shard_reader=$programs/wan_reader
  [ -x "$shard_reader" ] || fail "this library has no read barrier"
  start_cell "50 0 0"
  start_load 0
  wait_for_full_log || fail "the log was not full after 40 s"
  measure "$seconds / 4"
  for ((deadline = SECONDS + seconds; SECONDS < deadline; )); do
    read_on_follower
    times+=($((state[3.read_us] / 1000)))
  done
  mapfile -t times < <(printf '%s\n' "${times[@]}" | sort -n)
  median=${times[${#times[@]} / 2]}
  report "${#times[@]} barriers at $slowest_rate MB/s: median $median ms, slowest ${times[-1]} ms" "none fails or is stale" 1
}

has_loaded_snapshot() {
  ask 3 state
  ((state[3.snapshot_bytes] > 0 && state[3.database] == 1))
}

snapshot_cell() {
  local limit goal fetch_seconds rate=0
  measure_baseline "50 0 0"
  limit=$(bytes_of "${MAKO_RAFT_STATE_BYTES_PER_S:-256MiB}")
  goal=$(calculate "min(0.7 * $baseline, $limit / 1e6)")
  # The log is compacted early, so that a restarted follower needs a snapshot.
  export MAKO_RAFT_LOG_MEMORY_BYTES=16MiB
  start_cell "50 0 0" random "$snapshot_mb"
  start_load 30 8
  wait_until 30 has_delivered_or_stepped_down 40000000 || fail "40 MB were not committed within 30 s"
  shard_drain
  ((wrong_logs == 0 && missing_logs == 0)) || fail "$wrong_logs logs are wrong and $missing_logs are missing"
  host_kill_replica 3
  host_start_replica 3
  figure="no snapshot was loaded within 120 s"
  if wait_until 120 has_loaded_snapshot; then
    fetch_seconds=$(status_of 3 .snapshot.counters.last_fetch_seconds)
    rate=$(calculate "${state[3.snapshot_bytes]} / 1e6 / $fetch_seconds")
    figure="$rate MB/s ($(calculate "100 * $rate / $baseline" 0) %): $snapshot_mb MB in $fetch_seconds s"
    # The follower must also continue correctly after the snapshot.
    start_load 20 8
    run_for 0.5
  fi
  report "$figure" "$goal MB/s" "$rate >= $goal"
}

# Makes the replicas that start from now on use TLS.
use_tls() {
  local names=(localhost p1 p2) name
  local request=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30)
  "${request[@]}" -subj /CN=ca -keyout "$directory/ca.key" -out "$directory/ca.pem"
  for name in "${names[@]}"; do
    "${request[@]}" -subj "/CN=$name" -keyout "$directory/$name.key" -out "$directory/$name.pem" \
      -CA "$directory/ca.pem" -CAkey "$directory/ca.key" -addext "subjectAltName=DNS:$name" -addext basicConstraints=CA:FALSE
  done
  export MAKO_RAFT_TLS_CA=$directory/ca.pem MAKO_RAFT_TLS_CERT="$directory/{process}.pem" MAKO_RAFT_TLS_KEY="$directory/{process}.key"
}

# Prints "THREAD_ID NAME CPU_NANOSECONDS" for the library's threads, without those that run the host's callbacks.
library_threads() {
  local pid task name nanoseconds
  for pid in "${replica_pids[@]}"; do
    for task in /proc/"$pid"/task/*; do
      read -r name <"$task/comm" && read -r nanoseconds _ <"$task/schedstat"
      if [[ $name == mako-raft-[!p]* ]]; then echo "${task##*/} $name $nanoseconds"; fi
    done
  done
}

# Sets `slowest_rate`, and `busiest` to the name of the busiest thread and its share of a core at 630 MB/s.
measure_threads() {
  local threads delivered
  start_cell "50 0 0"
  start_load 0
  wait_for_full_log || fail "the log was not full after 40 s"
  run_for "$seconds / 2"
  threads=$(library_threads) delivered=${state[1.delivered_bytes]}
  measure "$seconds / 2"
  busiest=$({ echo "$threads" && library_threads; } | awk -v bytes=$((state[1.delivered_bytes] - delivered)) '
    $1 in before && $3 - before[$1] > most { most = $3 - before[$1]; name = $2 }
    { before[$1] = $3 }
    END { printf "%s %.0f", name, 63 * most / bytes }')
}

tls_cell() {
  local share
  # Its own processes and network end with the subshell.
  (
    trap end_jobs EXIT
    measure_threads
    echo "$slowest_rate" >"$directory/plaintext-rate"
  )
  baseline=$(<"$directory/plaintext-rate")
  use_tls
  measure_threads
  status_of 1 '[.processes[].link.encrypted] | all' >/dev/null
  share=$(calculate "100 * $slowest_rate / $baseline" 0)
  report "$slowest_rate MB/s ($share % of plaintext); at 630 MB/s ${busiest% *} would use ${busiest#* } % of a core" \
    "70 % of plaintext; 75 % of a core" "$slowest_rate >= 0.7 * $baseline && ${busiest#* } <= 75"
}

# --- main ---------------------------------------------------------------------------------------

usage_error() {
  echo "bench.sh: $1; see scripts/bench.sh --help" >&2
  exit 2
}

parse_arguments() {
  programs=$1 seconds=12 outstanding_mb='' snapshot_mb=800 keep='' cells=()
  shift
  while [ $# -gt 0 ]; do
    case $1 in
      --seconds | --outstanding-mb | --snapshot-mb)
        [[ ${2-} =~ ^[1-9][0-9]*$ ]] || usage_error "$1 takes a positive whole number"
        local option=${1#--}
        printf -v "${option//-/_}" %s "$2"
        shift
        ;;
      --keep)
        [ -n "${2-}" ] || usage_error "--keep takes a directory"
        keep=$2
        shift
        ;;
      *)
        [[ " ${all_cells[*]} " == *" $1 "* ]] || usage_error "\"$1\" is no option and none of the cells ${all_cells[*]}"
        cells+=("$1")
        ;;
    esac
    shift
  done
  [ ${#cells[@]} -gt 0 ] || cells=("${all_cells[@]}")
}

# Ends the processes of the current cell.
end_jobs() {
  local pids
  mapfile -t pids < <(jobs -p)
  { kill "${pids[@]}" || true; wait; } 2>/dev/null
}

parse_arguments "$@"
for program in iperf3 curl jq openssl; do
  command -v "$program" >/dev/null || network_skip "$program is not installed"
done
network_isolate "$@"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

echo "| cell | figure | baseline | goal | met | elections | CPU s/GB: leader + followers + emulator | logs |"
echo "|---|---|---|---|---|---|---|---|"
status=0
for cell in "${cells[@]}"; do
  directory=$(mktemp -d "$scratch/$cell.XXX")
  # A subshell confines the cell's settings and failures. It runs as a job because `||` would disable `set -e` in it.
  (
    trap end_jobs EXIT
    run_cell "$cell"
  ) 2>"$directory/bench.log" &
  if ! wait $!; then
    status=1
    [ -e "$directory/row.md" ] ||
      echo "| $cell | **did not finish**: $(tail -n 1 "$directory/bench.log") | | | no | | | not checked |"
    print_logs "$directory" 6
  fi
  if [ -n "$keep" ]; then mkdir -p "$keep" && cp -r "$directory" "$keep"; fi
done
exit "$status"
