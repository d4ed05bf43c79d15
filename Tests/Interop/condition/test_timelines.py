"""What a restore would give: what the commands say of it, and what members report beforehand."""

import base64
import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import harness
from cluster import QUICK_ELECTIONS
from harness import Member, free_port, wait_for
from support.backups import age, histories, restored_keys, snapshots_saved
from support.buckets import URL, error
from support.members import findings, finish, paste, reason, value
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

ROOT = Path(__file__).parents[3]
AUTO = "--initial-cluster-state=auto"


def writer(folder, *flags, name="member", backup=None):
    return Member(folder / name, extra=[*QUICK_ELECTIONS, f"--backup-to={backup or folder / 'backup'}", *flags])


def back_up(member, **pairs):
    for key, text in pairs.items():
        member.put(key, text)
    written = time.time()
    wait_for(lambda: time.time() - age(member) > written + 0.5)


def settings(member, backup):
    path, peer = member.directory.with_suffix(".yaml"), f"http://127.0.0.1:{member.peer}"
    path.write_text(f"name: default\ndata-dir: {member.directory}\ninitial-advertise-peer-urls: {peer}\n"
                    f"initial-cluster: default={peer}\nbackup-to: {backup}\n")
    return f"--config-file={path}"


def etcdutl(*words):
    done = tool("etcdutl", *words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def check(member):
    return json.loads(tool("etcdctl", f"--endpoints={member.endpoint}", "check", "cluster", "-w", "json").stdout)


def outcome(member):
    return check(member)["totalLoss"][0]["outcome"]


def test_a_recovery_names_the_later_entries_of_its_backup_until_they_are_abandoned(tmp_path):
    backup = tmp_path / "backup"
    with writer(tmp_path) as member:
        back_up(member, k="early")
        wait_for(lambda: outcome(member) == "this-cluster")
        member.stop()
        shutil.copytree(member.directory, tmp_path / "old")
        member.start()
        back_up(member, k="late")
        member.stop()
        [old] = histories(backup)
        shutil.rmtree(member.directory)
        shutil.move(tmp_path / "old", member.directory)
        output = etcdutl("recover", settings(member, backup))
        assert re.search(r"has \d+ later entries", output)
        assert "lost: nothing" not in output
        command = re.search(r"and run: etcdutl snapshot restore (.*)", output)[1].split()
        assert restored_keys(tmp_path, *command) == {b"k": b"late"}

        member.start()
        wait_for(lambda: findings(member) == ["restore-differs"])
        [finding] = check(member)["findings"]
        assert "later entries that this cluster lacks" in finding["cause"] and outcome(member) == "question"
        assert tool("etcdutl", "backup", "verify", backup).returncode != 0
        files = set(backup.glob("*.entries"))
        finish(paste(" && ".join(finding["commands"]), member))
        wait_for(lambda: not findings(member))
        assert "brings this cluster back" in finish(paste("etcdctl check cluster", member)) and files <= set(backup.iterdir())
        member.stop()
    assert re.search(rf"  {old}  abandoned\n\* └─ \w+  forked after entry \d+, entries left out: [1-9]", etcdutl("backup", "list", backup))
    assert restored_keys(tmp_path, f"--from={backup}") == {b"k": b"early"}
    assert restored_keys(tmp_path, f"--from={backup}", f"--history={old}") == {b"k": b"late"}


def test_a_restore_from_a_file_warns_of_its_backup_also_if_that_is_unreadable(tmp_path, proxy):
    file = tmp_path / "saved.db"
    with writer(tmp_path, backup=URL) as member:
        assert tool("etcdctl", f"--endpoints={member.endpoint}", "snapshot", "save", file).returncode == 0
        back_up(member, k="late")
        member.stop()
    output = etcdutl("snapshot", "restore", file, settings(member, URL), f"--data-dir={tmp_path / 'one'}")
    assert "backup abandon" in output
    proxy.interfere = lambda _: error(403, "AccessDenied")
    assert "backup cannot be read" in etcdutl("snapshot", "restore", file, settings(member, URL), f"--data-dir={tmp_path / 'two'}")


def test_a_replaced_key_takes_effect_and_an_invalid_one_does_not(tmp_path):
    backup, key, old = tmp_path / "backup", tmp_path / "key", tmp_path / "old-key"
    key.write_bytes(base64.b64encode(b"1" * 32))
    with writer(tmp_path, f"--backup-key-file={key}", AUTO, "--auto-restore") as member:
        back_up(member, k="first")
        key.rename(old)
        key.write_text("no key")
        wait_for(lambda: findings(member) == ["backup-key-differs"])
        [command] = check(member)["findings"][0]["commands"]
        assert "is not a key file" in finish(paste(command, member), 7)
        back_up(member, k="second")
        key.write_bytes(base64.b64encode(b"2" * 32))
        wait_for(lambda: snapshots_saved(member) == 2)
        back_up(member, k="third")
        wait_for(lambda: outcome(member) == "this-cluster" and not findings(member))
        member.kill()
    assert "--auto-restore" not in etcdutl("backup", "verify", backup, f"--backup-key-file={key}")
    assert restored_keys(tmp_path, f"--from={backup}", f"--backup-key-file={key}") == {b"k": b"third"}
    stale = [f"--from={backup}", f"--backup-key-file={old}"]
    assert "may have a newer state" in tool("etcdutl", "snapshot", "restore", *stale, "--dry-run").stderr
    assert restored_keys(tmp_path, *stale, "--revision=3") == {b"k": b"second"}


def test_a_file_of_unknown_age_is_a_finding_until_it_is_moved_away(tmp_path):
    stray = tmp_path / f"backup/snapshot-{1:016x}-{1:016x}.db"
    with writer(tmp_path, AUTO, "--auto-restore") as member:
        back_up(member, k="v")
        shutil.copy(next(stray.parent.glob("*.db")), stray)
        wait_for(lambda: findings(member) == ["restore-differs"])
        [finding] = check(member)["findings"]
        assert stray.name in finding["cause"] and stray.name in finish(paste(" && ".join(finding["commands"]), member))
        assert "--auto-restore would wait" in etcdutl("backup", "verify", stray.parent)
        stray.rename(tmp_path / "elsewhere")
        wait_for(lambda: not findings(member))


def test_writers_with_different_keys_both_report_it(tmp_path):
    for name in "ab":
        (tmp_path / f"{name}.key").write_text(name * 32)
    one, other = (writer(tmp_path, f"--backup-key-file={tmp_path / name}.key", name=name) for name in "ab")
    with one, other:
        wait_for(lambda: all([member.put("k", "v") and "backup-key-differs" in findings(member) for member in (one, other)]), 90)


def test_the_drill_of_the_manual_writes_nothing_to_the_backup(tmp_path):
    backup = tmp_path / "backup"
    with writer(tmp_path) as member:
        back_up(member, precious="v")
        member.stop()
    script = re.search(r"(?s)### Practise a restore.*?```\n(.*?)```", (ROOT / "Documentation/Operations/Backups.md").read_text())[1]
    places = {"/backup": backup, "32379": free_port(), "32380": free_port()}
    script = re.sub("|".join(places), lambda found: str(places[found[0]]), script)
    files = {path: path.read_bytes() for path in backup.iterdir()}
    programs = f"{Path(harness.OURS).parent}:{os.environ['PATH']}"
    variables = {"PATH": programs, "ETCD_BACKUP_TO": str(backup), "ETCDCTL_ENDPOINTS": member.endpoint}
    command = ["timeout", "90", "sh", "-c", script]
    done = subprocess.run(command, env=variables, cwd=tmp_path, text=True, capture_output=True, check=False)
    assert done.returncode == 0 and "precious" in done.stdout.split(), done.stderr
    again = subprocess.run(command, env=variables, cwd=tmp_path, text=True, capture_output=True, check=False)
    assert again.returncode != 0 and "precious" not in again.stdout
    assert {path: path.read_bytes() for path in backup.iterdir()} == files


def test_a_revision_names_the_time_that_has_the_later_changes_of_authentication(tmp_path):
    with writer(tmp_path) as member:
        back_up(member)
        for words in ("role add earlier", "put k v", "role add later", "role list"):
            finish(paste(f"etcdctl {words}", member))
        back_up(member)
        back_up(member, k="mistake")
        member.stop()
    restore = ["snapshot", "restore", f"--from={tmp_path / 'backup'}"]
    assert "authentication" not in etcdutl(*restore, "--revision=3", "--dry-run")
    at = re.search(r"are left out, number: 1\. (--at=\S+)", etcdutl(*restore, "--revision=2", "--dry-run"))[1]
    etcdutl(*restore, at, f"--data-dir={tmp_path / 'new'}")
    with Member(tmp_path / "new") as new:
        assert value(new) == "v" and finish(paste("etcdctl role list", new)).split() == ["earlier", "later"]


def test_a_backup_with_only_a_role_forbids_founding_also_if_it_appears_late(tmp_path):
    with writer(tmp_path, backup=tmp_path / "unmounted") as member:
        finish(paste("etcdctl role add only", member))
        back_up(member)
        member.stop()
    empty = Member(tmp_path / "empty", extra=[AUTO, f"--backup-to={tmp_path / 'backup'}", "--election-timeout=10000"])
    try:
        empty.start(wait=False)
        wait_for(lambda: "before bootstrapping" in reason(empty))
        shutil.move(tmp_path / "unmounted", tmp_path / "backup")
        wait_for(lambda: "has a backup of an earlier cluster" in reason(empty))
    finally:
        empty.kill()


def test_a_spool_is_restored_beside_a_bucket_that_takes_nothing_and_the_gate_has_a_way_out(tmp_path, proxy):
    with writer(tmp_path, AUTO, "--auto-restore", backup=URL) as member:
        back_up(member, k="uploaded")
        proxy.interfere = lambda request: error(403, "AccessDenied") if request.method == "PUT" else proxy.forward_aged(request)
        member.put("k", "spooled")
        member.stop()
        shutil.rmtree(member.directory / "member")
        assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"uploaded"}
        for flags in ([settings(member, URL)], [f"--from={URL}", f"--backup-spool-dir={member.directory}"]):
            assert restored_keys(tmp_path, *flags) == {b"k": b"spooled"}
        several = f"--initial-cluster=default=http://127.0.0.1:{member.peer},other=http://127.0.0.1:1"
        assert "spool has 1 later entries" in etcdutl("snapshot", "restore", settings(member, URL), several, "--dry-run")
        member.start(wait=False)
        wait_for(lambda: "has its first full snapshot" in reason(member))
        member.kill()
        member.extra = [*QUICK_ELECTIONS, AUTO]
        member.start()
        assert value(member) == "spooled"


def test_a_spool_that_a_restore_has_left_out_is_a_finding_and_can_still_be_restored(tmp_path, proxy):
    with writer(tmp_path, f"--backup-spool-dir={tmp_path / 'spool'}", backup=URL) as member:
        back_up(member, k="uploaded")
        proxy.interfere = lambda _: error(403, "AccessDenied")
        member.put("k", "spooled")
        member.stop()
        proxy.interfere = None
        [old] = histories(URL)
        shutil.rmtree(member.directory)
        etcdutl("snapshot", "restore", settings(member, URL))
        member.start()
        wait_for(lambda: findings(member) == ["restore-differs"])
        [finding] = check(member)["findings"]
        assert "spool has 1 entries" in finding["cause"] and finding["commands"][-1].endswith(old)
    [folder] = tmp_path.glob("spool/*/cluster-*")
    assert restored_keys(tmp_path, f"--from={URL}", f"--history={old}", f"--backup-spool-dir={folder}") == {b"k": b"spooled"}


def test_an_outage_is_no_silence(tmp_path, proxy):
    with writer(tmp_path, AUTO, "--auto-restore", backup=URL) as member:
        back_up(member, k="v")
        member.stop()
        shutil.rmtree(member.directory)
        proxy.interfere = lambda _: error(403, "AccessDenied")
        member.start(wait=False)
        wait_for(lambda: "cannot read its bucket" in reason(member))
        proxy.interfere = proxy.forward_aged
        wait_for(lambda: "no new file for two minutes" in reason(member))


def test_recorded_forks_and_abandonments_keep_their_meaning(tmp_path):
    """The recording has a cluster, its abandoned clone, a restore to an earlier revision, and the data directory of a further restore."""
    shutil.unpack_archive(ROOT / "Tests/Released/backups-version-4.tar.gz", tmp_path)
    backup = tmp_path / "backup"

    def listed():
        return json.loads(etcdutl("backup", "list", backup, "-w", "json"))["histories"]

    by_value = {restored_keys(tmp_path, f"--from={backup}", f"--history={one['id']}")[b"k"]: one for one in listed()}
    first, clone, restored = (by_value[name] for name in (b"mistake", b"clone", b"restored"))
    assert clone["abandoned"] and restored["chosen"] and restored["continues"] == [first["id"]]
    assert restored["parent"]["entriesLeftOut"] == 1 and "WARN" not in etcdutl("backup", "verify", backup)
    with writer(tmp_path) as member:
        wait_for(lambda: outcome(member) == "this-cluster")
    [newest] = [one for one in listed() if one["chosen"]]
    assert newest["parent"]["id"] == restored["id"] and newest["parent"]["entriesLeftOut"] == 0
