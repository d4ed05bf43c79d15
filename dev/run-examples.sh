#!/bin/sh
# Builds the packages in Examples and runs each of them to its end. They use loopback only. The HTTP service needs an etcd, which is
# built, too, unless ETCD_UNDER_TEST names one.
set -eu
cd "$(dirname "$0")/.."
root=$PWD
swift=${SWIFT:-swift}
folder=$(mktemp -d)
pids=""
# The HTTP service ends before the etcd that it uses.
trap 'for pid in $pids; do kill "$pid" 2>/dev/null || true; wait "$pid" || true; done; rm -rf "$folder"' EXIT

# All packages share a folder, so that each module is compiled once.
build() {
    # shellcheck disable=SC2086
    $swift build ${DEBUG_FLAGS:-} --package-path "$1" --scratch-path .build/examples --product "$2"
}

# Waits until a page contains a text.
expect() {
    for _ in $(seq 100); do
        if curl -s --max-time 5 "$1" | grep -q "$2"; then return; fi
        sleep 0.1
    done
    echo "$1 does not contain \"$2\"" >&2
    exit 1
}

build Examples/ReplicatedStateMachine replicated-state-machine
timeout 60 .build/examples/debug/replicated-state-machine

build Examples/EmbeddedMember embedded-member
(cd "$folder" && timeout 60 "$root/.build/examples/debug/embedded-member")

[ -n "${ETCD_UNDER_TEST:-}" ] || build . etcd
build Examples/HTTPService http-service
etcd=http://127.0.0.1:12379
timeout 120 "${ETCD_UNDER_TEST:-.build/examples/debug/etcd}" --data-dir "$folder/etcd" --log-level error \
    --listen-client-urls $etcd --advertise-client-urls $etcd \
    --listen-peer-urls http://127.0.0.1:12380 --initial-advertise-peer-urls http://127.0.0.1:12380 \
    --initial-cluster default=http://127.0.0.1:12380 &
pids=$!
expect $etcd/health true
ETCD_ENDPOINT=$etcd PORT=18080 timeout 60 .build/examples/debug/http-service &
pids="$! $pids"
expect http://127.0.0.1:18080/leader 127.0.0.1:18080
key=$(printf settings/greeting | base64)
value=$(printf Welcome | base64)
curl -sS --max-time 5 "$etcd/v3/kv/put" -d "{\"key\": \"$key\", \"value\": \"$value\"}" >"$folder/response"
expect http://127.0.0.1:18080/ "Welcome from"
echo "All examples ran."
