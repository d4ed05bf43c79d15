#!/bin/sh
# Installs rclone and SeaweedFS, two servers of S3's protocol, from conda-forge into .build-image/buckets, where the tests look for them.
# Without them, the tests of buckets are skipped with a message.
set -eu
cd "$(dirname "$0")/.."
target=$PWD/.build-image/buckets
[ ! -x "$target/bin/weed" ] || exit 0
command -v micromamba >/dev/null || { echo "micromamba is not installed: no rclone and SeaweedFS" >&2; exit 0; }
micromamba create -q -y -p "$target" -c conda-forge rclone=1.73 seaweedfs=4.18 >/dev/null ||
    echo "rclone and SeaweedFS are not to be had from conda-forge" >&2
