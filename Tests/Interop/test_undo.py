"""Tests `etcdctl undo` and `etcdctl history --prefix`, with our members and with Go's."""

import base64
import fcntl
import json
import os
import random
import re
import shutil
import subprocess

import pytest

import harness
from harness import wait_for
from support.keys import OURS, both, call, compact, delete, encoded, environment, left, refusal, start, state, undo, write
from test_etcdctl_ours import ctl

pytestmark = pytest.mark.skipif(not OURS, reason="CTL_UNDER_TEST names no etcdctl to test")


@both
def test_a_deleted_prefix_comes_back_except_for_later_changes(tmp_path, kind):
    with start(tmp_path, kind) as member:
        write(member, {b"/a/\xff\n": b"\xfe", b"/a/empty": b"", b"/a/newer": b"old", b"/a/removed": b"old", b"/b": b"other"})
        for lease, key in ((7, b"/a/leased"), (8, b"/a/ended")):
            assert member.post("/v3/lease/grant", {"ID": lease, "TTL": 600})[0] == 200
            write(member, {key: b"old"}, lease)
        assert delete(member, "/a/") == 5
        write(member, {b"/a/newer": b"new", b"/a/removed": b"new"})
        write(member, {b"/a/removed": None})
        ctl(member, "lease", "revoke", "8")
        write(member, {b"/b": b"later"})

        shown = json.loads(ctl(member, "history", "--prefix", "/a/", "-w", "json"))["revisions"]
        assert [(line["revision"], line["created"], line["deleted"]) for line in shown] == [
            (2, 4, 0), (3, 1, 0), (4, 1, 0), (5, 0, 6), (6, 2, 0), (7, 0, 1)]
        assert ctl(member, "history", "--prefix", "/b").splitlines() == [
            "REVISION  CREATED  UPDATED  DELETED  KEYS",
            '2         1        0        0        "/b"',
            '8         0        1        0        "/b"']

        before = member.all_keys()
        got = call(OURS, member, "undo", "5", "--dry-run")
        assert got.returncode == 1 and member.all_keys() == before
        assert got.stdout.splitlines() == [
            "Revision 5 deleted 6, updated 0 and created 0 keys.",
            'put "/a/empty"',
            'leave "/a/newer": changed later, at revision 6',
            'leave "/a/removed": deleted later, at revision 7',
            r'put "/a/\xff\n"',
            'put "/a/leased"',
            'leave "/a/ended": its lease 0000000000000008 has ended',
            "Dry run, nothing was written. It would be: 3 put back, 0 deleted, 0 already as before, 3 left."]

        report = undo(member, 5)
        assert left(report) == {b"/a/ended": "lease_ended", b"/a/newer": "changed", b"/a/removed": "deleted"}
        assert (report["put"], report["last_written"]) == (3, 9) and "warnings" not in report
        assert state(member) == {b"/a/\xff\n": b"\xfe", b"/a/empty": b"", b"/a/newer": b"new", b"/a/leased": b"old", b"/b": b"later"}
        assert [pair["key"] for pair in member.all_keys() if pair.get("lease") == "7"] == [encoded(b"/a/leased")]
        again = undo(member, 5)
        assert (again["put"], again["unchanged"], left(again)) == (0, 3, left(report))

        compact(member, 7)
        shown = json.loads(ctl(member, "history", "--prefix", "", "-w", "json"))
        assert shown["complete_from"] == 7 and [line["revision"] for line in shown["revisions"]][-2:] == [8, 9]
        assert "is compacted. --from" in refusal(member, "undo", 5)


@both
def test_random_histories(tmp_path, kind):
    seed = 38
    print("seed", seed)
    generator = random.Random(seed)
    with start(tmp_path, kind, "--max-txn-ops=5") as member:
        for number in range(3):
            keys = [b"%d/%d" % (number, index) for index in range(30)]
            states, touched = {}, {}
            for step in range(24):
                present = state(member)
                changes = {key: None if key in present and generator.random() < 0.6 else b"%d" % step for key in generator.sample(keys, 4)}
                changes[b"outside"] = b"%d %d" % (number, step)
                revision = write(member, changes)
                states[revision] = state(member)
                touched |= dict.fromkeys(changes, revision)
            first = min(states) + generator.randrange(4, 10)
            last = first + generator.randrange(3, 10)
            old, new, present = states[first - 1], states[last], states[revision]
            wrong = {key for key in keys if new.get(key) != old.get(key) != present.get(key)}
            later = {key for key in wrong if touched[key] > last}
            assert later and wrong - later

            assert set(left(undo(member, "--since", first, "--until", last, "--prefix", f"{number}/"))) == later
            expected = present | {key: old.get(key) for key in wrong - later}
            assert state(member) == {key: value for key, value in expected.items() if value is not None}


def test_since_names_its_last_revision_for_a_repeat(tmp_path):
    with start(tmp_path) as member:
        write(member, {b"a": b"1", b"b": b"1"})
        write(member, {b"a": b"2", b"c": b"2"})
        write(member, {b"a": b"3", b"b": None})
        assert "add --until=4\n" in ctl(member, "undo", "--since", "3")
        assert state(member) == {b"a": b"1", b"b": b"1"}
        write(member, {b"d": b"later"})
        assert undo(member, 3, "--since", "--until=4")["unchanged"] == 3
        assert state(member) == {b"a": b"1", b"b": b"1", b"d": b"later"}

        for words, code, text in [
            (["undo"], 128, "one argument"), (["undo", "x"], 128, "not the revision"), (["undo", 99], 1, "in the future"),
            (["undo", 3, "--until=4"], 128, "needs --since"), (["undo", 3, "--since", "--until=2"], 128, "is before"),
            (["undo", 3, "--prefix="], 128, "empty string"), (["undo", 3, "--prefix=z"], 1, "has changed no key"),
            (["undo", 3, "--backup-key-file=k"], 128, "needs --from"), (["undo", 3, "-w", "table"], 4, "not supported"),
            (["undo", 3, "--history=a"], 128, "needs --from"),
            (["history", "--prefix", "a", "--values"], 128, "only for one key"),
        ]:
            assert text in refusal(member, *words, code=code)


@both
def test_requests_fit_the_limits_of_the_member(tmp_path, kind):
    with start(tmp_path, kind, "--max-request-bytes=20000") as member:
        values = {b"/%d" % number: bytes([number]) * 9000 for number in range(12)}
        for key, value in values.items():
            write(member, {key: value})
        # A transaction has the key twice, so this one fits only into a plain put.
        member.put("/" + "k" * 12000, "v")
        assert list(left(undo(member, delete(member, "/"))).values()) == ["too_large"]
        assert state(member) == values


def test_more_keys_than_a_page(tmp_path):
    with start(tmp_path, "go", "--max-txn-ops=6000") as member:
        write(member, {b"/%04d" % number: b"old" for number in range(5002)})
        # The first page of each state ends with another key.
        changes = {b"/0000": None, b"/4999": b"new", b"/5000": None, b"/5001": b"new", b"/5002": b"new"}
        report = undo(member, write(member, changes))
        assert [base64.b64decode(line["key"]) for line in report["keys"]] == list(changes)
        assert state(member) == {b"/%04d" % number: b"old" for number in range(5002)}


@both
def test_a_revision_that_is_larger_than_a_response(tmp_path, kind):
    with start(tmp_path, kind, "--max-request-bytes=65536") as member:
        for number in range(16):
            member.put(f"/{number}" + "k" * 50000, "")
        revision = delete(member, "/")
        shown = json.loads(ctl(member, "history", "--prefix", "/", "--max-recv-bytes=700000", "-w", "json"))["revisions"]
        assert [(line["revision"], line["deleted"]) for line in shown[15:]] == [(revision - 1, 0), (revision, 16)]


@both
def test_changes_during_the_command_stay(tmp_path, kind):
    with start(tmp_path, kind, "--max-txn-ops=1") as member:
        keys = [b"/%d" % number + b"k" * 5000 for number in range(8)]
        assert member.post("/v3/lease/grant", {"ID": 7, "TTL": 600})[0] == 200
        for key in keys:
            write(member, {key: b"old"}, 7 if key == keys[4] else 0)
        revision = delete(member, "/")
        # The command reads all eight keys and writes the first. Then it waits, because that key's line does not fit into the pipe.
        reading, writing = os.pipe()
        size = fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
        if size > 4096:
            pytest.skip("pipes cannot be small enough")
        words = [OURS, "--endpoints", member.endpoint, "undo", str(revision), "-w", "json"]
        with subprocess.Popen(words, stdout=writing, env=environment()) as process, open(reading) as output:
            os.close(writing)
            wait_for(lambda: state(member))
            ctl(member, "lease", "revoke", "7")
            for changes in ({keys[5]: b"new"}, {keys[6]: b"new"}, {keys[6]: None}):
                write(member, changes)
            report = json.load(output)
            assert process.wait(60) == 1
        assert left(report) == {keys[4]: "lease_ended", keys[5]: "changed", keys[6]: "deleted"} and report["put"] == 5
        assert state(member) == {**dict.fromkeys(keys[:4] + keys[7:], b"old"), keys[5]: b"new"}


@both
def test_a_user_needs_only_the_prefix(tmp_path, kind):
    with start(tmp_path, kind, "--bcrypt-cost=4") as member:
        write(member, {b"/a/1": b"1", b"/a/2": b"2", b"/b": b"3"})
        revision = delete(member, "/")
        write(member, {b"/a/2": b"new"})
        write(member, {b"/a/2": None})
        for line in (
            "user add root:secret", "user grant-role root root", "role add app", "role grant-permission app --prefix readwrite /a/",
            "role grant-permission app --prefix read /b", "user add app:secret",
            "user grant-role app app", "auth enable",
        ):
            harness.etcdctl(member, *line.split())
        user = "--user=app:secret"
        assert "or those of --prefix" in refusal(member, "undo", revision, user)
        assert left(undo(member, revision, "--prefix=/a/", user)) == {b"/a/2": "deleted"}
        got = call(OURS, member, "undo", str(revision), "--prefix=/b", user, "-w", "json")
        assert got.returncode == 1 and "incomplete" in got.stderr and "permission denied" in json.loads(got.stdout)["error"]
        assert ctl(member, "get", "--prefix", "/", "--user=root:secret") == "/a/1\n1\n"


def test_compacted_revisions_come_from_backups(tmp_path):
    backups, temporary, key = tmp_path / "backups", tmp_path / "temporary", tmp_path / "key"
    temporary.mkdir()
    key.write_bytes(bytes(range(32)))
    source = [f"--from={backups}", f"--backup-key-file={key}"]
    with start(tmp_path, "ours", f"--backup-to={backups}", f"--backup-key-file={key}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        write(member, {b"/a/1": b"1", b"/a/2": b"2", b"/a/3": b"3", b"/b": b"kept"})
        revision = delete(member, "/a/")
        compact(member, revision)
        write(member, {b"/a/2": b"new"})
        compact(member, write(member, {b"/c": b"1"}))
        write(member, {b"/a/3": b"new"})
        write(member, {b"/a/3": None})
        # A member that stops completes its backup.
        member.stop()
        member.start()
        assert "needs --backup-key-file" in refusal(member, "undo", revision, source[0], code=6)
        assert "none" in refusal(member, "undo", revision, f"--from={tmp_path}/none", code=6)
        assert "has no backups" in refusal(member, "undo", revision, f"--from={temporary}")

        assert undo(member, revision, "--since", "--dry-run", *source)["put"] == 3
        # The backup has a compaction between these revisions, so it is restored twice.
        report = undo(member, revision, "--since", "--until", revision + 1, "--dry-run", *source)
        assert (report["put"], left(report)) == (2, {b"/a/3": "deleted"})
        report = undo(member, revision, *source, TMPDIR=str(temporary))
        assert left(report) == {b"/a/2": "changed", b"/a/3": "deleted"}
        assert "warnings" not in report
        assert state(member) == {b"/a/1": b"1", b"/a/2": b"new", b"/b": b"kept", b"/c": b"1"}
        assert not list(temporary.iterdir())

    # With the same name and URLs, an empty member has the same cluster ID.
    for name, ports, text in (("same", (member.client, member.peer), "not of this cluster's history"), ("other", None, "are of cluster")):
        with harness.Member(tmp_path / name, ports=ports, extra=member.extra[:2]) as other:
            write(other, {b"/a/1": b"x", b"/b": b"different"})
            compact(other, delete(other, "/a/"))
            assert text in refusal(other, "undo", revision, *source)
            assert state(other) == {b"/b": b"different"}


def test_a_compacted_second_deletion_is_not_undone(tmp_path):
    backups, snapshot = tmp_path / "backups", tmp_path / "s.db"
    with start(tmp_path, "ours", f"--backup-to={backups}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        write(member, {b"/a/mistake": b"old", b"/a/revoked": b"old", b"/kept": b""})
        revision = delete(member, "/a/")
        ctl(member, "snapshot", "save", str(snapshot))
        write(member, {b"/a/revoked": b"new"})
        write(member, {b"/a/revoked": None})
        compact(member, write(member, {b"/later": b""}))
        member.stop()
        member.start()
        refused = refusal(member, "undo", revision, f"--from={snapshot}")
        assert undo(member, *re.search("use (.*) in place", refused)[1].split(), f"--from={snapshot}", "--dry-run")["put"] == 2
        assert left(undo(member, revision, f"--from={backups}")) == {b"/a/revoked": "deleted"}
        assert state(member) == {b"/a/mistake": b"old", b"/kept": b"", b"/later": b""}


def test_only_the_history_of_the_running_cluster_is_used(tmp_path):
    backups = tmp_path / "backups"
    member = start(tmp_path, "ours", f"--backup-to={backups}")

    def start_empty_and_delete(value):
        """All histories have the same cluster ID, revisions and keys."""
        shutil.rmtree(member.directory, ignore_errors=True)
        saved = member.log().count("saved full backup")
        member.start()
        wait_for(lambda: member.log().count("saved full backup") == saved + (f"--backup-to={backups}" in member.extra))
        write(member, {b"/a": value, b"/b": b"the same"})
        compact(member, write(member, {b"/a": None}))
        write(member, {b"/c": value})
        member.stop()

    try:
        start_empty_and_delete(b"first")
        member.directory.rename(tmp_path / "first")
        start_empty_and_delete(b"second")
        member.directory.rename(tmp_path / "second")
        member.extra.pop()
        start_empty_and_delete(b"third")
        member.start()
        words = ["undo", 3, f"--from={backups}"]
        refused = refusal(member, *words)
        assert "not of this cluster's history" in refused and refused.count('"/c" differs') == 2
        first, second = re.findall("history ([0-9a-f]{16})", refused)
        member.kill()

        # The running cluster is not the one with the newest backups.
        member.directory = tmp_path / "first"
        member.start()
        assert '"/c" differs' in refusal(member, *words, f"--history={second}")
        assert "exactly one history" in refusal(member, *words, "--history=x")
        assert undo(member, *words[1:])["put"] == 1 and state(member)[b"/a"] == b"first"
        member.kill()

        # Only the key that both histories have is left to compare, and then none.
        member.directory = tmp_path / "second"
        member.start()
        for key, text in ((b"/c", "it agrees with the cluster"), (b"/b", "nothing can be compared")):
            compact(member, write(member, {key: None}))
            refused = refusal(member, *words)
            assert "name it with --history" in refused and refused.count(text) == 2
        assert "the backups end at revision 4" in refusal(member, *words, f"--history={second[:8]}")
        report = undo(member, *words[1:], "--since", "--until=6", "--prefix=/a", f"--history={second[:8]}")
        assert report["put"] == 1 and state(member) == {b"/a": b"second"}
    finally:
        member.kill()


@pytest.mark.skipif(not os.environ.get("UTL_UNDER_TEST"), reason="UTL_UNDER_TEST names no etcdutl to test")
def test_a_restored_cluster_does_not_take_the_revisions_that_it_has_left_behind(tmp_path):
    backups = tmp_path / "backups"
    with start(tmp_path, "ours", f"--backup-to={backups}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        write(member, {b"/b": b"kept"})
        ctl(member, "snapshot", "save", str(tmp_path / "saved.db"))
        write(member, {b"/a": b"left behind"})
        write(member, {b"/a": None})
        member.stop()
        member.directory = tmp_path / "restored"
        member.extra.pop()
        peer = f"http://127.0.0.1:{member.peer}"
        subprocess.run([
            os.environ["UTL_UNDER_TEST"], "snapshot", "restore", tmp_path / "saved.db", "--bump-revision=1000", "--mark-compacted",
            f"--data-dir={member.directory}", f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}",
        ], check=True, capture_output=True)
        member.start()
        assert "may have been restored" in refusal(member, "undo", 4, f"--from={backups}")
        assert state(member) == {b"/b": b"kept"}
