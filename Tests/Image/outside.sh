#!/bin/sh
# Uses the project from outside its checkout. Each way needs a whole build, so only `make test-long` has them.
#   install    the programs of `make install` store a key
#   dependent  Examples/EmbeddedMember names the last commit by a git URL and a version, for which SwiftPM has stricter rules than
#              for a path; and so does a client that opts out of TLS
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
folder=$(mktemp -d)
member=""
trap '[ -z "$member" ] || { kill "$member" && wait "$member"; } || true; rm -rf "$folder"' EXIT
cd "$folder"

case "${1:-}" in
install)
    ${MAKE:-make} -C "$root" install PREFIX="$folder" DESTDIR=
    if ldd bin/* | grep -F "$root/"; then echo "the programs need these files of the checkout" >&2; exit 1; fi
    # Sockets in the folder need no free ports.
    export ETCDCTL_ENDPOINTS=unix://clients:0
    timeout 120 bin/etcd --log-level error --listen-client-urls $ETCDCTL_ENDPOINTS --advertise-client-urls $ETCDCTL_ENDPOINTS \
        --listen-peer-urls unix://peers:0 &
    member=$!
    until bin/etcdctl endpoint health; do kill -0 "$member"; sleep 0.1; done
    bin/etcdctl put key value
    bin/etcdctl get key | grep -x value
    bin/etcdctl snapshot save saved.db
    bin/etcdutl snapshot status saved.db
    ;;
dependent)
    # A repository without history also works if the checkout is shallow, or has tags.
    git init -q swift-etcd
    git -C "$root" archive HEAD | tar -x -C swift-etcd
    git -C swift-etcd add --force .
    git -C swift-etcd -c user.name=test -c user.email=test@swift-etcd.invalid commit -q --no-gpg-sign -m Release
    git -C swift-etcd tag --no-sign 1.0.0
    cp -r swift-etcd/Examples/EmbeddedMember program
    cd program
    sed -i "s|name: \"swift-etcd\", path: \"../..\"|url: \"file://$folder/swift-etcd\", from: \"1.0.0\"|" Package.swift
    # The examples have compiled the other packages there.
    scratch=$root/.build/examples
    # shellcheck disable=SC2086
    build() { ${SWIFT:-swift} build ${DEBUG_FLAGS:-} --scratch-path "$scratch" --product "$1"; }
    build embedded-member
    for count in 1 2; do
        timeout 120 "$scratch/debug/embedded-member" >output
        grep -x "Runs so far: $count" output
    done

    cp -r "$root/Tests/Image/WithoutTLS" "$folder"
    cd "$folder/WithoutTLS"
    sed -i "s|ADDRESS|file://$folder/swift-etcd|" Package.swift
    build without-tls
    [ "$(grep -c BoringSSL "$scratch/debug/without-tls.product/Objects.LinkFileList")" = 0 ] || { echo "BoringSSL is linked" >&2; exit 1; }
    timeout 120 "$scratch/debug/without-tls" | grep 'built without its trait'
    ;;
*) echo "usage: $0 install|dependent" >&2; exit 2 ;;
esac
