#!/bin/sh
# Installs programs from conda-forge into .build-image/chart, where Tests/Chart looks for them. The arguments name them:
#   helm-3, helm-4  Helm
#   cluster         kube-apiserver, kube-controller-manager and rclone
# Without them, the tests that need them are skipped with a message.
set -eu
cd "$(dirname "$0")/.."
for name in "$@"; do
    case "$name" in
    helm-3) packages=kubernetes-helm=3.19 ;;
    helm-4) packages=kubernetes-helm=4.2 ;;
    cluster) packages="kubernetes-server=1.34 rclone=1.73" ;;
    *) echo "usage: $0 [helm-3|helm-4|cluster]..." >&2; exit 2 ;;
    esac
    target=$PWD/.build-image/chart/$name
    [ ! -d "$target/bin" ] || continue
    command -v micromamba >/dev/null || { echo "micromamba is not installed: no $packages" >&2; continue; }
    # shellcheck disable=SC2086
    micromamba create -q -y -p "$target" -c conda-forge $packages >/dev/null || echo "$packages: not to be had from conda-forge" >&2
done
