"""Tests disks that fail while a member runs: full disks, failed syncs, power failures, and a disk that hangs."""

import contextlib
import os
import random
import shutil
import signal
import subprocess
import time

import pytest

import harness
from cluster import Cluster, retry
from loop_disk import LoopDisk
from processes import Faults
from support.members import finish, paste
from test_disk import Writers, check

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for loop devices")


@needs_root
@pytest.mark.expects_crash("the member outlives its disk for a moment")
def test_acknowledged_writes_survive_power_cuts(tmp_path):
    rounds = int(os.environ.get("ETCD_POWER_ROUNDS", "4"))
    disk = LoopDisk(tmp_path, 768)
    generator = random.Random(5)
    acknowledged = {}
    try:
        for number in range(rounds):
            member = harness.Member(disk.mount / "data", extra=["--snapshot-count", "100"])
            member.log_path = tmp_path / f"round-{number}.log"
            member.start()
            check(member, acknowledged)
            writers = Writers(member, seed=number)
            time.sleep(generator.uniform(0.05, 0.8))
            # The cut ends the disk, but not the process, and a sync that it interrupts may still report success. So only writes
            # acknowledged before the cut count: a machine without power acknowledges nothing.
            with writers.lock:
                before = dict(writers.acknowledged)
            disk.cut_power()
            member.kill()
            writers.finish()
            for key, entry in before.items():
                if entry[0] > acknowledged.get(key, (0, ""))[0]:
                    acknowledged[key] = entry
            disk.detach()
            disk.attach()
        assert acknowledged
        member = harness.Member(disk.mount / "data")
        member.log_path = tmp_path / "last.log"
        with member:
            check(member, acknowledged)
    finally:
        disk.detach()


@needs_root
def test_acknowledged_writes_survive_a_full_disk(tmp_path):
    disk = LoopDisk(tmp_path, 100)
    try:
        member = harness.Member(disk.mount / "data")
        member.log_path = tmp_path / "member.log"
        member.start()
        acknowledged = {}
        with pytest.raises((AssertionError, OSError)):
            for number in range(2000):
                revision = member.put(f"k{number}", "x" * 100_000)
                acknowledged[f"k{number}"] = (revision, "x" * 100_000)
        # The member has refused that put in time, but another program can still take the rest, and roles are never refused.
        with pytest.raises(OSError), open(disk.mount / "other", "wb", buffering=0) as other:
            while True:
                other.write(bytes(4096))
        with pytest.raises(OSError):
            for number in range(2000):
                member.post("/v3/auth/role/add", {"name": f"{number}" + "x" * 30_000})
        member.process.wait(60)
        assert "no space left on device" in member.log_tail()
        shutil.rmtree(disk.mount / "lost+found", ignore_errors=True)
        # With enough space, the same data directory has all acknowledged writes.
        shutil.copytree(disk.mount / "data", tmp_path / "copy")
        with harness.Member(tmp_path / "copy") as again:
            check(again, acknowledged)
    finally:
        disk.detach()


@pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")
def test_a_failed_sync_stops_the_member(tmp_path):
    """One sync fails. The member stops and names the file, and every acknowledged write is there after the restart."""
    member = harness.Member(
        tmp_path / "data", wrapper=["strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=60"])
    member.start()
    writers = Writers(member, count=2)
    try:
        member.process.wait(120)
    except subprocess.TimeoutExpired:
        member.kill()
        pytest.fail("the member went on after a failed sync")
    writers.finish()
    assert "input/output error" in member.log_tail() and (".wal" in member.log_tail() or "/db" in member.log_tail())
    member.wrapper = []
    with member:
        check(member, writers.acknowledged)


@contextlib.contextmanager
def frozen(mount, seconds):
    """Freezes a file system for at most `seconds`: all writes to it wait. Not even SIGKILL ends a process that waits in this way,
    so if the test died, the process would stay for ever. A watchdog that thaws the file system therefore starts first, and ends
    only after the file system was thawed."""
    Faults.injected = True
    watchdog = subprocess.Popen(
        ["sh", "-c", 'sleep "$0"; fsfreeze --unfreeze "$1"', str(seconds), str(mount)], start_new_session=True,
        stderr=subprocess.DEVNULL)
    try:
        subprocess.run(["fsfreeze", "--freeze", str(mount)], check=True)
        yield
    finally:
        thawed = subprocess.run(["fsfreeze", "--unfreeze", str(mount)], check=False, stderr=subprocess.DEVNULL)
        if thawed.returncode == 0:
            os.killpg(watchdog.pid, signal.SIGKILL)
        watchdog.wait()


@needs_root
@pytest.mark.skipif(shutil.which("fsfreeze") is None, reason="needs fsfreeze")
def test_a_leader_with_a_hanging_disk_is_replaced(tmp_path):
    """Leadership moves to another member, which lets clients renew their leases and revokes the others when they expire."""
    disks = []
    try:
        cluster = Cluster(tmp_path)
        for member in cluster.members:
            folder = tmp_path / f"disk-{member.name}"
            folder.mkdir()
            disks.append(LoopDisk(folder, 400))
            member.directory = disks[-1].mount / "data"
        with cluster:
            leader = cluster.leader()
            disk = disks[cluster.members.index(leader)]
            healthy = [member for member in cluster.members if member is not leader]
            for number, seconds in ((1, "10"), (2, "5")):
                status, body = healthy[0].post("/v3/lease/grant", {"TTL": seconds, "ID": str(number)})
                assert status == 200, body
                healthy[0].post("/v3/kv/put", {"key": harness.b64(f"k{number}"), "value": "", "lease": str(number)})

            def renew(member):
                status, body = member.post("/v3/lease/keepalive", {"ID": "1"})
                assert status == 200 and body["result"].get("TTL") == "10", (status, body)

            def keys():
                return [harness.base64.b64decode(pair["key"]) for pair in healthy[0].all_keys()]

            with frozen(disk.mount, 40):
                begun = time.monotonic()
                while (passed := time.monotonic() - begun) < 12 or b"k2" in keys() and passed < 25:
                    for member in healthy:
                        member.put("a", "b")
                        renew(member)
                    time.sleep(0.2)
                harness.wait_for(lambda: cluster.leader() in healthy)
                assert keys() == [b"a", b"k1"], "one lease was renewed, the other ran out"
                # Renewals also work through the member whose disk hangs, because it asks the new leader.
                renew(leader)
                status, page = leader.get("/readyz")
                assert status == 503 and str(disk.mount) in page["text"], page
                assert leader.get("/livez")[0] == 200
                lines = [line for line in leader.get("/metrics")[1]["text"].splitlines() if "wal_stalled_seconds{" in line]
                assert str(disk.mount) in lines[0] and float(lines[0].split()[-1]) > 5
                assert "the disk does not answer" in leader.log()
            retry(lambda: leader.put("a", "c"))
            cluster.wait_equal()
            harness.wait_for(lambda: leader.get("/readyz")[0] == 200)
    finally:
        for disk in disks:
            disk.detach()


@needs_root
@pytest.mark.skipif(shutil.which("fsfreeze") is None, reason="needs fsfreeze")
def test_no_member_is_healthy_while_the_disks_of_a_majority_hang(tmp_path):
    disk = LoopDisk(tmp_path, 600)
    try:
        cluster = Cluster(tmp_path)
        leader, *followers = cluster.members
        for member in followers:
            member.directory = disk.mount / member.name
        with cluster:
            cluster.lead(leader)
            leader.put("a", "b")
            with frozen(disk.mount, 60):
                with pytest.raises((AssertionError, OSError)):
                    leader.put("a", "c", timeout=1)
                harness.wait_for(lambda: all(member.get("/readyz")[0] == 503 for member in cluster.members), 20)
                for member in cluster.members:
                    assert [member.get(path)[0] for path in ("/health", "/health?serializable=true", "/livez")] == [503, 200, 200]
                assert all(str(disk.mount) in member.get("/readyz")[1]["text"] for member in followers)
                assert harness.etcdctl(leader, "endpoint", "health", "--command-timeout=2s", check=False).returncode == 1
                assert "CRITICAL  disk-stalled: m1, m2" in finish(paste("etcdctl check cluster", leader), 1)
            cluster.wait_ready_all()
    finally:
        disk.detach()
