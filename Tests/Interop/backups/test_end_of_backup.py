"""The end of a backup: the times that are listed, and the writes that a member copies while it has no majority."""

import json
import math
from datetime import UTC, datetime

import harness
from cluster import QUICK_ELECTIONS, Cluster
from support.backups import age, restored_keys
from support.operating import tool


def chain(backup):
    return json.loads(tool("etcdutl", "backup", "list", backup, "-w", "json").stdout)["chains"][-1]


def test_entries_without_a_time_are_listed_and_restored_and_only_a_time_leaves_them_out(tmp_path):
    backup = tmp_path / "backup"
    cluster = Cluster(tmp_path, ("ours",) * 3, QUICK_ELECTIONS, ceiling=False)
    writer = cluster.members[0]
    without, writer.extra = writer.extra, [*writer.extra, f"--backup-to={backup}"]
    with cluster:
        writer.put("early", "write")
        harness.wait_for(lambda: age(writer) < math.inf)
        writer.stop()
        complete = chain(backup)
        assert complete["entriesWithoutTime"] == 0 and "without a time" not in tool("etcdutl", "backup", "list", backup).stdout

        # The write happens while the member copies nothing, so that no time can be recorded before the others are gone.
        with_backup, writer.extra = writer.extra, without
        writer.start()
        writer.put("late", "write")
        for member in cluster.members:
            member.stop()
        writer.extra = with_backup
        writer.start(wait=False)
        harness.wait_for(lambda: chain(backup)["lastIndex"] > complete["lastIndex"])
        writer.stop()

    last = chain(backup)["lastIndex"]
    later = last - complete["lastIndex"]
    listing = tool("etcdutl", "backup", "list", backup).stdout
    assert f"last entry of the log: {last}, entries at the end without a time: {later}\n" in listing
    words = ["etcdutl", "snapshot", "restore", f"--from={backup}", f"--data-dir={tmp_path / 'unused'}", "--dry-run"]
    assert f"later entries without a time, restored too: {later}\n" in tool(*words).stdout
    assert set(restored_keys(tmp_path, f"--from={backup}")) == {b"early", b"late"}
    assert "a restore without --revision applies them" in tool(*words, "--revision=1000").stderr

    now = f"--at={datetime.now(UTC).isoformat()}"
    assert f"{later} later entries have none" in tool(*words, now).stderr
    assert set(restored_keys(tmp_path, f"--from={backup}", now)) == {b"early"}


def test_a_listed_time_restores_the_listed_revision(tmp_path):
    backup = tmp_path / "backup"
    with harness.Member(tmp_path / "data", extra=[*QUICK_ELECTIONS, f"--backup-to={backup}"]) as member:
        harness.wait_for(lambda: age(member) < math.inf)
        member.put("key", "value")
        member.stop()
    period, = chain(backup)["restorable"]
    for end, keys in [("from", set()), ("to", {b"key"})]:
        assert period[end]["time"] in tool("etcdutl", "backup", "list", backup).stdout
        assert set(restored_keys(tmp_path, f"--from={backup}", f"--at={period[end]['time']}")) == keys
