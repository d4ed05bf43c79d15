#!/bin/bash
# Runs a command as root in an emulated machine with Debian's kernel and cgroups of version 2, and fails if the command does.
#
#     guest.sh COMMAND [ARGUMENT...]
#
# The guest sees this machine's files, but cannot change them. It has no network card. Its own disk is $TMPDIR, and ends with it.
set -euo pipefail
project=$(realpath "$(dirname "$0")/../..")
cache=$project/.build-image/guest
"$project/dev/install-tools.sh" guest
work=$(mktemp -d)
trap 'kill ${guest:-} 2>/dev/null || true; rm -rf "$work"' EXIT

# The packages are only unpacked, so that this machine keeps its kernel.
prepare() (
    cd "$work"
    mkdir -p lists/partial initrd/{dev,modules,root} "$cache"
    apt=(-qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o APT::Sandbox::User=root)
    apt-get "${apt[@]}" update
    apt-get "${apt[@]}" download busybox-static "$(apt-cache "${apt[@]:1}" depends linux-image-amd64 | sed -n 's/.*Depends: //p')"
    for package in ./*.deb; do dpkg -x "$package" unpacked; done
    cp "$(find unpacked -name busybox -type f -executable)" initrd/
    modules=$(find "$work/unpacked" -type d -path '*/lib/modules')
    /sbin/depmod -b "${modules%/lib/modules}" "$(ls "$modules")"
    /sbin/modprobe -d "${modules%/lib/modules}" -S "$(ls "$modules")" --show-depends -a \
        virtio_pci virtio_blk 9pnet_virtio 9p crc32c_generic ext4 |
        awk '$1 == "insmod" && !seen[$2]++ { print 100 + NR, $2 }' |
        while read -r number module; do xz -dcf "$module" >"initrd/modules/$number.ko"; done
    install /dev/stdin initrd/init <<'END'
#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
mount="/busybox mount"
$mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 host /root && $mount -t devtmpfs dev /root/dev &&
    $mount -t proc proc /root/proc && $mount -t sysfs sys /root/sys && $mount -t cgroup2 cgroup /root/sys/fs/cgroup &&
    $mount -t ext4 /root/dev/vda /root/var/tmp && /busybox ip link set lo up &&
    echo +memory +cpu >/root/sys/fs/cgroup/cgroup.subtree_control && /busybox chroot /root bash /var/tmp/command >/root/dev/ttyS1 2>&1
echo "exit code $?"
# Waits until the output has left.
/busybox stty -F /root/dev/ttyS1 sane
/busybox poweroff -fn
END
    (cd initrd && find . | ./busybox cpio -o -H newc >"$cache/initrd" 2>/dev/null)
    cp "$(find unpacked -type f -name 'vmlinuz*')" "$cache/kernel"
)
[ "$cache/kernel" -nt "$0" ] || prepare

mkdir "$work/disk"
{
    printf 'cd %q\nexport PATH=%q HOME=/var/tmp TMPDIR=/var/tmp PYTHONDONTWRITEBYTECODE=1\n' "$PWD" "$PATH"
    # A small machine limits all sockets together, which would hide faults. These are the values with 16 GB.
    echo 'echo 190000 250000 380000 >/proc/sys/net/ipv4/tcp_mem'
    printf '%q ' "$@"
} >"$work/disk/command"
/sbin/mkfs.ext4 -q -d "$work/disk" "$work/disk.img" 8G >/dev/null

# The guest's clock counts instructions, so the slowness of the emulation causes no timeouts.
qemu-system-x86_64 -accel tcg -icount shift=0 -cpu Westmere -m 2048 -nodefaults -nic none -display none -no-reboot \
    -kernel "$cache/kernel" -initrd "$cache/initrd" -append "console=ttyS0 quiet panic=-1 mitigations=off tsc=reliable cryptomgr.notests" \
    -drive "file=$work/disk.img,format=raw,if=virtio,cache=unsafe" \
    -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
    -serial "file:$work/console" -serial stdio </dev/null &
guest=$!
wait $guest
grep -q '^exit code 0' "$work/console" || { tail -n 20 "$work/console" >&2; exit 1; }
