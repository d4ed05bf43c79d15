#!/bin/sh
# Runs Tests/Interop, several files at a time: many tests wait for timeouts, and leave a core idle. Tests that are marked `alone` follow.
# Failed tests that are marked `depends_on_time` then run once more, one at a time (see Tests/Interop/verdicts.py).
#
#     interop-tests.sh FOLDER_OF_THE_PROGRAMS [EXPRESSION_OF_MARKS]
[ -z "$1" ] || export ETCD_UNDER_TEST="$1/etcd" CTL_UNDER_TEST="$1/etcdctl" UTL_UNDER_TEST="$1/etcdutl"
marks=${2:+" and ($2)"}
cd "$(dirname "$0")/.." || exit
again=$(mktemp)
trap 'rm -f "$again"' EXIT
status=0
# Debug programs keep the cores busy sooner. With many more processes, calls that hash a password can time out.
if [ "$2" = unoptimised ]; then processes=3; else processes=6; fi
report=.build/reports/interop-$(basename "${1:-programs}")
run() { "${PYTHON:-.venv/bin/python}" -m pytest -q --timeout 600 "$@" Tests/Interop || status=1; }

run --list-second-run="$again" -m "not alone$marks" --numprocesses "$processes" --dist loadfile --junitxml="$report.xml"
# Those that run alone judge processor time and memory, which say nothing without optimisation.
[ "$2" = unoptimised ] || run --list-second-run="$again" -m "alone$marks" --junitxml="$report-alone.xml"
[ ! -s "$again" ] || run --second-run="$again"
exit "$status"
