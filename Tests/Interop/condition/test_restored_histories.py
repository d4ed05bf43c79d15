"""The findings of `--auto-restore`, and what `--abandon` refuses, with backups in directories."""

import itertools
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
        assert len(names) == 2 and all(name in reason(member) for name in names) and "with --auto-restore" not in reason(member)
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
        command = advice(old, "history-continued")
        assert findings(old) == ["history-continued"]
        [other] = re.findall(r"has the history (\w{16})", finish(paste("etcdctl check cluster", old), 1))[:1]
        assert f"abandoned history {other}" in finish(paste(command, old))
        wait_for(lambda: not findings(old), 90)


def test_stored_flags_of_a_restore_do_not_go_back_behind_its_cluster(tmp_path):
    backup, numbers = tmp_path / "backup", itertools.count()

    def restore(*flags):
        member = member_at(tmp_path, f"member-{next(numbers)}")
        done = tool("etcdutl", "snapshot", "restore", f"--data-dir={member.directory}", *flags)
        if done.returncode == 0:
            with member:
                back_up(member)
                member.stop()
            return None
        assert "clear it" in done.stderr and not (member.directory / "member").exists(), done.stderr
        return re.search(r"--abandon=\w{16}", done.stderr)[0]

    with member_at(tmp_path, "first") as first:
        back_up(first)
        first.put("k", "later")
        first.stop()
    selector = [f"--from={backup}", "--revision=2"]
    assert restore(*selector, "--abandon=none") is None
    consent = restore(*selector, "--abandon=none")
    assert consent and restore(f"--from={backup}", "--abandon=none", consent.replace("--abandon", "--history")) is None
    # The history that it names is no longer the newest.
    consent = restore(*selector, consent)
    assert consent and restore(*selector, consent) is None and restore(*selector, consent)
    file = [f"--from={shutil.copy(first.directory / 'member/snap/db', tmp_path)}", "--skip-hash-check"]
    consent = restore(*file, f"--own-backup={backup}")
    assert consent and restore(*file, f"--own-backup={backup}", consent) is None
    assert "requires --own-backup" in tool("etcdutl", "snapshot", "restore", *file, consent).stderr
