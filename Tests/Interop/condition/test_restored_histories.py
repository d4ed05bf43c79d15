"""The findings of `--auto-restore`, with backups in directories."""

import json
import re
import shutil

from cluster import QUICK_ELECTIONS
from harness import Member, wait_for
from support.backups import age
from support.members import RIGHT, findings, finish, paste, reason
from support.operating import tool

AUTOMATIC = ("--initial-cluster-state=auto", "--auto-restore")


def etcdutl(*words):
    done = tool("etcdutl", *words)
    assert done.returncode == 0, done.stderr


def member_at(folder, name, *flags):
    return Member(folder / name, extra=[*QUICK_ELECTIONS, f"--backup-to={folder / 'backup'}", *flags])


def back_up(member):
    member.put("k", RIGHT)
    wait_for(lambda: age(member) < 60)


def advice(member, code):
    lines = wait_for(lambda: [line for line in member.log().splitlines() if f'"finding":"{code}"' in line], 90)
    return json.loads(lines[-1])["repair"]


def test_two_histories_block_the_restore_until_one_is_pruned(tmp_path):
    for name in ("one", "other"):
        with member_at(tmp_path, name) as member:
            back_up(member)
            member.stop()
    member = member_at(tmp_path, "empty", *AUTOMATIC)
    try:
        member.start(wait=False)
        names = re.findall(r"history (\w{16})", finish(paste(advice(member, "restore-blocked"), member)))
        assert len(names) == 2 and all(name in reason(member) for name in names)
        etcdutl("backup", "prune", tmp_path / "backup", f"--history={names[0]}")
        wait_for(lambda: "no new file for two minutes" in reason(member))
        # A volume that is gone is no empty backup.
        shutil.move(tmp_path / "backup", tmp_path / "unmounted")
        wait_for(lambda: "which is gone now" in reason(member))
    finally:
        member.kill()


def test_a_member_whose_backup_another_cluster_continues_reports_it(tmp_path):
    with member_at(tmp_path, "old", *AUTOMATIC) as old:
        back_up(old)
        new = member_at(tmp_path, "new")
        etcdutl("snapshot", "restore", f"--from={tmp_path / 'backup'}", f"--data-dir={new.directory}")
        with new:
            back_up(new)
            new.stop()
        listing = finish(paste(advice(old, "history-continued"), old))
        assert findings(old) == ["history-continued"]
        [other] = re.findall(r"has the history (\w{16})", finish(paste("etcdctl check cluster", old), 1))[:1]
        assert other in listing
        etcdutl("backup", "prune", tmp_path / "backup", f"--history={other}")
        wait_for(lambda: not findings(old), 90)
