#!/bin/bash
# Runs a command beside a sandbox for daemons, such as a container engine. It needs root and cgroup v1.
#
#     sandbox.sh SETUP COMMAND [ARGUMENT...]
#     sandbox.sh --missing      prints what this machine lacks, one thing in a line
#
# The sandbox has its own cgroups, processes, mounts, host name and network, which has only a loopback at first. Its changes to /etc
# are private, and its /run, /var/lib and /var/log begin empty. All other files are the machine's. The kernel's settings are read-only,
# except for those of the network.
#
# SETUP is a program that runs inside, in the new folder $SANDBOX. It starts the daemons in the background, and exits when they are ready.
# COMMAND then runs outside. It can run a program inside with `$SANDBOX/enter PROGRAM...`, which passes on only HOME, PATH and the lines
# NAME=VALUE that SETUP has added to $SANDBOX/environment. The sandbox ends with COMMAND, or after four hours. A failure keeps the folder.
set -euo pipefail

missing() {
    [ "$(id -u)" = 0 ] || echo root
    [ -d /sys/fs/cgroup/memory ] || echo "cgroup v1"
    for program in ip unshare nsenter setpriv; do command -v $program > /dev/null || echo "the program $program"; done
}

make_files_private() {
    mkdir etc etc.work lib log
    mount -t overlay overlay -o "lowerdir=/etc,upperdir=$SANDBOX/etc,workdir=$SANDBOX/etc.work" /etc
    mount --bind lib /var/lib
    mount --bind log /var/log
    mount -t tmpfs tmpfs /run
    mount --bind /dev/null /dev/kmsg
}

# Only our own cgroups stay in sight, and the machine's settings become read-only. Those of the network belong to the namespace.
protect_the_kernel() {
    mkdir cgroup
    mount -t tmpfs tmpfs cgroup
    while read -r group; do
        name=$(cut -d/ -f5 <<< "$group")
        mkdir "cgroup/$name"
        mount --bind "$group" "cgroup/$name"
    done < groups
    umount --lazy /sys
    mount -t sysfs -o ro sysfs /sys
    mount --move cgroup /sys/fs/cgroup
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
}

# As the first process, bash also collects the orphans.
if [ "${1:-}" = --inside ] && [ $$ = 1 ]; then
    cd "$SANDBOX"
    make_files_private
    protect_the_kernel
    mount --make-rshared /
    ip link set lo up
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    HOME=$SANDBOX "$2"
    touch ready
    sleep 4h
    exit
fi

if [ "$*" = --missing ]; then
    missing
    exit
fi
[ $# -ge 2 ] || { echo "usage: $0 SETUP COMMAND [ARGUMENT...]" >&2; exit 2; }
mapfile -t lacking < <(missing)
[ ${#lacking[@]} = 0 ] || { printf 'A sandbox needs %s.\n' "${lacking[@]}" >&2; exit 2; }
setup=$(realpath -e "$1")
shift
SANDBOX=$(mktemp -d -t sandbox.XXXXXX)
export SANDBOX

groups=() box=""
finish() {
    status=$?
    [ -z "$box" ] || kill -KILL "$box" 2> /dev/null || true
    for group in "${groups[@]}"; do
        # A cgroup can be removed only when its processes have ended.
        for _ in $(seq 150); do find "$group" -depth -type d -delete 2> /dev/null && break || sleep 0.2; done
    done
    if [ $status = 0 ]; then rm -rf "$SANDBOX"; else echo "The sandbox's logs and files are in $SANDBOX" >&2; fi
}
trap finish EXIT

# Below the present cgroups, so that their limits still hold.
while IFS=: read -r _ controllers path; do
    name=${controllers#name=}
    parent=/sys/fs/cgroup/${name:-unified}$path
    [ -d "$parent" ] || continue
    group=$parent/${SANDBOX##*/}
    mkdir "$group"
    groups+=("$group")
    # A new cpuset takes no process before it has processors and memory.
    [ "$name" != cpuset ] || for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" > "$group/$file"; done
    # A cgroup competes like one process, and this one has dozens.
    [ ! -e "$group/cpu.shares" ] || echo 10240 > "$group/cpu.shares"
done < /proc/self/cgroup
printf '%s\n' "${groups[@]}" > "$SANDBOX/groups"
printf '%s\n' "HOME=$SANDBOX" PATH=/usr/sbin:/usr/bin > "$SANDBOX/environment"

(
    for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
    # The signal ends the daemons even if this script is killed, and so cannot clean up.
    exec setpriv --pdeathsig KILL unshare --net --mount --pid --cgroup --uts --ipc --fork --kill-child --mount-proc \
        "$(realpath "$0")" --inside "$setup"
) < /dev/null &
box=$!
disown

cat > "$SANDBOX/enter" <<END
#!/bin/bash
set -e
while read -r group; do echo \$\$ > "\$group/cgroup.procs"; done < ${SANDBOX@Q}/groups
mapfile -t variables < ${SANDBOX@Q}/environment
exec nsenter --target $box --net --mount --uts --ipc --cgroup --pid=/proc/$box/ns/pid_for_children --wdns="\$PWD" \\
    env -i "\${variables[@]}" "\$@"
END
chmod +x "$SANDBOX/enter"
until [ -e "$SANDBOX/ready" ]; do
    kill -0 $box 2> /dev/null || { echo "$setup has failed." >&2; exit 1; }
    sleep 0.2
done
"$@"
