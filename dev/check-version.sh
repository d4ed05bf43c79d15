#!/bin/sh
# Fails if Swift or Python is missing or too old, and warns if it is newer than the version that the project is tested with.
#
#     check-version.sh swift|python
set -eu
cd "$(dirname "$0")/.."
swift=6.3
python=3.11

fail() { printf '%s\n' "$*" >&2; exit 1; }

# The arguments: the name, the tested version, the advice, and the command.
check() {
    name=$1
    tested=$2
    advice=$3
    shift 3
    command -v "$1" >/dev/null || fail "$1 is missing: $advice"
    answer=$("$@" --version 2>&1) || fail "\`$* --version\` has failed: $answer"
    # Swift's driver prints a version of its own first.
    found=$(printf '%s\n' "$answer" | sed -nE "s/.*$name (version )?([0-9]+\.[0-9]+).*/\2/p" | head -n 1)
    if [ -z "$found" ]; then
        echo "Warning: \`$* --version\` names no version. swift-etcd needs $name $tested or newer." >&2
    elif [ "$(number "$found")" -lt "$(number "$tested")" ]; then
        fail "$* is $name $found, which is too old: $advice"
    elif [ "$found" != "$tested" ]; then
        echo "Warning: $* is $name $found, which is newer than the tested version, $tested. Continuing." >&2
    fi
}

number() { echo $((${1%.*} * 1000 + ${1#*.})); }

case "${1:-}" in
swift)
    # shellcheck disable=SC2086
    check Swift $swift "install Swift $swift from swift.org." ${SWIFT:-swift}
    ;;
python)
    check Python $python "install Python $python or newer, and put it first in PATH as python3." python3
    # The environment keeps the Python that has made it.
    if [ -x .venv/bin/python ] && [ "$(.venv/bin/python --version 2>&1)" != "$answer" ]; then
        check Python $python "delete the folder .venv, which make then creates again with Python $found." .venv/bin/python
    fi
    ;;
*) echo "usage: $0 swift|python" >&2; exit 2 ;;
esac
