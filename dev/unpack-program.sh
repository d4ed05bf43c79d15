#!/bin/sh
# Unpacks a program from the first of these Debian packages that exists into .build-image/bin, where the tests look for it. That needs no
# root, whereas installing the package would also start a service. Without the program, its tests are skipped with a message.
#
#     unpack-program.sh PROGRAM PACKAGE...
set -eu
cd "$(dirname "$0")/.."
program=$1
shift
packages=$*
target=$PWD/.build-image/bin/$program
if [ -x "$target" ] || command -v "$program" >/dev/null; then exit 0; fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial
download() {
    for package in $packages; do apt-get -qq "$@" download "$package" && return; done
}
# A fresh machine has no lists of packages, or old ones.
download_with_new_lists() {
    set -- -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work"
    apt-get -qq "$@" update && download "$@"
}
if { download || download_with_new_lists; } 2>errors && dpkg-deb --fsys-tarfile ./*.deb | tar -x "./usr/bin/$program"; then
    install -D "usr/bin/$program" "$target"
else
    echo "$program cannot be unpacked from Debian's packages, so its tests are skipped: $(tail -n 1 errors)" >&2
fi
