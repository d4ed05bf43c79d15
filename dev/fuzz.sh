#!/bin/sh
# Builds the fuzz targets with libFuzzer and runs each for the given number of seconds. The input that causes a crash is kept in
# .build/fuzz-corpus. FUZZ_SEED is the fuzzer's seed.
#
#     dev/fuzz.sh [--skip-build] SECONDS [TARGET ...]
#     dev/fuzz.sh --build | --list
set -eu
cd "$(dirname "$0")/.."
mode=""
case "${1:-}" in --build | --list | --skip-build) mode=$1; shift ;; esac
seconds="${1:-60}"
[ $# -gt 0 ] && shift
targets="${*:-protobuf peer-streams wal snap bbolt http2 configuration gateway-json service-records tokens revocation-lists command-line client-frames trace-context backup-logs sealed-backups posted-snapshots times metrics-pages key-index access-logs client-limits xml aws-files environment-files archives decoded-values exports rescue}"
[ "$mode" != --list ] || { echo "$targets"; exit; }
[ "$mode" = --skip-build ] ||
    SWIFT_ETCD_FUZZ=1 ${SWIFT:-swift} build -c release --scratch-path .build/fuzz --sanitize fuzzer --product EtcdFuzz
[ "$mode" != --build ] || exit 0
program=.build/fuzz/release/EtcdFuzz

# The fuzzer hardly ever guesses long words. This dictionary has the string literals of the parsers, and the fields of all messages.
mkdir -p .build/fuzz-corpus
words=.build/fuzz-corpus/words
{
    grep -rhoE '"[A-Za-z0-9_/:.-]{2,32}"' Sources/Network Sources/Messages/EtcdMessages Sources/Server/EtcdServerConfiguration
    find Protos -name '*.proto' -exec sed -nE 's/^ +(repeated |optional )?[A-Za-z0-9.]+ ([A-Za-z_]+) = [0-9]+.*/"\2"/p' {} +
} | LC_ALL=C sort -u >"$words"

failed=0
for target in $targets; do
    corpus=".build/fuzz-corpus/$target"
    mkdir -p "$corpus"
    if FUZZ_TARGET="$target" "$program" "$corpus" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=3000 -max_len=16384 -dict="$words" \
        -seed="${FUZZ_SEED:-0}" -print_final_stats=1 -artifact_prefix=".build/fuzz-corpus/$target-" >".build/fuzz-corpus/$target.log" 2>&1; then
        executed=$(sed -n 's/^stat::number_of_executed_units: //p' ".build/fuzz-corpus/$target.log")
        echo "$target: $executed inputs in $seconds s, nothing found"
    else
        failed=1
        echo "$target: FAILED, see .build/fuzz-corpus/$target.log"
        tail -n 30 ".build/fuzz-corpus/$target.log"
    fi
done
exit $failed
