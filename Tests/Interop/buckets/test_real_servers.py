"""Members and tools against two servers that check signatures."""

import json
import math
import shutil
from pathlib import Path

import pytest

import harness
from harness import wait_for
from support.backups import age, histories, restored_keys, snapshots_saved
from support.buckets import BUCKET, SECRET, URL, Server, fill, self_signed, writer
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

RELEASED = Path(__file__).parents[2] / "Released"


def uploads(member):
    return member.log().count("uploaded full backup")


def test_a_lost_machine_is_restored_from_its_bucket(tmp_path, server):
    (tmp_path / "key").write_bytes(b"k" * 32)
    key = f"--backup-key-file={tmp_path / 'key'}"
    with writer(tmp_path, key, "--backup-every=1s", "--backup-keep=2") as member:
        keys = fill(member, 9)
        before = uploads(member)
        wait_for(lambda: uploads(member) >= before + 3 and "removed old files of the backup" in member.log(), 150)
        member.stop()
        member.extra.remove("--backup-every=1s")
        member.start()
        revision = member.put("k", "old")
        member.put("k", "new")
        # No stop finishes the file with these writes.
        wait_for(lambda: f"revision {revision + 1}\n" in tool("etcdutl", "backup", "verify", URL, key).stdout, 50)
        assert age(member) < math.inf and not list(member.directory.glob(".backup-spool/snapshot-*"))
        changes = tool("etcdctl", f"--endpoints={member.endpoint}", "history", "k", f"--from={URL}", key)
        assert [line.split()[:2] for line in changes.stdout.splitlines()[1:]] == [[str(revision), "create"], [str(revision + 1), "update"]]
        harness.etcdctl(member, "compaction", str(revision + 1))
        done = tool("etcdctl", f"--endpoints={member.endpoint}", "undo", revision + 1, "--dry-run", f"--from={URL}", key)
        assert done.returncode == 0 and "The old values are from history" in done.stderr, done.stderr
        done = tool("etcdctl", "diff", URL, URL, f"--rev={revision}", f"--to-rev={revision + 1}", key)
        assert (done.returncode, done.stdout) == (1, "changed k\n"), done.stderr
        member.kill()
        assert "the backup failed" not in member.log() and "cannot abort" not in member.log() and "invalid file" not in member.log()
    shutil.rmtree(member.directory)
    assert 2 <= len(server.names("etcd/snapshot-")) <= 3 and server.names("foreign")
    assert restored_keys(tmp_path, f"--from={URL}/", key) == {**keys, b"k": b"new"}
    assert restored_keys(tmp_path, f"--from={URL}", f"--revision={revision}", key) == {**keys, b"k": b"old"}
    assert restored_keys(tmp_path, f"--from=s3://{BUCKET}/{max(server.names('etcd/snapshot-'))}", key).items() >= keys.items()

    for variable, value, words in (("AWS_SECRET_ACCESS_KEY", "wrong", "SignatureDoesNotMatch"), ("AWS_ACCESS_KEY_ID", "other", "403")):
        done = tool("etcdutl", "backup", "list", URL, key, variables={variable: value})
        assert done.returncode != 0 and words in done.stderr and SECRET not in done.stderr and not done.stdout, done.stderr
    done = tool("etcdutl", "backup", "list", "s3://missing/etcd")
    assert done.returncode != 0 and "NoSuchBucket" in done.stderr, done.stdout + done.stderr
    for command in (["backup", "list"], ["backup", "verify"], ["snapshot", "restore", f"--data-dir={tmp_path / 'new'}", "--from"]):
        done = tool("etcdutl", *command, f"s3://{BUCKET}")
        assert done.returncode != 0 and f'"s3://{BUCKET}" has no backups' in done.stderr, done.stderr


def test_backups_of_earlier_formats_restore_from_a_copy_in_a_bucket(tmp_path, server):
    for name, archive in enumerate(["faf3167d/stored.tar.gz", "backups-version-2.tar.gz", "backups-version-3.tar.gz"], 1):
        shutil.unpack_archive(RELEASED / archive, tmp_path / str(name))
    backups = [("1/backup", None), ("1/sealed", "1/backup.key"), ("2/backup", None), ("3/bucket", "3/key")]
    for folder, key in backups:
        flags = [f"--backup-key-file={tmp_path / key}"] if key else []
        server.rclone("copy", tmp_path / folder, f"remote:{BUCKET}/{folder}")
        expected = restored_keys(tmp_path, f"--from={tmp_path / folder}", *flags)
        assert expected and restored_keys(tmp_path, f"--from=s3://{BUCKET}/{folder}", *flags) == expected
        listings = [tool("etcdutl", "backup", "list", place, *flags).stdout for place in (tmp_path / folder, f"s3://{BUCKET}/{folder}")]
        assert listings[0] == listings[1]


@pytest.mark.parametrize("server", ["rclone", pytest.param("seaweedfs", marks=pytest.mark.long)], indirect=True)
def test_an_object_that_the_bucket_loses_brings_a_new_snapshot(tmp_path, server):
    with writer(tmp_path) as member:
        wait_for(lambda: age(member) < math.inf)
        known = set(server.names("etcd/log-"))
        member.put("before", "1")
        for name in wait_for(lambda: set(server.names("etcd/log-")) - known):
            server.client.delete_object(Bucket=BUCKET, Key=name)
        wait_for(lambda: snapshots_saved(member) == 2, 150)
        member.put("after", "2")
        member.stop()
    assert restored_keys(tmp_path, f"--from={URL}") == {b"before": b"1", b"after": b"2"}


def test_a_server_needs_a_trusted_certificate(tmp_path, use):
    files = self_signed(tmp_path)
    with Server("rclone", tmp_path, certificate=files) as server:
        use({**server.variables, "AWS_CA_BUNDLE": files[0]})
        with writer(tmp_path, f"--backup-spool-dir={tmp_path / 'spool'}") as member:
            member.put("k", "v")
            wait_for(lambda: age(member) < math.inf)
            member.stop()
        assert (tmp_path / "spool/backup-spool").is_dir() and not (member.directory / ".backup-spool").exists()
        assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"v"}
        use(server.variables)
        done = tool("etcdutl", "backup", "list", URL)
        assert done.returncode != 0 and "unknown authority" in done.stderr, done.stderr


def test_prune_waits_until_a_history_is_silent_by_the_clock_of_the_bucket(tmp_path, proxy):
    for name in ("first", "second"):
        (tmp_path / name).mkdir()
        with writer(tmp_path / name) as member:
            member.put(name, "1")
            wait_for(lambda: age(member) < math.inf)
            member.stop()
    old, new = histories(URL)
    done = tool("etcdutl", "backup", "prune", URL, f"--history={old}")
    assert done.returncode != 0 and "a member is writing history" in done.stderr, done.stderr

    def later(request):
        response = proxy.forward(request)
        response.headers["Date"] = "Fri, 01 Jan 2100 00:00:00 GMT"
        return response

    proxy.interfere = later
    assert tool("etcdutl", "backup", "prune", URL, f"--history={old}").returncode == 0
    assert histories(URL) == [new] and not json.loads(tool("etcdutl", "backup", "list", URL, "-w", "json").stdout)["separateSnapshots"]
    assert restored_keys(tmp_path, f"--from={URL}") == {b"second": b"1"}
