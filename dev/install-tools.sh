#!/bin/sh
# Installs the missing Debian packages for one purpose: `install-tools.sh build`, `… lint`, `… test`, `… image`, `… page`, `… model` or `… arm64`.
set -eu
cd "$(dirname "$0")/.."
case "${1:-build}" in
build) list=dev/debian-packages-build.txt ;;
lint) list=dev/debian-packages-lint.txt ;;
test) list=dev/debian-packages-test.txt ;;
image) list=dev/debian-packages-image.txt ;;
page) list=dev/debian-packages-page.txt ;;
model) list=dev/debian-packages-model.txt ;;
arm64) list=dev/debian-packages-arm64.txt ;;
*) echo "usage: $0 build|lint|test|image|page|model|arm64" >&2; exit 2 ;;
esac
missing=""
for package in $(grep -v '^#' "$list"); do
    dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing="$missing $package"
done
[ -z "$missing" ] && exit 0
command -v apt-get >/dev/null || { echo "please install:$missing" >&2; exit 1; }
sudo=""
[ "$(id -u)" = 0 ] || sudo=sudo
echo "Installing Debian packages:$missing"
# Debian has no sudo by default, and sudo drops the caller's variables.
# shellcheck disable=SC2086
$sudo apt-get update -qq && $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >/dev/null ||
    { echo "Run this as root, and try again: apt-get install$missing" >&2; exit 1; }
