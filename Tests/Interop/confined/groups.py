"""Members in cgroups of their own, with a limit of memory. This needs root and version 1."""

import contextlib
import os
import tempfile
from functools import partial
from pathlib import Path

import pytest

import harness
from cluster import Cluster, ClusterMember
from sick.disk import Disks

MIB = 1 << 20


def own_group(controller="memory"):
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(","):
            return f"/sys/fs/cgroup/{controller}{path}"
    return None


needs_groups = pytest.mark.skipif(not os.access(own_group() or "", os.W_OK), reason="needs root and cgroups of version 1")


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
        self.group = Path(tempfile.mkdtemp(prefix="etcd-test-", dir=own_group()))
        self.limit(mebibytes)
        self.disks = Disks()
        super().__init__(directory, name=name, extra=extra, wrapper=entering(self.group))

    def limit(self, mebibytes):
        (self.group / "memory.limit_in_bytes").write_text(str(mebibytes * MIB))
        # Swap would hide an excess.
        (self.group / "memory.swappiness").write_text("0")

    def start(self, wait=True):
        start = partial(super().start, wait=False)
        self.disks.attach(lambda: start().process)
        if wait:
            self.wait_ready()
        return self

    @property
    def was_killed(self):
        return "oom_kill 0" not in (self.group / "memory.oom_control").read_text()

    def discard(self):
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
