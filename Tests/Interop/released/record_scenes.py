"""Records the scenes of a release, for `make record-release`. It needs strace and rclone.

    ETCD_UNDER_TEST=PROGRAMS/etcd PYTHONPATH=Tests:Tests/Interop python record_scenes.py FOLDER

The programs write every note themselves. Where one lasts only for a moment, strace kills the program at its next step.
"""

import contextlib
import lzma
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import harness
from boltfile import database
from harness import wait_for
from support.backups import age
from support.buckets import BUCKET, URL, Proxy, Server, error
from support.members import RIGHT, call, damage_log, lose, overwrite, start, wait_served
from support.operating import save
from support.scenes import BACKUP, Site, contents, own_settings, place, succeed, switch_command, wait_reason


@contextlib.contextmanager
def scene(name, after="cluster"):
    """Goes on from a copy of an earlier scene, and kills all members at the end. Paths are relative, because notes can quote them."""
    print(name, flush=True)
    Path("running").mkdir()
    if after:
        copy(f"{after}/.", "running")
    with contextlib.chdir("running"), Site(Path()) as site:
        yield site, *site.members
    # The copy has holes in place of the preallocated parts of the logs.
    copy("running", name)
    shutil.rmtree("running")


def copy(source, target):
    subprocess.run(["cp", "--archive", "--sparse=always", "--reflink=never", source, target], check=True)


def killer(calls, path, count=1):
    """A wrapper that kills its program just before a system call on the path."""
    return ["strace", "-Dfqq", "-o/dev/null", f"-P{path}", f"-etrace={calls}", f"-einject={calls}:signal=KILL:when={count}"]


def interrupt(member, calls, file, count=1):
    member.wrapper = killer(calls, member.directory / file, count)
    start(member)
    assert member.process.wait(90) == -signal.SIGKILL, member.log_tail()
    member.wrapper = []


def interrupt_tool(calls, path, name, *words):
    command = [*killer(calls, path), Path(harness.OURS).with_name(name), *words]
    done = subprocess.run(command, env=harness.clean_environment(), capture_output=True, timeout=90)
    assert done.returncode == -signal.SIGKILL, done.stderr


def serve(*members):
    start(*members)
    wait_served(*members)


def ctl(member, line):
    succeed("etcdctl", f"--endpoints={member.endpoint}", *line.split())


def write(site, member, key):
    revision = member.put(key, "written")
    site.remember("contents", contents(member))
    return revision


def add_learner(member, port):
    return member.post("/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{port}"], "isLearner": True})[1]["member"]


def record_joining():
    with scene("cluster", after=None) as (site, first, second, third):
        start(*site.members)
        site.wait_ready_all()
        first.put("k", "older")
        save(first, "older.db")
        assert call(first, "lease/grant", ID=7, TTL=100_000_000)
        for line in ["put leased x --lease=7", "put deleted x", "del deleted", f"put k {RIGHT}", "user add app:sample", "role add app"]:
            ctl(first, line)
        ctl(first, "role grant-permission app read k")
        ctl(first, "user grant-role app app")
        write(site, first, "é")
        save(first, "snapshot.db")
        site.remember("ids", [site.id(member) for member in site.members])
        wait_served(*site.members)
        third.stop()
        first.stop()
    with scene("founding", after=None) as (site, first, second, third):
        site.add_flags(site.password_flag())
        third.extra.append("--initial-cluster-token=other")
        start(*site.members)
        wait_reason(second, "when it has 3 voters")
    with scene("learner", after=None) as (site, first, second, third):
        start(*site.members)
        site.replica.start()
    with scene("replica") as (site, first, second, third):
        serve(*site.members, site.replica)
        number = str(site.id(site.replica))
        wait_for(lambda: all(number in (member.directory / "member/flags").read_text() for member in site.members))
    with scene("joined") as (site, first, second, third):
        # Only the third member accepts a second learner, and its disk is lost.
        first.extra.append("--max-learners=1")
        second.extra.append("--max-learners=1")
        serve(*site.members)
        site.lead(first)
        accepted = add_learner(third, site.replica.peer)
        add_learner(third, site.replica.peer + 1)
        ctl(first, f"member remove {int(accepted['ID']):x}")
        lose(third)
        interrupt(third, "%file", "member/flags")
    with scene("forced") as (site, first, second, third):
        lose(second, third)
        first.extra.append("--force-new-cluster")
        serve(*site.members)


def record_leaving():
    with scene("removed") as (site, first, second, third):
        serve(*site.members)
        site.lead(third)
        site.expel(third)
        wait_reason(third, "stays out as long as it has its data")
    with scene("said-to-be-removed") as (site, first, second, third):
        serve(first, second)
        ctl(first, f"member remove {site.recall('ids')[2]:x}")
        start(third)
        wait_reason(third, "was removed according to")
    with scene("evicted") as (site, first, second, third):
        third.directory.rename("unmounted")
        serve(*site.members)
        lose(third)
        Path("unmounted").rename(third.directory)
        interrupt(third, "/^rename", "member")


def record_damage():
    with scene("rolled-back") as (site, first, second, third):
        copy(third.directory, "earlier")
        serve(first, second)
        serve(third)
        write(site, third, "later")
        lose(third)
        Path("earlier").rename(third.directory)
        interrupt(third, "/^rename", "member")
    with scene("half-aside") as (site, first, second, third):
        Path("m2/member/wal").rename("wal")
        Path("m2/member/wal").symlink_to("../../wal")
        damage_log(third)
        serve(first, second)
        interrupt(third, "/^rename", "member/snap/db")
    with scene("below-floor") as (site, first, second, third):
        # The second member misses the last writes, and the third loses them in a hole of its log.
        third.extra.append("--backend-batch-interval=1h")
        serve(first, third)
        first.put("filler", "x" * 9000)
        write(site, first, "later")
        site.kill()
        with max(third.directory.glob("member/wal/*.wal")).open("r+b") as file:
            page = file.read(1 << 20).index(b"x" * 9000) // 4096 + 1
            os.pwrite(file.fileno(), bytes(4096), page * 4096)
        first.extra.append("--election-timeout=50000")
        start(first, second)
        interrupt(third, "%file", "member/flags")
    with scene("above-floor", after="below-floor") as (site, first, second, third):
        serve(*site.members)
    with scene("outvoted") as (site, first, second, third):
        for member in (first, third):
            overwrite(database(member.directory))
            (member.directory / "member/key-index").unlink()
        start(*site.members)
        wait_for(Path("m1/member/corrupt").exists)
        second.stop()
    with scene("half-repaired") as (site, first, second, third):
        overwrite(database(third.directory))
        Path("m2/member/key-index").unlink()
        serve(first, second)
        interrupt(third, "/^rename", "member/db.repaired")
    with scene("read-failed") as (site, first, second, third):
        third.wrapper = ["prlimit", "--core=0"]
        serve(*site.members)
        third.process.send_signal(signal.SIGBUS)
        third.process.wait(60)


def record_restores():
    with scene("two-origins") as (site, first, second, third):
        lose(*site.members)
        for member, file in [(first, "snapshot.db"), (second, "snapshot.db"), (third, "older.db")]:
            succeed("etcdutl", "snapshot", "restore", file, f"--data-dir={member.directory}", *place(member, member.initial))
    for name, calls, path in [
        ("restore-copied", "/^mkdir", "m0/restore.tmp/member/wal"),
        ("restore-staged", "/^rename", "m0/restore.tmp/member"),
        ("restore-staged-wal-dir", "/^rename", "m0/restore.tmp/member"),
        ("restore-moved", "/^(rmdir|unlink)", "m0/restore.tmp"),
    ]:
        with scene(name) as (site, first, second, third):
            lose(*site.members)
            interrupt_tool(calls, path, "etcdutl", "snapshot", "restore", "snapshot.db", own_settings(first, "wal-dir" in name))
    for name, path in [("recover-staged", "m0/member"), ("recover-aside", "m0/restore.tmp/member")]:
        with scene(name) as (site, first, second, third):
            lose(second, third)
            interrupt_tool("/^rename", path, "etcdutl", "recover", own_settings(first))
    with scene("copies") as (site, first, second, third):
        # A recovery leaves the first copy, and each loss of the log leaves another.
        lose(second, third)
        Path("m0/member/wal").rename("wal")
        succeed("etcdutl", "recover", own_settings(first, has_wal_dir=True))
        serve(*site.members)
        first.stop()
        os.truncate(max(Path("wal").glob("*.wal")), 0)
        serve(first)
        first.stop()
        os.truncate(max(Path("wal").glob("*.wal")), 0)
        interrupt(first, "%file", "member/flags")
    for name, kind, calls, path in [
        ("switch-staged", "restore", "/^rename", "m0/member"),
        ("switch-aside", "restore", "/^rename", "restored/new/member"),
        ("switch-moved", "recovery", "/^(rmdir|unlink)", "restored"),
    ]:
        with scene(name) as (site, first, second, third):
            lose(second, third)
            source = ["snapshot", "restore", "snapshot.db"] if kind == "restore" else ["recover", "--survivors=m0"]
            succeed("etcdutl", *source, "--data-dir=restored/new", "--initial-cluster-token=new", *place(first))
            interrupt_tool(calls, path, *switch_command(first, kind))


@contextlib.contextmanager
def bucket_scene(name, after):
    """The folder `bucket` has the objects of the scene."""
    with scene(name, after) as (site, *members), tempfile.TemporaryDirectory() as folder:
        with Server("rclone", Path(folder)) as server, Proxy(server) as proxy:
            os.environ.update(proxy.variables)
            Path("bucket").mkdir(exist_ok=True)
            site.upload(server)
            site.add_flags(BACKUP)
            yield site, proxy, *members
            site.kill()
            server.rclone("sync", f"remote:{BUCKET}/etcd", "bucket")


def wait_backed_up(*members):
    written = datetime.now(UTC).timestamp()
    wait_for(lambda: all(datetime.now(UTC).timestamp() - age(member) > written + 2 for member in members))


def record_buckets():
    with bucket_scene("forking", after="cluster") as (site, proxy, first, second, third):
        serve(*site.members)
        wait_backed_up(*site.members)
        revision = write(site, first, "shared")
        wait_backed_up(*site.members)
        site.remember("fork", {"revision": revision, "time": datetime.now(UTC).isoformat()})
        wait_backed_up(*site.members)
        first.put("left-out", "written")
        wait_backed_up(*site.members)
        lose(*site.members)
        succeed("etcdutl", "snapshot", "restore", f"--from={URL}", f"--revision={revision}", own_settings(first))
    with bucket_scene("two-histories", after="forking") as (site, proxy, first, second, third):
        serve(*site.members)
        wait_backed_up(*site.members)
        write(site, first, "continued")
        wait_backed_up(*site.members)
    for name, calls, file in [("superseded", "/^unlink", "member/standing"), ("restored-itself", "%file", "member/flags")]:
        with bucket_scene(name, after="two-histories") as (site, proxy, first, second, third):
            lose(*site.members)
            proxy.interfere = proxy.forward_aged
            site.add_flags("--auto-restore")
            start(second, third)
            interrupt(first, calls, file)
    with bucket_scene("spool", after="two-histories") as (site, proxy, first, second, third):
        serve(*site.members)
        wait_backed_up(*site.members)
        proxy.interfere = lambda _: error(403, "AccessDenied")
        write(site, first, "spooled")
        first.stop()
    with bucket_scene("earlier-spool", after="spool") as (site, proxy, first, second, third):
        lose(second, third)
        shutil.rmtree("m0/member")
        succeed("etcdutl", "snapshot", "restore", f"--from={URL}", own_settings(first))
        serve(*site.members)
        site.remember("contents", contents(first))
        wait_backed_up(*site.members)


def main(folder):
    # The user's own settings could lead to another cluster or bucket.
    for name in [name for name in os.environ if name.startswith(("AWS_", "ETCDCTL_"))]:
        del os.environ[name]
    work = tempfile.mkdtemp()
    print(f"After a failure, the members' logs stay in {work}.")
    os.environ["HOME"] = work
    with contextlib.chdir(work):
        for record in (record_joining, record_leaving, record_damage, record_restores, record_buckets):
            record()
        # The key index names the nanosecond of the database's last change, which only the POSIX format keeps.
        flags = ["--format=posix", "--sparse", "--owner=0", "--group=0", "--exclude=*.log"]
        archive = subprocess.check_output(["tar", "--create", *flags, *sorted(os.listdir())])
    (folder / "scenes.tar.xz").write_bytes(lzma.compress(archive))
    shutil.rmtree(work)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(strict=True))
