"""Continuous backups of a running member: restores to a moment, the command for finished files, and full snapshots that Go's etcdutl
reads."""

import json
import os
import random
import re
import shutil
import subprocess
import time
from datetime import datetime, timezone
from pathlib import Path

import pytest

import harness
from boltfile import stored_keys
from cluster import QUICK_ELECTIONS, Cluster
from harness import b64, wait_for
from test_disk import Writers, check

UTL = os.environ.get("UTL_UNDER_TEST", "")
needs_etcdutl = pytest.mark.skipif(not UTL, reason="UTL_UNDER_TEST names no etcdutl to test")


def metric(member, name):
    page = member.get("/metrics")[1]["text"]
    return float(re.search(rf"^{re.escape(name)} (\S+)", page, re.M)[1])


def finished(directory):
    """The names of the files that never change any more."""
    return {path.name for path in directory.iterdir() if path.suffix in (".db", ".entries")}


def is_copied(name, backup, copies):
    """Whether the command has copied the file in its newest form."""
    copy = copies / name
    return copy.exists() and copy.read_bytes() == (backup / name).read_bytes()


def run(*words):
    result = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def restore(program, directory, *source):
    """A member that begins with the restored data."""
    member = harness.Member(directory, extra=harness.ceiling())
    peer = f"http://127.0.0.1:{member.peer}"
    run(program, "snapshot", "restore", *source, "--data-dir", directory, "--name", "default", "--initial-cluster", f"default={peer}",
        "--initial-advertise-peer-urls", peer)
    return member


class History:
    """Random puts and deletions, one after the other, and what the keys were after each revision."""

    def __init__(self, member, seed):
        self.member, self.random = member, random.Random(seed)
        # The keys after each revision, and when the request for it was sent and known to be carried out.
        self.changes = {1: ({}, 0.0, 0.0)}

    @property
    def last(self):
        return max(self.changes)

    def change(self):
        """Sends a request. Returns whether the member has responded."""
        keys, key, sent = dict(self.changes[self.last][0]), f"k{self.random.randrange(12)}".encode(), time.time()
        path, body = "/v3/kv/deleterange", {"key": b64(key)}
        if self.random.random() < 0.8 or key not in keys:
            keys[key] = b"%d-" % self.last + b"x" * self.random.randrange(1000)
            path, body = "/v3/kv/put", {"key": b64(key), "value": b64(keys[key])}
        else:
            del keys[key]
        self.unanswered = keys, sent
        try:
            status, response = self.member.post(path, body)
        except (OSError, ValueError):
            return False
        assert status == 200, response
        self.record(response)
        return True

    def record(self, response):
        revision = int(response["header"]["revision"])
        assert revision <= self.last + 1
        if revision > self.last:
            self.changes[revision] = (*self.unanswered, time.time())

    def restarted(self):
        """Finds out whether the member had carried out the last request before it was killed."""
        self.record(self.member.post("/v3/kv/range", {"key": b64("k")})[1])


def microseconds(text):
    """A time of `etcdutl` since 1970, which it has rounded up."""
    return round(datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp() * 1e6)


@needs_etcdutl
def test_restores_to_random_moments_equal_the_history(tmp_path):
    """The member is killed three times while it writes both its log and the backup."""
    seed = random.randrange(1 << 32)
    print(f"seed {seed}")
    backup, restored = tmp_path / "backup", tmp_path / "restored"
    member = harness.Member(tmp_path / "data", extra=["--backup-to", str(backup)]).start()
    history = History(member, seed)
    try:
        wait_for(lambda: "saved full backup" in member.log())
        for _ in range(3):
            end = time.time() + 1 + 2 * history.random.random()
            while time.time() < end:
                assert history.change()
            member.process.kill()
            while history.change():
                pass
            member.kill()
            member.start()
            history.restarted()
        for _ in range(50):
            assert history.change()
        assert member.stop() == -15
    finally:
        member.kill()

    period, = json.loads(run(UTL, "backup", "list", backup, "-w", "json"))["chains"][0]["restorable"]
    first, last = (microseconds(period[end]["time"]) for end in ("from", "to"))
    for number in range(50):
        if number % 2:
            revision = history.random.randint(1, history.last)
            run(UTL, "snapshot", "restore", "--from", backup, "--revision", revision, "--data-dir", restored)
        else:
            wanted = history.random.randint(first, last)
            moment = datetime.fromtimestamp(wanted / 1e6, timezone.utc).isoformat()
            output = run(UTL, "snapshot", "restore", "--from", backup, "--at", moment, "--data-dir", restored)
            mark = re.search(r"time: (\S+), revision (\d+)", output)
            marked, revision = microseconds(mark[1]), int(mark[2])
            assert marked <= wanted
            # The mark includes all changes before its time, and no later ones.
            assert max(earlier for earlier, (_, _, done) in history.changes.items() if done * 1e6 < marked - 1) <= revision
            assert history.changes[revision][1] * 1e6 <= marked
        assert stored_keys(restored) == history.changes[revision][0], f"revision {revision}"
        shutil.rmtree(restored)


@needs_etcdutl
def test_a_killed_member_goes_on_and_any_moment_can_be_restored(tmp_path):
    backup, copies = tmp_path / "backup", tmp_path / "copies"
    copies.mkdir()
    extra = harness.ceiling() + ["--backup-to", str(backup), "--backup-command", f"cp %p '{copies}/%f'"]
    member = harness.Member(tmp_path / "data", extra=extra).start()
    try:
        writers = Writers(member)
        wait_for(lambda: "saved full backup" in member.log())
        wait_for(lambda: len(writers.acknowledged) > 50)
        # A backup without entries would begin anew after the restart.
        begun = time.time()
        wait_for(lambda: metric(member, "etcd_backup_last_success_timestamp_seconds") > begun)
        member.kill()
        before = writers.finish()
        member.start()
        check(member, before)
        writers = Writers(member, seed=2)
        wait_for(lambda: len(writers.acknowledged) > 50)
        acknowledged = {**before, **writers.finish()}
        expected, written = member.all_keys(), time.time()
        wait_for(lambda: metric(member, "etcd_backup_last_success_timestamp_seconds") > written)
        moment = datetime.now(timezone.utc).isoformat().replace("+00:00", "Z")
        member.put("later", "must not be restored")
        # The restart has finished the file of the killed member, and the command gets it as well.
        wait_for(lambda: len(finished(backup)) >= 3 and finished(backup) <= finished(copies))
        assert member.stop() == -15
        member.start()
        wait_for(lambda: all(is_copied(name, backup, copies) for name in finished(backup)))
        assert "will be tried again" not in member.log() and "a full backup follows" not in member.log()
    finally:
        member.kill()

    assert len(list(backup.glob("snapshot-*.db"))) == 1, "a restart needs no new snapshot"
    with restore(UTL, tmp_path / "restored", "--from", backup, "--at", moment) as restored:
        check(restored, acknowledged)
        assert restored.all_keys() == expected
    with restore(UTL, tmp_path / "newest", "--from", backup) as restored:
        assert len(restored.all_keys()) == len(expected) + 1
    with restore(harness.go_program("etcdutl"), tmp_path / "go", next(backup.glob("snapshot-*.db"))) as restored:
        restored.put("on", "it goes")


def test_a_failing_disk_or_command_stops_no_request(tmp_path):
    """The directory of the backups is a file at first, and the command always fails."""
    backup = tmp_path / "backup"
    backup.write_text("")
    command = "sh -c 'head -c 100000 /dev/zero >&2; echo no such bucket >&2; exit 3' %p"
    extra = ["--backup-to", str(backup), "--backup-command", command, "--enable-status-page"]
    with harness.Member(tmp_path / "data", extra=extra) as member:
        wait_for(lambda: "the backup failed and will be tried again" in member.log())
        assert "Cause: the backup fails (" in member.get("/status")[1]["text"]
        member.put("a", "1")
        assert metric(member, 'etcd_backup_failures_total{type="log"}') >= 1
        backup.unlink()
        wait_for(lambda: "backups continue" in member.log(), 30)
        wait_for(lambda: "the backup command failed" in member.log(), 30)
        line = json.loads(next(line for line in member.log().splitlines() if "the backup command failed" in line))
        assert line["stderr"].endswith("no such bucket") and len(line["stderr"]) <= 4096
        assert metric(member, 'etcd_backup_failures_total{type="command"}') >= 1
        assert metric(member, "etcd_backup_command_waiting_files") >= 1
        assert metric(member, "etcd_backup_failing") == 1
        member.put("a", "2")


def refusal(*words):
    result = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=60)
    assert result.returncode != 0, result.stdout + result.stderr
    return result.stdout + result.stderr


@needs_etcdutl
def test_an_empty_start_keeps_the_backups_of_the_lost_cluster(tmp_path):
    backup, copies, data, restored = (tmp_path / name for name in ("backup", "copies", "data", "restored"))
    copies.mkdir()
    member = harness.Member(data, extra=["--backup-to", str(backup), "--backup-keep=1", "--backup-command", f"cp %p '{copies}/%f'"])
    try:
        for key in ("precious", "accident"):
            shutil.rmtree(data, ignore_errors=True)
            member.start()
            wait_for(lambda: metric(member, "etcd_backup_has_full_snapshot") == 1)
            assert ("continues none of the earlier backups" in member.log()) == (key == "accident")
            member.put(key, "1")
            assert metric(member, "etcd_backup_failing") == 0
            assert member.stop() == -15
            assert all(is_copied(name, backup, copies) for name in finished(backup))
    finally:
        member.kill()

    lost, empty = (history["id"] for history in histories(backup))
    words = [UTL, "snapshot", "restore", "--from", backup, "--data-dir", restored]
    asked = refusal(*words)
    assert lost in asked and empty in asked and "--history" in refusal(UTL, "backup", "verify", backup)
    assert "no history has revision 99" in refusal(*words, "--revision=99")
    assert "would restore" in run(*words, "--history", lost, "--dry-run") and not restored.exists()
    assert "removed log-" in run(UTL, "backup", "prune", backup, "--history", empty)
    assert "the only one" in refusal(UTL, "backup", "prune", backup, "--history", lost)
    run(UTL, "backup", "verify", backup, "--max-age=1h")
    run(*words)
    assert stored_keys(restored) == {b"precious": b"1"}
    assert "would be refused: data-dir" in subprocess.run([*words, "--dry-run"], capture_output=True, text=True, timeout=60).stderr
    assert "restored with --from" in refusal(UTL, "snapshot", "restore", backup, "--data-dir", tmp_path / "other")
    snapshot = next(backup.glob("snapshot-*.db"))
    for flag in ("--at=10m ago", "--revision=2", "--dry-run"):
        assert "requires --from" in refusal(UTL, "snapshot", "restore", snapshot, flag, "--data-dir", tmp_path / "other")


def histories(backup):
    return json.loads(run(UTL, "backup", "list", backup, "-w", "json"))["histories"]


@needs_etcdutl
def test_a_new_member_and_a_recovered_cluster_know_their_history(tmp_path):
    """The only writer begins on a member that is made from a snapshot, so its WAL has nothing in common with the earlier backups."""
    backup, old = tmp_path / "backup", tmp_path / "old"
    writes, flags = ["--backup-to", str(backup)], [*QUICK_ELECTIONS, "--snapshot-count=5", "--snapshot-catchup-entries=1"]
    with Cluster(tmp_path, kinds=("ours",), extra=flags) as cluster:
        first, = cluster.members
        first.stop()
        first.extra += writes
        first.start()
        wait_for(lambda: "saved full backup" in first.log())
        first.stop()
        del first.extra[-len(writes):]
        first.start()
        for number in range(30):
            first.put("k", str(number))
        second = cluster.add("ours", start=False)
        second.extra += writes
        second.start()
        wait_for(lambda: "saved full backup" in second.log())
        assert "applied snapshot" in second.log()
        second.stop()
    assert len(histories(backup)) == 1
    second.directory.rename(old)

    member = harness.Member(tmp_path / "recovered", extra=writes)
    peer = f"http://127.0.0.1:{member.peer}"
    run(UTL, "recover", "--survivors", old, "--data-dir", member.directory, f"--initial-cluster=default={peer}",
        "--initial-advertise-peer-urls", peer)
    with member:
        wait_for(lambda: "saved full backup" in member.log())
        member.put("recovered", "1")
        member.stop()
    before, after = histories(backup)
    assert after["continues"] == [before["id"]]
    words = [UTL, "snapshot", "restore", "--from", backup, "--data-dir", tmp_path / "restored"]
    assert "several histories" in refusal(*words), "it has not run for two minutes"
    verified = subprocess.run([UTL, "backup", "verify", backup], capture_output=True, text=True, check=False)
    assert f"{after['id']} has run for less than two minutes" in verified.stdout
    run(*words, "--history", after["id"])
    assert stored_keys(tmp_path / "restored") == {b"k": b"29", b"recovered": b"1"}


@needs_etcdutl
def test_recorded_backups_of_version_2_keep_their_histories(tmp_path):
    """The recording has a cluster with the key `first`, and one that was restored from it and got the key `second`. It also
    has the file `member/history` of the second one."""
    shutil.unpack_archive(Path(__file__).parents[1] / "Released/backups-version-2.tar.gz", tmp_path)
    old, new = histories(tmp_path / "backup")
    assert (old["continues"], new["continues"]) == ([], [old["id"]])
    words = [UTL, "snapshot", "restore", "--from", tmp_path / "backup", "--data-dir"]
    run(*words, tmp_path / "new")
    assert stored_keys(tmp_path / "new") == {b"first": b"1", b"second": b"2"}
    run(*words, tmp_path / "old", "--history", old["id"])
    # The second cluster was raised by 1,000,000,000.
    assert json.loads(run(UTL, "snapshot", "status", tmp_path / "old/member/snap/db", "-w", "json"))["revision"] > 1_000_000_000
    assert stored_keys(tmp_path / "old") == {b"first": b"1"}
    # A restore writes only the second field of the note, which begins with the history that it continues, and its last entry.
    run(*words, tmp_path / "again", "--history", old["id"])
    assert (tmp_path / "again/member/history").read_bytes()[2:14] == (tmp_path / "history").read_bytes()[-16:-4]
