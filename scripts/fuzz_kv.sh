#!/usr/bin/env bash
# Fuzzes the parser and the commands of the key-value server, with libFuzzer and sanitizers.
#   scripts/fuzz_kv.sh [MINUTES]     the default is 1
# New inputs go to fuzz/work/kv_server, and failing ones to fuzz/artifacts/kv_server.
set -euo pipefail
# shellcheck source=scripts/tools.sh
. "$(dirname "$0")/tools.sh"
[ $# -le 1 ] || wrong_line "unexpected argument: \"$2\""
whole_number MINUTES "${1-1}"
seconds=$((10#${1-1} * 60))
# libFuzzer treats 0 as no limit.
[ "$seconds" -gt 0 ] || wrong_line "MINUTES must be at least 1"
need_tools clang++=clang python3
compgen -G "$(clang++ -print-runtime-dir)/libclang_rt.fuzzer*" >/dev/null || need_tools libclang-rt-dev

cd "$root_dir"
work=fuzz/work/kv_server
mkdir -p "$work" fuzz/artifacts/kv_server
python3 -B ctest/kv_server/random_requests.py "$work"
clang++ -std=c++17 -O1 -gline-tables-only -D_GLIBCXX_ASSERTIONS -fsanitize=fuzzer,address,undefined -fno-sanitize-recover=all \
  -Iexamples/kv_server ctest/kv_server/fuzz_target.cc examples/kv_server/{commands,discovery,resp,session}.cc -o "$work.fuzzer"
exec "$work.fuzzer" "$work" -artifact_prefix=fuzz/artifacts/kv_server/ -max_total_time="$seconds" -max_len=4096 \
  -timeout=20 -malloc_limit_mb=64 -rss_limit_mb=1024 -print_final_stats=1
