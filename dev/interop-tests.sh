#!/bin/sh
# Runs Tests/Interop, two files at a time: many tests wait for timeouts, and leave a core idle. Tests that are marked `alone` follow.
# Failed tests that are marked `depends_on_time` then run once more, one at a time (see Tests/Interop/verdicts.py).
cd "$(dirname "$0")/.." || exit
again=$(mktemp)
trap 'rm -f "$again"' EXIT
status=0
run() { "${PYTHON:-.venv/bin/python}" -m pytest -q --timeout 600 "$@" Tests/Interop || status=1; }

run --list-second-run="$again" -m "not alone" --numprocesses 2 --dist loadfile
run --list-second-run="$again" -m alone
[ ! -s "$again" ] || run --second-run="$again"
exit "$status"
