#!/bin/sh
# Unpacks promtool from Debian's package into .build-image, where Tests/Interop looks for it. That needs no root, whereas installing the
# package prometheus would also start a service. Without promtool, the test of the alerts is skipped with a message.
set -eu
cd "$(dirname "$0")/.."
target=$PWD/.build-image/promtool
if [ -x "$target" ] || command -v promtool >/dev/null; then exit 0; fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial
# Up to Debian 12, promtool is a part of prometheus.
download() { apt-get -qq "$@" download promtool || apt-get -qq "$@" download prometheus; }
# A fresh machine has no lists of packages, or old ones.
download_with_new_lists() {
    set -- -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work"
    apt-get -qq "$@" update && download "$@"
}
if { download || download_with_new_lists; } 2>errors && dpkg-deb --fsys-tarfile ./*.deb | tar -x ./usr/bin/promtool; then
    install -D usr/bin/promtool "$target"
else
    echo "promtool cannot be unpacked from Debian's packages, so the alerts are not tested: $(tail -n 1 errors)" >&2
fi
