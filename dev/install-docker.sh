#!/bin/sh
# Installs programs into .build-image/docker, where Tests/Docker/engine/run.sh looks for them. The arguments name them:
#   engine   Docker's daemon and client. Debian's packages are only unpacked, so that no service starts
#   compose  the plugin for `docker compose`, which Debian 12 does not have
# Without them, the tests that need them are skipped with a message.
set -eu
cd "$(dirname "$0")/.."
tools=$PWD/.build-image/docker
packages="docker.io containerd runc tini iptables libip4tc2 libip6tc2 libxtables12 libmnl0 libnftnl11 libnetfilter-conntrack3 libnfnetlink0"

# Lists of its own, because a fresh machine has none.
apt() { apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o APT::Sandbox::User="$(id -un)" "$@"; }

install_engine() {
    mkdir -p "$work/lists/partial"
    # shellcheck disable=SC2086
    (cd "$work" && apt update && apt download $packages) || { echo "Docker cannot be downloaded from Debian" >&2; return; }
    for package in "$work"/*.deb; do dpkg-deb -x "$package" "$work/root"; done
    # An installation would make this link with update-alternatives.
    ln -s xtables-nft-multi "$work/root/usr/sbin/iptables"
    # An interrupted run must leave nothing that looks complete.
    mv "$work/root" "$tools/engine"
}

install_compose() {
    command -v micromamba >/dev/null || { echo "micromamba is not installed: no docker compose" >&2; return; }
    micromamba create -q -y -p "$work/root" -c conda-forge docker-compose=5.5 >/dev/null ||
        { echo "docker compose cannot be downloaded from conda-forge" >&2; return; }
    mkdir "$work/plugins"
    cp "$work/root/bin/docker-compose" "$work/plugins"
    mv "$work/plugins" "$tools/compose"
}

for name in "$@"; do
    case "$name" in
    engine | compose) ;;
    *) echo "usage: $0 [engine|compose]..." >&2; exit 2 ;;
    esac
    [ ! -d "$tools/$name" ] || continue
    work=$tools/$name.partial
    rm -rf "$work"
    mkdir -p "$work"
    "install_$name"
    rm -rf "$work"
done
