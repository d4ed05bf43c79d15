#!/bin/sh
# Makes the named targets one after the other, also after a failure, and says how far it is and how long each took.
cd "$(dirname "$0")/.." || exit
status=0
number=0
summary=""
for target in "$@"; do
    number=$((number + 1))
    echo "== step $number of $#: make $target"
    start=$(date +%s)
    result=passed
    "${MAKE:-make}" --no-print-directory "$target" || { result=FAILED; status=1; }
    summary="$summary== make $target $result after $(($(date +%s) - start)) s
"
done
printf '%s' "$summary"
exit "$status"
