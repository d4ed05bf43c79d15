#!/bin/bash
# The part of run.sh inside the sandbox: it starts the engine, and exits when the engine answers.
set -euo pipefail
[ $PPID = 1 ] && [ -n "${SANDBOX:-}" ] || { echo "only run.sh starts this script" >&2; exit 2; }

libraries=$(echo "$TOOLS"/engine/usr/lib/*-linux-gnu)
settings=(
    "PATH=$TOOLS/engine/usr/bin:$TOOLS/engine/usr/sbin:/usr/sbin:/usr/bin"
    "LD_LIBRARY_PATH=$libraries"
    "XTABLES_LIBDIR=$libraries/xtables"
    # No other engine has this socket, so no client can reach the machine's by mistake.
    "DOCKER_HOST=unix://$SANDBOX/docker.sock"
    "DOCKER_CONFIG=$SANDBOX/client"
)
unset "${!DOCKER_@}"
export "${settings[@]}"
printf '%s\n' "${settings[@]}" >> environment
mkdir client
ln -s "$TOOLS/compose" client/cli-plugins

# The machine's settings for Docker must not apply. containerd would create a folder in the machine's /opt.
rm -rf /etc/docker
mkdir opt opt.work
mount -t overlay overlay -o "lowerdir=/opt,upperdir=$SANDBOX/opt,workdir=$SANDBOX/opt.work" /opt

# A bridge without ports carries the default route, so packets to the outside go nowhere. The addresses are reserved for documentation.
ip link add nowhere type bridge
ip address add 192.0.2.1/24 dev nowhere
ip link set nowhere up
ip route add default dev nowhere
rm -f /etc/resolv.conf
echo "nameserver 192.0.2.1" > /etc/resolv.conf

# Without CAP_SYS_RESOURCE, the daemon cannot lower its OOM score.
dockerd --host "$DOCKER_HOST" --oom-score-adjust 0 > dockerd.log 2>&1 &
daemon=$!
until docker version > /dev/null 2>&1; do
    if ! kill -0 $daemon 2> /dev/null || [ $SECONDS -gt 120 ]; then
        tail dockerd.log >&2
        exit 1
    fi
    sleep 0.2
done
