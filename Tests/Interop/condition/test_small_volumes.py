"""Clients that fill the volumes get errors, and a compaction frees the space again. No member stops."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from cluster import Cluster
from harness import b64
from support.members import finish, paste

CTL = os.environ.get("CTL_UNDER_TEST", "")
pytestmark = pytest.mark.skipif(not CTL or os.geteuid() != 0, reason="needs CTL_UNDER_TEST, and root for small disks")
PUT = json.dumps({"key": b64("key"), "value": b64("v" * 500_000)}).encode()


@contextlib.contextmanager
def on_volumes(folder, sizes):
    cluster = Cluster(folder, ["ours"] * len(sizes))
    try:
        for member, mebibytes in zip(cluster.members, sizes, strict=True):
            member.directory.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,mode=700", "none", member.directory], check=True)
        with cluster:
            yield cluster
    finally:
        for member in cluster.members:
            subprocess.run(["umount", "--lazy", member.directory], check=False)


def findings(member):
    report = subprocess.run([CTL, f"--endpoints={member.endpoint}", "check", "cluster"], capture_output=True, text=True, check=False)
    return report.stdout


def advised(member):
    return next(iter(re.findall("etcdctl compaction .*", findings(member))), None)


def fill(cluster):
    """Writes from several clients, until puts have been refused for some seconds."""
    def write(member):
        refusals = 0
        while refusals < 40:
            for other in cluster.members:
                assert other.process.is_running(), other.log_tail()
            with contextlib.suppress(OSError, http.client.HTTPException):
                status, body = member.request("/v3/kv/put", PUT)
                refusals = refusals + 1 if "room on their volumes" in body.get("message", "") else 0
                if status != 200:
                    time.sleep(0.1)

    with ThreadPoolExecutor(6) as threads:
        list(threads.map(write, (cluster.members * 6)[:6]))


# With a little more space, a member reaches each threshold later than the quorum does.
@pytest.mark.parametrize("sizes", [[300], [300, 300, 300], [300, 300, 304]], ids=str)
def test_a_compaction_frees_volumes_that_clients_have_filled(tmp_path, sizes):
    with on_volumes(tmp_path, sizes) as cluster:
        first = cluster.members[0]
        fill(cluster)
        assert "volume-full" in findings(first)
        first.kill()
        first.start()
        finish(paste(harness.wait_for(lambda: advised(first)), first))
        harness.wait_for(lambda: "volume-" not in findings(first))
        harness.wait_for(lambda: first.request("/v3/kv/put", PUT)[0] == 200)
        assert not cluster.ctl("alarm", "list").stdout


def test_a_member_works_on_a_crowded_volume_and_starts_on_a_full_one(tmp_path):
    with on_volumes(tmp_path, [300]) as cluster, contextlib.ExitStack() as files:
        member, = cluster.members
        member.put("a", "b")
        other = files.enter_context(open(member.directory / "other", "wb"))

        def leave(free):
            space = os.statvfs(member.directory)
            os.posix_fallocate(other.fileno(), 0, os.path.getsize(other.name) + space.f_bavail * space.f_frsize - free)

        leave(30 << 20)
        harness.wait_for(lambda: "volume-filling" in findings(member))
        for number in range(50):
            member.put(f"k{number}", "v" * 10_000)
        member.kill()
        leave(0)
        member.start()
        assert len(member.all_keys()) == 51
