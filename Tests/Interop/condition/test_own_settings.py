"""`etcdutl snapshot restore` and `recover` with a member's own settings, and the advice of members that wait for a restore."""

import json
import re
import urllib.error
import urllib.request

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, retry
from harness import wait_for
from support.members import RIGHT, finish, paste, value, voters, wait_served
from support.operating import running, save, tool
from test_auto import SHORT_LISTENING, listed, lose_disk, newcomer, start, waits, whole
from test_backup import metric


def settings(member, kind="environment"):
    """Writes the member's flags to a file, and returns the tools' flag for it."""
    text = " ".join(member.arguments()[1:])
    flags = {name: given or "true" for name, given in re.findall(r"--([\w-]+)(?:[= ](?!--)(\S+))?", text)}
    path = member.directory.with_suffix(".conf")
    if kind == "yaml":
        values = {name: given if given.isdigit() or given == "true" else json.dumps(given) for name, given in flags.items()}
        path.write_text("".join(f"{name}: {given}\n" for name, given in values.items()))
    else:
        path.write_text("# etcd\n" + "".join(f'ETCD_{name.upper().replace("-", "_")}="{given}"\n' for name, given in flags.items()))
    return f"--config-file={path}"


def succeed(*words):
    done = tool("etcdutl", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def back_up(cluster, folder):
    """Starts the members with encrypted backups, and lets them lose their disks. Only the last one's backup has the right value."""
    (folder / "key").write_bytes(bytes(range(32)))
    for member in cluster.members:
        member.extra += [f"--backup-to={member.directory}.backup", f"--backup-key-file={folder / 'key'}"]
    start(*cluster.members)
    whole(cluster)
    first, second, third = cluster.members
    first.put("k", "older")
    wait_for(lambda: all(metric(member, "etcd_backup_has_full_snapshot") == 1 for member in cluster.members))
    first.stop()
    retry(lambda: third.put("k", RIGHT, timeout=3))
    third.stop()
    second.kill()
    (folder / "m1.backup").rename(folder / "unused")
    for member in cluster.members:
        lose_disk(member)


def test_only_the_member_with_the_newest_backup_names_a_restore(tmp_path):
    with listed(tmp_path) as cluster:
        back_up(cluster, tmp_path)
        first, second, third = cluster.members
        start(second, third)
        assert "etcdutl" not in waits(third, "has a backup", "waiting for an answer"), "the silent member may have the cluster's data"
        start(first)
        for member in (first, second):
            assert "etcdutl" not in waits(member, f"{third.peer_url} has the newest backup")
        command = waits(third, "etcdutl").split("`")[1]
        finish(paste(command, third))
        whole(cluster)
        wait_served(*cluster.members)


def test_a_restore_on_every_machine_opens_only_one_cluster(tmp_path):
    with listed(tmp_path) as cluster:
        back_up(cluster, tmp_path)
        first, second, third = cluster.members
        assert "Do not run this command there" in succeed("snapshot", "restore", settings(third, "yaml"))
        succeed("snapshot", "restore", settings(first))
        start(first, third)
        for member in (first, third):
            assert "moved away" not in waits(member, "when it has 2 voters", "which cluster your clients need")
        lose_disk(first)
        start(first, second)
        whole(cluster)
        wait_served(*cluster.members)


def test_a_waiting_member_founds_nothing_while_its_directory_is_restored(tmp_path):
    with listed(tmp_path, 2, SHORT_LISTENING) as cluster:
        first, second = cluster.members
        start(first)
        waits(first, "waiting for an answer")
        (first.directory / "restore.tmp").mkdir()
        start(second)
        waits(first, "has not finished")
        (first.directory / "restore.tmp").rmdir()
        whole(cluster)


def test_a_request_to_join_another_origin_is_refused_before_it_is_read(tmp_path):
    with listed(tmp_path, 1, SHORT_LISTENING) as cluster:
        member = cluster.members[0].start()
        note = json.loads((member.directory / "member/origin").read_text())
        for origin, status in [(note["origin"], 400), ("abc", 412)]:
            headers = {"X-Etcd-Cluster-ID": note["cluster"], "X-Etcd-Cluster-Origin": origin}
            with pytest.raises(urllib.error.HTTPError, match=str(status)):
                urllib.request.urlopen(urllib.request.Request(member.peer_url + "/members/join", b"", headers), timeout=10)


def test_a_lost_majority_takes_one_command_and_the_starts(tmp_path):
    with listed(tmp_path) as cluster:
        first, second, third = cluster.members
        second.extra.append(f"--wal-dir={tmp_path / 'log'}")
        start(*cluster.members)
        whole(cluster)
        second.put("k", RIGHT)
        assert "Stop it first" in tool("etcdutl", "recover", settings(second)).stderr
        for member in cluster.members:
            member.kill()
        lose_disk(first)
        lose_disk(third)
        assert "lost: writes after" in succeed("recover", settings(second), "--dry-run")
        assert not (second.directory / "member.aside.1").exists()
        succeed("recover", settings(second))
        assert (second.directory / "member.aside.1/snap/db").exists() and list((tmp_path / "log/.aside.1").glob("*.wal"))
        assert (second.directory / "member.aside.1/keep").exists()
        start(second)
        waits(second, "the restored cluster", "lists only itself")
        # The others are gone for good, and new ones come later.
        second.kill()
        second.initial = f"{second.name}={second.peer_url}"
        assert value(second.start()) == RIGHT
        start(first, third)
        whole(cluster)
        wait_served(*cluster.members)


def test_a_site_of_replicas_takes_over_with_the_printed_settings(tmp_path):
    with listed(tmp_path, 1, [*QUICK_ELECTIONS, "--max-learners=3"]) as cluster:
        voter = cluster.members[0].start()
        voter.put("k", RIGHT)
        replicas = [newcomer(cluster, "--read-replica", state="auto") for _ in range(2)]
        start(*replicas)
        wait_served(*replicas)
        wait_for(lambda: "m1" in harness.etcdctl(replicas[1], "member", "list").stdout)
        for member in cluster.members:
            member.stop()
        printed = succeed("recover", settings(replicas[1], "yaml"))
        lose_disk(replicas[0])
        for member in replicas:
            member.extra.remove("--read-replica")
            member.initial = re.search(r"--initial-cluster=(\S+)", printed)[1]
        assert value(replicas[1].start()) == RIGHT
        assert len(voters(replicas[0].start())) == 2


def test_without_auto_every_listed_member_is_restored(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        first = cluster.members[0]
        first.put("k", RIGHT)
        snapshot = save(first, tmp_path / "s.db")
        first.stop()
        assert "Nothing was written" in tool("etcdutl", "recover", settings(first)).stderr
        assert "no --backup-to" in tool("etcdutl", "snapshot", "restore", settings(first)).stderr
        assert "Stop the member, and move" in tool("etcdutl", "snapshot", "restore", snapshot, settings(first)).stderr
        for member in cluster.members:
            lose_disk(member)
            assert "on every other listed machine" in succeed("snapshot", "restore", snapshot, settings(member))
        start(*cluster.members)
        wait_served(*cluster.members)


def test_authentication_that_would_bar_the_others_is_named_before_anything_is_written(tmp_path):
    with running(tmp_path) as cluster:
        member = cluster.members[0]
        for words in (["user", "add", "root:pw"], ["auth", "enable"]):
            harness.etcdctl(member, *words)
        member.stop()
        done = tool("etcdutl", "recover", settings(member))
        assert done.returncode == 1 and "--allow-unverified-join" in done.stderr
        assert sorted(path.name for path in member.directory.iterdir()) == ["member"]
        member.extra.append("--allow-unverified-join")
        succeed("recover", settings(member))


@pytest.mark.parametrize(("text", "cause"), [
    ("#ETCD_NAME=default\n", "has no ETCD_DATA_DIR"), ("ETCD_NAME=$HOSTNAME\n", "only a shell knows"), ("name: [", "cannot start with"),
    ("ETCD_NAME=a\nETCD_DATA_DIR='x\n", "line 2 lacks its closing quote")])
def test_settings_that_do_not_say_where_the_data_belong_are_refused(tmp_path, text, cause):
    (tmp_path / "etcd").write_text(text)
    done = tool("etcdutl", "snapshot", "restore", "s.db", f"--config-file={tmp_path / 'etcd'}")
    assert done.returncode == 1 and cause in done.stderr


def test_an_environment_file_may_come_from_any_editor(tmp_path):
    with listed(tmp_path, 1, SHORT_LISTENING) as cluster:
        member = cluster.members[0].start()
        member.put("k", RIGHT)
        snapshot = save(member, tmp_path / "s.db")
        lose_disk(member)
        (tmp_path / "etcd").write_bytes("\r\n".join([
            "; settings", "", f"export ETCD_NAME = '{member.name}'  # this machine", "PATH=$PATH:/opt", "ETCD_DATA_DRI=hidden",
            f'ETCD_DATA_DIR="{tmp_path}/\\', f'{member.directory.name}"',
            f"ETCD_INITIAL_ADVERTISE_PEER_URLS={member.peer_url} "]).encode("utf-16"))
        printed = succeed("snapshot", "restore", snapshot, f"--config-file={tmp_path / 'etcd'}")
        assert "ETCD_DATA_DRI" in printed and "hidden" not in printed
        assert value(member.start()) == RIGHT
