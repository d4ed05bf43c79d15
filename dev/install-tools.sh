#!/bin/sh
# Looks for what dev/system-packages.txt lists for one purpose. Installs what is missing if the machine has apt, and names it otherwise.
set -eu
cd "$(dirname "$0")/.."
purpose=${1:-build}
case "$purpose" in
build | lint | test | image | page | docs | model | arm64 | guest) ;;
*) echo "usage: $0 build|lint|test|image|page|docs|model|arm64|guest" >&2; exit 2 ;;
esac
fail() { printf '%s\n' "$@" >&2; exit 1; }

[ "$(uname -s)" = Linux ] || fail "etcd, etcdctl, etcdutl and their tests need Linux: use a container or a virtual machine." \
    "The client library is meant for macOS, too (see Documentation/LIBRARIES.md):" "    swift build --target EtcdClient"

for_apt=""
for_dnf=""
needs_debian=""
while read -r purposes apt dnf check; do
    case ",$purposes," in *",$purpose,"*) ;; *) continue ;; esac
    [ -n "$check" ] || check="dpkg-query -s $apt | grep 'Status: .* ok installed'"
    # Only root has the folders sbin in its PATH.
    if (PATH=$PATH:/usr/sbin:/sbin && eval "$check") </dev/null >/dev/null 2>&1; then continue; fi
    for_apt="$for_apt $apt"
    for_dnf="$for_dnf $dnf"
    [ "$dnf" != - ] || needs_debian=yes
done <dev/system-packages.txt
[ -n "$for_apt" ] || exit 0

if ! command -v apt-get >/dev/null; then
    [ -z "$needs_debian" ] || fail "This target needs Debian, with these packages:$for_apt"
    fail "Packages are missing. Run the line for your system as root, and try again:" "    apt-get install$for_apt" "    dnf install$for_dnf"
fi
sudo=""
[ "$(id -u)" = 0 ] || sudo=sudo
echo "Installing Debian packages:$for_apt"
# Debian has no sudo by default, and sudo drops the caller's variables.
# shellcheck disable=SC2086
$sudo apt-get update -qq && $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $for_apt >/dev/null ||
    fail "Run this as root, and try again: apt-get install$for_apt"
