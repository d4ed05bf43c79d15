"""On ext4, XFS and btrfs, a member refuses writes before its volume is full, and takes them again once it is emptied."""

import contextlib
import json
import os
import shutil
import subprocess
import time

import pytest

import harness
from harness import b64
from loop_disk import LoopDisk

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for loop devices")
MIB = 1 << 20
# The root of a namespace lacks the capability for ext4's reserve. With `resuid`, the reserve is not that of its user either.
ROOTLESS = ["unshare", "--map-root-user"]


@contextlib.contextmanager
def volume(folder, kind, *options):
    """`overlay` is above ext4, as the layer of a container is."""
    disk = LoopDisk(folder, 1200, "ext4" if kind == "overlay" else kind, options)
    with contextlib.ExitStack() as stack:
        stack.callback(disk.image.unlink)
        stack.callback(disk.detach)
        if kind != "overlay":
            yield disk.mount
            return
        lower, upper, work, merged = folders = [disk.mount / name for name in ["lower", "upper", "work", "merged"]]
        for each in folders:
            each.mkdir()
        subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", "overlay", merged], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", merged], check=True)
        yield merged


def crowd(mount, free):
    """Leaves so many bytes to users other than root."""
    os.sync()
    subprocess.run(["fallocate", f"--length={shutil.disk_usage(mount).free - free}", mount / "other"], check=True)


def put(member, key, size):
    return member.request("/v3/kv/put", json.dumps({"key": b64(key), "value": b64("v" * size)}).encode())


def fill(member):
    """Returns the bytes that were taken. The pauses let the member measure its volume and commit."""
    taken = refusals = 0
    while refusals < 8:
        status, body = put(member, f"/{taken}", 500_000)
        assert status == 200 or "room on their volumes" in body["message"], body
        taken, refusals = (taken + 500_000, 0) if status == 200 else (taken, refusals + 1)
        time.sleep(0.25 if refusals else 0.02)
    assert member.process.is_running(), member.log_tail()
    return taken


@pytest.mark.parametrize(
    ("kind", "options", "wrapper", "has_reserve"),
    [("ext4", [], [], True), ("ext4", ["resuid=1"], ROOTLESS, False), ("overlay", [], [], True), ("xfs", [], [], False),
     ("btrfs", [], [], False)],
    ids=["ext4", "ext4-rootless", "overlay", "xfs", "btrfs"])
def test_a_member_as_root_refuses_in_time_and_recovers(tmp_path, kind, options, wrapper, has_reserve):
    with volume(tmp_path, kind, *options) as mount:
        member = harness.Member(mount / "data", wrapper=wrapper)
        member.log_path = tmp_path / "log"
        with member:
            member.put("first", "v")
            harness.wait_for(lambda: list(member.directory.glob("member/wal/*.tmp")))
            crowd(mount, 37 * MIB)
            taken = fill(member)
            assert taken > (50 if has_reserve else 15) * MIB
            status, body = member.post("/v3/kv/deleterange", {"key": b64("/"), "range_end": b64("0")})
            assert status == 200
            assert member.post("/v3/kv/compaction", {"revision": body["header"]["revision"], "physical": True})[0] == 200
            harness.wait_for(lambda: put(member, "again", 500_000)[0] == 200)
