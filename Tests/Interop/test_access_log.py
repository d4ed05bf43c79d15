"""Tests the access log of a member, and `etcdctl history`, which finds the callers in it."""

import json
import os

import harness
import pytest
from harness import b64, wait_for
from test_etcdctl_ours import OURS, call, ctl

pytestmark = pytest.mark.skipif(not OURS, reason="CTL_UNDER_TEST names no etcdctl to test")


def lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def summary(line):
    """The method, the caller and the result of a call, and then the users and keys that it concerns."""
    accesses = [(accessed["op"], accessed["key"]) for accessed in line.get("keys", [])]
    users = [line["user"]] if "user" in line else []
    return (line["method"].removeprefix("etcdserverpb."), line.get("caller"), line["code"], *users, *accesses)


def test_each_change_has_a_line_without_secrets(tmp_path):
    path = tmp_path / "log" / "access.log"
    with harness.Member(tmp_path / "data", extra=["--access-log", str(path), "--bcrypt-cost", "4"]) as member:
        member.put("a", "hidden")
        ctl(member, "txn", stdin='value("a") = "hidden"\n\nput b hidden\ndel a\n\n\n')
        ctl(member, "get", "b")
        ctl(member, "user", "add", "root:hidden")
        ctl(member, "user", "grant-role", "root", "root")
        ctl(member, "auth", "enable")
        ctl(member, "--user", "root:hidden", "put", "c", "hidden")
        assert call(OURS, member, "--user", "root:hidden?", "put", "c", "hidden").returncode != 0
        assert call(OURS, member, "put", "c", "hidden").returncode != 0
        ctl(member, "--user", "root:hidden", "auth", "disable")
        member.stop()
    assert "hidden" not in path.read_text()
    assert os.stat(path).st_mode & 0o777 == 0o600

    found = lines(path)
    assert all(line["address"].startswith("127.0.0.1:") and "duration_ms" in line and line["time"][-1] == "Z" for line in found)
    assert [line["revision"] for line in found if line.get("changed")] == [2, 3, 4]
    shown = [summary(line) for line in found]
    for expected in [
        ("KV/Put", None, "OK", ("put", "a")),
        ("KV/Txn", None, "OK", ("put", "b"), ("delete", "a")),
        ("Auth/UserAdd", None, "OK", "root"),
        ("Auth/Authenticate", None, "OK", "root"),
        ("KV/Put", "root", "OK", ("put", "c")),
        ("Auth/Authenticate", None, "InvalidArgument", "root"),
        ("KV/Put", None, "InvalidArgument", ("put", "c")),
        ("Auth/AuthDisable", "root", "OK"),
    ]:
        assert expected in shown, (expected, shown)
    assert not any(line[0] == "KV/Range" for line in shown)


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_history_without_logs(tmp_path, kind):
    def history(*words):
        return [line.split() for line in ctl(member, "history", "k", *words).splitlines()[1:]]

    with harness.Member(tmp_path / "data", program=None if kind == "ours" else harness.go_program("etcd")) as member:
        assert history() == []
        member.put("k", "1")
        member.put("other", "x")
        member.put("k", "22")
        created, updated = ["2", "create", "1", "1"], ["4", "update", "2", "2"]
        assert history() == [created, updated]
        ctl(member, "del", "k")
        deleted = ["5", "delete", "-", "-"]
        assert history() == [created, updated, deleted]
        member.put("k", "333")
        assert history("--values") == [
            [*created, '"1"'], [*updated, '"22"'], [*deleted, "-"], ["6", "create", "1", "3", '"333"']]
        member.put("k", "4444")
        member.put("other", "x")
        ctl(member, "compaction", "8")
        # A compaction keeps the last change before it.
        assert history() == [["7", "update", "2", "4"]]


def test_history_with_rotated_logs(tmp_path):
    path = tmp_path / "access.log"
    extra = ["--access-log", str(path), "--access-log-rotation-config-json", '{"maxsize": 1, "compress": true}']
    with harness.Member(tmp_path / "data", extra=extra) as member:
        first = member.put("k", "1")
        # The keys of these transactions fill more than a megabyte of the log.
        for number in range(100):
            puts = [{"request_put": {"key": b64(f"{number} {position} {'x' * 990}")}} for position in range(15)]
            assert member.post("/v3/kv/txn", {"success": puts})[0] == 200
        wait_for(lambda: list(tmp_path.glob("access-*.log.gz")) and not list(tmp_path.glob("access-*.log")))
        second = member.put("k", "22")
        ctl(member, "compaction", str(second))
        ctl(member, "del", "--prefix", "k")
        wait_for(lambda: '"op":"delete"' in path.read_text())
        assert "\netcd_access_log_lost_lines_total{reason=\"queue_full\"} 0\n" in member.get("/metrics")[1]["text"]

        shown = json.loads(ctl(member, "history", "k", "--access-log", str(path), "-w", "json"))["changes"]
        assert [(change["revision"], change["change"]) for change in shown] == [
            (first, "put"), (second, "update"), (second + 1, "delete")]
        assert [change["method"] for change in shown] == [f"etcdserverpb.KV/{name}" for name in ("Put", "Put", "DeleteRange")]
        assert all(change["address"].startswith("127.0.0.1:") and change["time"] for change in shown)
        got = call(OURS, member, "history", "k", "--access-log", str(tmp_path / "none"))
        assert got.returncode == 6 and "no such file" in got.stderr


def test_history_of_leases_and_unlocks(tmp_path):
    path = tmp_path / "access.log"
    with harness.Member(tmp_path / "data", extra=["--access-log", str(path)]) as member:
        assert member.post("/v3/lease/grant", {"ID": 7, "TTL": 600})[0] == 200
        ctl(member, "put", "k", "1", "--lease", "7")
        ctl(member, "put", "k", "2", "--ignore-lease")
        ctl(member, "lease", "revoke", "7")
        member.put("k", "3")
        # Unlock deletes any key.
        assert member.post("/v3/lock/unlock", {"key": b64("k")})[0] == 200
        wait_for(lambda: '"op":"unlock"' in path.read_text())
        for compaction in (None, "5"):
            if compaction:
                ctl(member, "compaction", compaction)
            shown = json.loads(ctl(member, "history", "k", "--access-log", str(path), "-w", "json"))
            assert [change.get("method", "").rpartition("/")[2] for change in shown["changes"]] == ["Put", "Put", "LeaseRevoke", "Put", ""]
            assert [line["method"] for line in shown["unconfirmed_calls"]] == ["v3lockpb.Lock/Unlock"]
