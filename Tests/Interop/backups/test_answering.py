"""A member answers for its backup: in its directory, and where `--backup-command` copies it."""

import json
import math
import shutil
import time
from pathlib import Path

import pytest

import harness
from cluster import QUICK_ELECTIONS
from harness import wait_for
from support.backups import age, histories, restored_keys, snapshots_saved
from support.operating import tool


def writer(folder, *flags):
    return harness.Member(folder / "data", extra=[*QUICK_ELECTIONS, f"--backup-to={folder / 'backup'}", *flags])


def bucket(path, program="cp"):
    path.mkdir(exist_ok=True)
    return f"--backup-command={program} %p {path}/%f"


def restart(member, *flags):
    """With other values for these flags."""
    member.stop()
    names = {flag.split("=")[0] for flag in flags}
    member.extra = [flag for flag in member.extra if flag.split("=")[0] not in names] + list(flags)
    return member.start()


def findings(member):
    done = tool("etcdctl", f"--endpoints=127.0.0.1:{member.client}", "check", "cluster", "-w", "json")
    return {finding["code"]: finding["cause"] for finding in json.loads(done.stdout)["findings"]}


@pytest.mark.parametrize("pattern", ["snapshot-*", "*"])
def test_a_lost_file_brings_a_new_snapshot(tmp_path, pattern):
    with writer(tmp_path) as member:
        wait_for(lambda: age(member) < math.inf)
        member.put("before", "1")
        for path in (tmp_path / "backup").glob(pattern):
            path.unlink()
        wait_for(lambda: snapshots_saved(member) == 2, 60)
        member.put("after", "2")
        member.stop()
    assert restored_keys(tmp_path, f"--from={tmp_path / 'backup'}") == {b"before": b"1", b"after": b"2"}


def test_the_age_counts_what_is_not_copied_and_moved_files_are_not_lost(tmp_path):
    (tmp_path / "move").write_text(f'while [ ! -e {tmp_path}/open ]; do sleep 0.1; done; mv "$@"\n')
    with writer(tmp_path, "--enable-status-page", bucket(tmp_path / "bucket", f"sh {tmp_path / 'move'}")) as member:
        wait_for(lambda: snapshots_saved(member) == 1)
        assert age(member) == math.inf and "no state yet" in findings(member)["backup-failing"]
        assert "backup-failing: default" in member.get("/status")[1]["text"]
        (tmp_path / "open").touch()
        wait_for(lambda: age(member) < math.inf)
        assert findings(member) == {}
        member.put("k", "v")
        written = time.monotonic()
        # The write waits in an unfinished file, while the member looks for lost ones.
        wait_for(lambda: age(member) > 20, 50)
        assert time.monotonic() - written > 10 and snapshots_saved(member) == 1
        member.stop()
    assert restored_keys(tmp_path, f"--from={tmp_path / 'bucket'}") == {b"k": b"v"}


def test_a_changed_command_gets_a_whole_chain_also_after_a_return(tmp_path):
    keys = {}
    with writer(tmp_path, bucket(tmp_path / "first")) as member:
        for name in ("first", "second", "first"):
            restart(member, bucket(tmp_path / name))
            wait_for(lambda: age(member) < math.inf)
            keys[b"%d" % len(keys)] = b"v"
            member.put(str(len(keys) - 1), "v")
            member.stop()
            assert restored_keys(tmp_path, f"--from={tmp_path / name}") == keys


def test_the_copy_of_another_member_does_not_count(tmp_path):
    """The other member is made up: it has marked all files as copied, as it would a snapshot that both have."""
    with writer(tmp_path, f"--backup-command=cp %p {tmp_path}/bucket/%f") as member:
        wait_for(lambda: snapshots_saved(member) == 1)
        member.put("k", "v")
        member.stop()
        for path in [*tmp_path.glob("backup/log-*"), *tmp_path.glob("backup/snapshot-*")]:
            (tmp_path / "backup/.copied" / path.name).touch()
        (tmp_path / "bucket").mkdir()
        member.start()
        wait_for(lambda: age(member) < math.inf)
        member.stop()
    assert restored_keys(tmp_path, f"--from={tmp_path / 'bucket'}") == {b"k": b"v"}


def test_a_restore_shows_in_the_bucket_without_writes_and_old_files_are_not_sent_again(tmp_path):
    backup = tmp_path / "backup"
    with writer(tmp_path, bucket(tmp_path / "bucket")) as member:
        wait_for(lambda: age(member) < math.inf)
        member.put("precious", "v")
        harness.etcdctl(member, "del", "precious")
        member.stop()
        for path in (backup, member.directory):
            shutil.rmtree(path)
        shutil.copytree(tmp_path / "bucket", backup)
        before = {path: path.stat().st_mtime_ns for path in (tmp_path / "bucket").iterdir()}
        peer = f"http://127.0.0.1:{member.peer}"
        done = tool(
            "etcdutl", "snapshot", "restore", f"--from={backup}", "--revision=2", f"--data-dir={member.directory}",
            f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}")
        assert done.returncode == 0, done.stderr
        member.start()
        wait_for(lambda: age(member) < math.inf)
    _, restored = histories(tmp_path / "bucket")
    assert restored_keys(tmp_path, f"--from={tmp_path / 'bucket'}", f"--history={restored}") == {b"precious": b"v"}
    assert {path: path.stat().st_mtime_ns for path in before} == before


def test_files_of_an_old_key_are_only_a_warning_once_a_later_snapshot_restores(tmp_path):
    old, new = (f"--backup-key-file={tmp_path / name}" for name in ("old", "new"))
    (tmp_path / "old").write_bytes(bytes(32))
    (tmp_path / "new").write_bytes(bytes(range(32)))
    backup = tmp_path / "backup"
    with writer(tmp_path, old) as member:
        wait_for(lambda: age(member) < math.inf)
        member.put("k", "v")
        member.stop()
        assert tool("etcdutl", "backup", "verify", backup, new).returncode == 1
        assert "another key" in tool("etcdctl", "history", "k", f"--from={backup}", new).stderr
        restart(member, new)
        wait_for(lambda: age(member) < math.inf)
        member.put("k", "w")
        member.stop()
    done = tool("etcdutl", "backup", "verify", backup, new)
    assert done.returncode == 0 and done.stdout.count("older files need another key") == 2, done.stdout
    assert tool("etcdutl", "backup", "verify", backup, old).returncode == 1, "later files need the new key"


def test_prune_keeps_the_only_history_with_a_write(tmp_path):
    with writer(tmp_path) as member:
        wait_for(lambda: age(member) < math.inf)
        member.put("k", "v")
        member.stop()
        shutil.rmtree(member.directory)
        member.start()
        wait_for(lambda: age(member) < math.inf)
        member.stop()
    lost, empty = histories(tmp_path / "backup")
    assert "has a client's write" in tool("etcdutl", "backup", "prune", tmp_path / "backup", f"--history={lost}").stderr
    assert tool("etcdutl", "backup", "prune", tmp_path / "backup", f"--history={empty}").returncode == 0
    assert restored_keys(tmp_path, f"--from={tmp_path / 'backup'}") == {b"k": b"v"}


def test_settings_that_are_likely_misread_are_findings(tmp_path):
    with harness.Member(tmp_path / "data", extra=["--leader-priorities=default=2, defualt=3"]) as member:
        wait_for(lambda: member.log().count('"finding":"setting-misread"') == 1, 60)
        assert "setting-misread" in findings(member) and "defualt" in member.log()


def test_recorded_files_with_tags_in_their_names_restore(tmp_path):
    """The recording is the bucket of a member that was idle for some snapshots, and then got the key `k`."""
    shutil.unpack_archive(Path(__file__).parents[2] / "Released/backups-version-3.tar.gz", tmp_path)
    key = f"--backup-key-file={tmp_path / 'key'}"
    done = tool("etcdutl", "backup", "verify", tmp_path / "bucket", key)
    assert done.returncode == 0 and "WARN" not in done.stdout, done.stdout
    assert restored_keys(tmp_path, f"--from={tmp_path / 'bucket'}", key) == {b"k": b"v"}


def test_prune_keeps_the_only_history_that_is_not_abandoned(tmp_path):
    backup = tmp_path / "backup"
    for value in ("right", "wrong"):
        with writer(tmp_path) as member:
            wait_for(lambda: age(member) < math.inf)
            member.put("k", value)
            member.stop()
        shutil.rmtree(member.directory)
    right, wrong = histories(backup)
    assert tool("etcdutl", "backup", "abandon", backup, f"--history={wrong}").returncode == 0
    assert "apart from abandoned ones" in tool("etcdutl", "backup", "prune", backup, f"--history={right}").stderr
    assert tool("etcdutl", "backup", "prune", backup, f"--history={wrong}").returncode == 0
    assert restored_keys(tmp_path, f"--from={backup}") == {b"k": b"right"}
