#!/bin/sh
# Makes the named targets one after the other, also after a failure, and says how far it is and how long each took. Targets that are
# joined by + run side by side. The lines of the summary are also added to .build/reports/steps.txt.
#
#     steps.sh [--log FILE] TARGET...
#
# With a log, dev/quietly.py decides which output is also printed.
cd "$(dirname "$0")/.." || exit
log=""
if [ "${1:-}" = --log ]; then
    log=$2
    shift 2
    mkdir -p "$(dirname "$log")"
    echo "== all output is in $log" | tee "$log"
fi
# With a trap, the shell waits until the interrupted step has printed its output.
trap 'exit 130' INT
mkdir -p .build/reports
status=0
number=0
summary=""
for step in "$@"; do
    number=$((number + 1))
    targets=$(echo "$step" | tr + ' ')
    echo "== step $number of $#: make $targets" | tee -a "${log:-/dev/null}"
    start=$(date +%s)
    result=passed
    flags=""
    [ "$targets" = "$step" ] || flags="--jobs --keep-going --output-sync"
    # shellcheck disable=SC2086
    ${log:+dev/quietly.py "$log"} "${MAKE:-make}" --no-print-directory $flags $targets || { result=FAILED; status=1; }
    summary="$summary== make $targets $result after $(($(date +%s) - start)) s
"
done
printf '%s' "$summary" | tee -a .build/reports/steps.txt "${log:-/dev/null}"
exit "$status"
