"""`etcdctl undo` with times and into closed pipes, and `etcdctl history --from`."""

import base64
import json
import math
import re
import shlex
import shutil
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

import harness
from cluster import QUICK_ELECTIONS
from harness import b64, wait_for
from support.backups import age
from support.operating import tool


@pytest.fixture
def writer(tmp_path):
    with harness.Member(tmp_path / "data", extra=[*QUICK_ELECTIONS, f"--backup-to={tmp_path / 'backup'}"]) as member:
        wait_for(lambda: age(member) < math.inf)
        yield member


def ctl(member, *words):
    return tool("etcdctl", f"--endpoints=127.0.0.1:{member.client}", *words)


def state(member):
    return {base64.b64decode(pair["key"]).decode(): base64.b64decode(pair["value"]).decode() for pair in member.all_keys()}


def backed_up(member):
    """Waits until the backup has all writes, and returns the time."""
    since = time.time()
    wait_for(lambda: time.time() - since > age(member) + 0.5)
    return datetime.now(UTC).isoformat()


def test_a_time_stands_for_the_revisions_after_it(writer, tmp_path):
    source = f"--from={tmp_path / 'backup'}"
    writer.put("a", "right")
    first = backed_up(writer)
    writer.put("a", "wrong")
    writer.put("b", "wrong")
    second = backed_up(writer)
    writer.put("c", "later")
    end = backed_up(writer)
    for words, cause in (
        ([first, source], "needs --since"), (["--since", first], "needs --from"), (["--since", "1h ago", source], "there begins at"),
        (["--since", end, source], "no revision was written since"), (["--since", "yesterday", source], "or a time such as"),
        (["--since", "2026-12-17 14:05", source], "--since needs a time zone"),
    ):
        done = ctl(writer, "undo", *words)
        assert done.returncode != 0 and cause in done.stderr, done.stderr
    assert "Revisions 3 to 5" in ctl(writer, "undo", f"--since={first}", source, "--dry-run").stdout
    done = ctl(writer, "undo", "--since", first, "--until", second, source)
    assert done.returncode == 0 and state(writer) == {"a": "right", "c": "later"}, done.stderr
    again = ctl(writer, "undo", *re.search("use (.*) in place", done.stdout)[1].split())
    assert again.returncode == 0 and "2 already as before" in again.stdout, again.stderr


def test_a_time_that_the_backups_do_not_show_is_refused(writer, tmp_path):
    writer.put("a", "1")
    backed_up(writer)
    shutil.copytree(tmp_path / "backup", tmp_path / "copy")
    writer.put("a", "2")
    done = ctl(writer, "undo", "--since", "0s ago", f"--from={tmp_path / 'copy'}")
    assert done.returncode == 1 and "they end at" in done.stderr and state(writer) == {"a": "2"}


def test_history_finds_compacted_revisions_without_a_cluster(writer, tmp_path):
    writer.put("/app/a", "1")
    middle = backed_up(writer)
    writer.put("/app/a", "2")
    writer.put("/other", "x")
    harness.etcdctl(writer, "del", "--prefix", "/app/")
    shown = json.loads(ctl(writer, "history", "--prefix", "/app/", "-w", "json").stdout)
    harness.etcdctl(writer, "compaction", "5", "--physical")
    writer.stop()

    def history(*words):
        done = ctl(writer, "history", f"--from={tmp_path / 'backup'}", "-w", "json", *words)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    found = history("--prefix=/app/")["revisions"]
    times = [datetime.fromisoformat(line.pop("backup_time")) for line in found]
    assert found == shown["revisions"] and times[0] < datetime.fromisoformat(middle) < times[1]
    for since in (middle, "3"):
        assert [line["revision"] for line in history("--prefix", "/app/", "--since", since)["revisions"]] == [3, 5]
    changes = history("/app/a", "--values")["changes"]
    assert [(line["change"], line.get("value")) for line in changes] == [("create", b64("1")), ("update", b64("2")), ("delete", None)]


def test_history_names_the_revisions_of_a_missing_file(writer, tmp_path):
    logs = {}
    for value in "abc":
        writer.put("k", value)
        writer.stop()
        # A run of the member may finish more than one file.
        logs[value] = set(tmp_path.glob("backup/*.entries"))
        writer.start()
    writer.stop()
    for path in logs["b"] - logs["a"]:
        path.unlink()
    done = ctl(writer, "history", "k", f"--from={tmp_path / 'backup'}", "-w", "json")
    assert done.returncode == 1 and "do not show revisions 3 to 4" in done.stderr, done.stderr
    assert [line["revision"] for line in json.loads(done.stdout)["changes"]] == [2]


def test_revisions_can_be_undone_one_after_the_other(member):
    for value in "abc":
        member.put("k", value)
    assert ctl(member, "undo", "3").returncode == 1
    assert [ctl(member, "undo", revision).returncode for revision in "43"] == [0, 0] and state(member) == {"k": "a"}


def test_an_undo_outlasts_the_reader_of_its_output(member):
    for part in range(30):
        puts = [{"request_put": {"key": b64(f"/app/{part}/{number}"), "value": b64("v")}} for number in range(100)]
        assert member.post("/v3/kv/txn", {"success": puts})[0] == 200
    harness.etcdctl(member, "del", "--prefix", "/app/")
    words = shlex.join([str(Path(harness.OURS).with_name("etcdctl")), f"--endpoints=127.0.0.1:{member.client}", "undo", "32"])
    done = subprocess.run(["bash", "-o", "pipefail", "-c", f"{words} | true"], capture_output=True, text=True, timeout=90, check=False)
    assert len(state(member)) == 3000 and done.returncode == 1 and "3000 put back" in done.stderr
