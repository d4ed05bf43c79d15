#!/bin/sh
# Installs programs into .build-image/chart, where Tests/Chart looks for them. The arguments name them:
#   helm-3, helm-4  Helm
#   node            Kubernetes, CoreDNS and rclone. On Arm only rclone, and a link to the machine's kubectl
#   runtime         containerd, runc and a shell for test pods. Debian's packages are only unpacked, so that no service starts
# Without them, the tests that need them are skipped with a message.
set -eu
cd "$(dirname "$0")/.."
for name in "$@"; do
    case "$name" in
    helm-3) packages=kubernetes-helm=3.19 ;;
    helm-4) packages=kubernetes-helm=4.2 ;;
    node)
        packages=rclone=1.73
        # conda-forge builds these for no other Linux, and one missing package would leave out all.
        [ "$(uname -m)" != x86_64 ] || packages="$packages kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 coredns"
        ;;
    runtime) packages="containerd runc containernetworking-plugins catatonit busybox-static" ;;
    *) echo "usage: $0 [helm-3|helm-4|node|runtime]..." >&2; exit 2 ;;
    esac
    target=$PWD/.build-image/chart/$name
    [ ! -d "$target/bin" ] || continue
    if [ "$name" = runtime ]; then
        mkdir -p "$target/lists/partial"
        # Lists of its own, because a fresh machine has none. Only busybox has /bin, so it is unpacked last.
        apt() { apt-get -qq -o "Dir::State::Lists=$target/lists" -o "Dir::Cache=$target" -o APT::Sandbox::User="$(id -un)" "$@"; }
        # shellcheck disable=SC2086
        (cd "$target" && apt update && apt download $packages && for each in $packages; do dpkg-deb -x "$each"_*.deb .; done) ||
            echo "$packages: not to be had from Debian" >&2
        continue
    fi
    command -v micromamba >/dev/null || { echo "micromamba is not installed: no $packages" >&2; continue; }
    # shellcheck disable=SC2086
    micromamba create -q -y -p "$target" -c conda-forge $packages >/dev/null || echo "$packages: not to be had from conda-forge" >&2
done
node=.build-image/chart/node/bin
if [ -d $node ] && [ ! -e $node/kubectl ] && kubectl=$(command -v kubectl); then ln -sf "$kubectl" $node/kubectl; fi
