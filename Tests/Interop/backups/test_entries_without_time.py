"""The writes that a member copies into its backup while it has no majority."""

import json
import math
from datetime import UTC, datetime

from cluster import QUICK_ELECTIONS, Cluster
from harness import wait_for
from support.backups import age, restored_keys
from support.operating import tool


def chain(backup):
    return json.loads(tool("etcdutl", "backup", "list", backup, "-w", "json").stdout)["chains"][-1]


def test_they_are_listed_and_restored_and_only_a_time_leaves_them_out(tmp_path):
    backup = tmp_path / "backup"
    cluster = Cluster(tmp_path, ("ours",) * 3, QUICK_ELECTIONS, ceiling=False)
    writer = cluster.members[0]
    without, writer.extra = writer.extra, [*writer.extra, f"--backup-to={backup}"]
    with cluster:
        writer.put("early", "write")
        wait_for(lambda: age(writer) < math.inf)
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
        wait_for(lambda: chain(backup)["lastIndex"] > complete["lastIndex"])
        writer.stop()

    last = chain(backup)["lastIndex"]
    later = last - complete["lastIndex"]
    listing = tool("etcdutl", "backup", "list", backup).stdout
    assert f"last entry of the log: {last}, entries at the end without a time: {later}\n" in listing
    words = ["etcdutl", "snapshot", "restore", f"--from={backup}", f"--data-dir={tmp_path / 'unused'}", "--dry-run"]
    assert f"later entries, which have no time: {later}\n" in tool(*words).stdout
    assert set(restored_keys(tmp_path, f"--from={backup}")) == {b"early", b"late"}

    now = f"--at={datetime.now(UTC).isoformat()}"
    assert f"{later} later entries have none" in tool(*words, now).stderr
    assert set(restored_keys(tmp_path, f"--from={backup}", now)) == {b"early"}
