"""Becomes a container: enters a pod's network, builds a read-only root without a shell, gives up root, and runs a program.

Its only argument is a file with the specification that kubelet.py has written.
"""

import ctypes
import json
import os
import sys

libc = ctypes.CDLL(None, use_errno=True)
NEW_MOUNTS, NEW_NETWORK = 0x20000, 0x40000000
READ_ONLY, REMOUNT, BIND, RECURSIVE, PRIVATE = 1, 32, 4096, 16384, 1 << 18


def check(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), what)


def mount(source, target, flags, kind=None):
    check(libc.mount(source.encode(), target.encode(), kind, ctypes.c_ulong(flags), None), f"mount {source} {target}")


def main():
    with open(sys.argv[1]) as file:
        spec = json.load(file)
    check(libc.setns(os.open(spec["network"], os.O_RDONLY), NEW_NETWORK), "setns")
    check(libc.unshare(NEW_MOUNTS), "unshare")
    mount("none", "/", RECURSIVE | PRIVATE)
    root = spec["root"]
    mount("tmpfs", root, 0, b"tmpfs")
    os.umask(0o022)
    for source, path, is_read_only in spec["mounts"]:
        target = root + path
        os.makedirs(target if os.path.isdir(source) else os.path.dirname(target), exist_ok=True)
        if not os.path.exists(target):
            os.close(os.open(target, os.O_CREAT))
        mount(source, target, BIND | RECURSIVE)
        if is_read_only:
            mount("none", target, REMOUNT | BIND | READ_ONLY)
    mount("none", root, REMOUNT | BIND | READ_ONLY)
    os.chroot(root)
    os.chdir("/")
    os.setgroups(spec["groups"])
    os.setgid(spec["groups"][0])
    os.setuid(spec["user"])
    os.execve("/usr/local/bin/" + spec["command"][0], spec["command"], spec["environment"])


main()
