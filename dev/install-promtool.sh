#!/bin/sh
# Unpacks promtool from Debian's package prometheus into .build-image, where Tests/Interop looks for it. Installing the package would
# start a service. Without promtool, the test of the alerts is skipped with a message.
set -eu
cd "$(dirname "$0")/.."
target=$PWD/.build-image/promtool
if [ -x "$target" ] || command -v promtool >/dev/null; then exit 0; fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
if apt-get download -qq prometheus 2>errors && dpkg-deb -x prometheus_*.deb files && [ -x files/usr/bin/promtool ]; then
    install -D files/usr/bin/promtool "$target"
else
    echo "promtool is not to be had from Debian's package prometheus: $(cat errors)" >&2
fi
