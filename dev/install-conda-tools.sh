#!/bin/sh
# Installs syft, trivy and actionlint from conda-forge into .build-image/conda, where Tests/Image and the scan look for them.
# Without trivy, the scan and its tests fail. The tests that need the others are skipped with a message.
set -eu
cd "$(dirname "$0")/.."
target=$PWD/.build-image/conda
[ -x "$target/bin/trivy" ] && exit 0
command -v micromamba >/dev/null || { echo "micromamba is not installed: no syft, trivy and actionlint" >&2; exit 0; }
micromamba create -q -y -p "$target" -c conda-forge syft=1.44 trivy=0.70 actionlint=1.7 >/dev/null ||
    echo "syft, trivy and actionlint are not to be had from conda-forge" >&2
