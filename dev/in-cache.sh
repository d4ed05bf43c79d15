#!/bin/sh
# Runs a command in a copy of this checkout that the machine keeps, with its builds and tools. SwiftPM compiles a file again if its path
# or its time has changed, so a new clone could reuse nothing. The copy has the uncommitted changes, but no new file that .gitignore names.
#
# CHECK_CACHE names another folder for the copy. If it is empty, the command runs in the checkout itself.
set -eu
case "${1:--}" in -*) echo "usage: $0 COMMAND [ARGUMENT...]" >&2; exit 2 ;; esac
cache=${CHECK_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/swift-etcd}
[ -z "$cache" ] || cache=$(realpath -m "$cache")
cd "$(dirname "$0")/.."
[ -n "$cache" ] || exec env "$@"
[ -e .git ] && git rev-parse -q --verify HEAD >/dev/null || { echo "Running in place, because git has no commit here"; exec env "$@"; }
# A hook of git sets variables that would direct the commands below at the checkout.
# shellcheck disable=SC2046
unset $(git rev-parse --local-env-vars)
origin=$(pwd -P)
copy=$cache/checkout
case "$copy" in "$origin"/*) echo "CHECK_CACHE must name a folder outside $origin" >&2; exit 2 ;; esac
mkdir -p "$cache"
exec 9>>"$copy.lock"
flock -n 9 || { echo "Waiting for another command that runs in $copy; another CHECK_CACHE would not wait"; flock 9; }
if [ ! -e "$copy" ]; then
    git init -q "$copy"
    touch "$copy/.git/is-a-copy"
fi
[ -e "$copy/.git/is-a-copy" ] || { echo "$copy was not made by $0, and would be overwritten: set CHECK_CACHE" >&2; exit 2; }
cd "$copy"

git fetch -q --update-shallow "$origin" HEAD
tree=$(
    export GIT_INDEX_FILE="$copy/.git/origin-index" GIT_DIR="$copy/.git" GIT_WORK_TREE="$origin"
    cd "$origin" && git read-tree FETCH_HEAD && git add --all && git write-tree
)
# git writes only the files that differ, and removes those that are gone.
git add --all
git read-tree --reset -u "$tree"
git reset -q FETCH_HEAD
echo "Running in $copy"
# A process that the command leaves behind must not hold the lock.
env CHECK_CACHE= "$@" 9>&-
