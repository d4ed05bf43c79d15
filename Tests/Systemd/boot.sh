#!/bin/bash
# Boots a machine inside the sandbox, with systemd as its first process. A second boot of the same name finds the files of the first.
#
#     boot.sh NAME ADDRESS ROOT TOOLS
#
# The machine's files are an overlay of the folder ROOT. TOOLS is a root that has systemd-nspawn.
set -euo pipefail
name=$1 address=$2 root=$3 tools=$4
[ -d /sys/class/net/machines ] || { echo "this script runs only inside the sandbox" >&2; exit 2; }
folder=/run/machines/$name

if [ ! -d "$folder" ]; then
    mkdir -p "$folder"/{lower,upper,work,root}
    mount --bind -o ro "$root" "$folder/lower"
    mount -t overlay overlay -o "lowerdir=$folder/lower,upperdir=$folder/upper,workdir=$folder/work" "$folder/root"
    echo "$name" > "$folder/root/etc/hostname"
    echo "127.0.0.1 localhost $name" > "$folder/root/etc/hosts"
    ip netns add "$name"
    ip link add "$name" type veth peer name eth0 netns "$name"
    ip link set "$name" master machines up
    ip -n "$name" address add "$address/24" dev eth0
    ip -n "$name" link set eth0 up
    ip -n "$name" link set lo up
fi

# Each systemd needs cgroups of its own.
for hierarchy in /sys/fs/cgroup/{systemd,unified}; do
    group=$(mktemp -d "$hierarchy/$name.XXXXXX")
    chmod 755 "$group"
    echo $$ > "$group/cgroup.procs"
done

echo $$ > "$folder/pid"
# The program needs systemd's private library in its own version.
LD_LIBRARY_PATH=$(echo "$tools"/usr/lib/*-linux-gnu/systemd) exec "$tools/usr/bin/systemd-nspawn" --boot --register=no --keep-unit \
    --console=pipe --network-namespace-path="/run/netns/$name" --system-call-filter=@known --resolv-conf=off --timezone=off \
    --link-journal=no --machine="$name" --directory="$folder/root"
