"""Members in cgroups of their own, with a limit of memory. This needs root."""

import contextlib
import os
import tempfile
import threading
from functools import partial
from pathlib import Path

import pytest

import harness
from cluster import Cluster, ClusterMember
from sick.disk import Disks

MIB = 1 << 20
ROOT = Path("/sys/fs/cgroup")
IS_VERSION_2 = (ROOT / "cgroup.controllers").exists()


def parent_group(controller):
    """Under version 2, a group with processes cannot limit its children, so the tests' own group will not do."""
    if IS_VERSION_2:
        return ROOT if controller in (ROOT / "cgroup.subtree_control").read_text().split() else ""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(","):
            return f"{ROOT}/{controller}{path}"
    return ""


needs_groups = pytest.mark.skipif(not os.access(parent_group("memory"), os.W_OK), reason="needs root and cgroups")


def new_group(controller):
    return Path(tempfile.mkdtemp(prefix="etcd-test-", dir=parent_group(controller)))


def limit_processors(group, count):
    (group / ("cpu.max" if IS_VERSION_2 else "cpu.cfs_quota_us")).write_text(str(count * 100_000))


def counts(path):
    return {name: int(count) for name, count in map(str.split, path.read_text().splitlines())}


def entering(group):
    return ["sh", "-c", 'echo 0 > "$0/cgroup.procs" && exec "$@"', str(group)]


def remove(group):
    def is_removed():
        with contextlib.suppress(OSError):
            group.rmdir()
        return not group.exists()

    harness.wait_for(is_removed)


class ConfinedMember(ClusterMember):
    def __init__(self, directory, name, mebibytes, extra=()):
        self.group = new_group("memory")
        self.limit(mebibytes)
        self.disks = Disks()
        super().__init__(directory, name=name, extra=extra, wrapper=entering(self.group))
        self.has_exceeded, self.is_discarded = False, threading.Event()
        self.socket_counter = threading.Thread(target=self.count_sockets, daemon=True)
        self.socket_counter.start()

    def limit(self, mebibytes):
        self.limit_bytes = mebibytes * MIB
        # Swap would hide an excess.
        if IS_VERSION_2:
            files = {"memory.max": self.limit_bytes, "memory.swap.max": 0}
        else:
            # Sockets are counted only if they have a limit.
            files = {"memory.limit_in_bytes": self.limit_bytes, "memory.swappiness": 0, "memory.kmem.tcp.limit_in_bytes": 1 << 40}
        for name, value in files.items():
            (self.group / name).write_text(str(value))

    def socket_bytes(self):
        if IS_VERSION_2:
            return counts(self.group / "memory.stat")["sock"]
        return int((self.group / "memory.kmem.tcp.usage_in_bytes").read_text())

    def count_sockets(self):
        """Version 1 keeps sockets outside the limit, and would not kill a member that version 2 kills."""
        while not IS_VERSION_2 and not self.is_discarded.wait(0.1):
            sockets, heap = self.socket_bytes(), counts(self.group / "memory.stat")["rss"]
            if min(sockets, self.socket_bytes()) + heap > self.limit_bytes:
                print(f"{self.name} has {sockets // MIB} MiB in sockets, and a heap of {heap // MIB} MiB", flush=True)
                self.has_exceeded = True

    def start(self, wait=True):
        start = partial(super().start, wait=False)
        self.disks.attach(lambda: start().process)
        if wait:
            self.wait_ready()
        return self

    @property
    def was_killed(self):
        return self.has_exceeded or counts(self.group / ("memory.events" if IS_VERSION_2 else "memory.oom_control"))["oom_kill"] > 0

    def discard(self):
        self.is_discarded.set()
        self.socket_counter.join()
        self.kill()
        remove(self.group)


class ConfinedCluster(Cluster):
    def __init__(self, folder, mebibytes, size=3, extra=()):
        self.mebibytes, self.all = mebibytes, []
        super().__init__(folder, ["ours"] * size, extra)

    def make(self, kind):
        name = f"m{len(self.all)}"
        self.all.append(ConfinedMember(self.folder / name, name, self.mebibytes, self.extra))
        return self.all[-1]

    def killed(self):
        return [member.name for member in self.all if member.was_killed]

    def __exit__(self, *_):
        killed = self.killed()
        for member in self.all:
            member.discard()
        assert not killed, f"killed for memory: {killed}"
