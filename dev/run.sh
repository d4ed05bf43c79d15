#!/bin/sh
# The two halves of `make run`. It works without Python, too, but then prints all output of the build, and no advice.
#
#     run.sh build|start FOLDER_OF_THE_PROGRAMS
set -eu
cd "$(dirname "$0")/.."
log=.build/logs/run.log
has_python=yes
about_python=$(dev/check-version.sh python 2>&1) || has_python=""

case "${1:-} $#" in
"build 2")
    [ -z "$about_python" ] || echo "$about_python" >&2
    [ -x "$2/etcd" ] || echo "The first build takes ten minutes or more on two cores."
    if [ -z "$has_python" ]; then
        echo "Building without a progress line, which needs Python."
        exec "${MAKE:-make}" --no-print-directory build
    fi
    echo "Building the programs. All output is in $log"
    rm -f "$log"
    exec dev/quietly.py "$log" "${MAKE:-make}" --no-print-directory build
    ;;
"start 2")
    # These variables are for the tests, and a member would warn of them.
    unset ETCD_GOLDEN ETCD_UNDER_TEST ETCD_GO ETCD_GO_PROGRAMS ETCD_GO_OTHER_PROGRAMS
    [ -n "$has_python" ] || exec "$2/etcd"
    exec dev/start-member.py "$2"
    ;;
*) echo "usage: $0 build|start FOLDER_OF_THE_PROGRAMS" >&2; exit 2 ;;
esac
