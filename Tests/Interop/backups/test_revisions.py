"""A cluster that is made from old data begins above the revisions of earlier clusters."""

import json
import shutil
import time

import pytest

import harness
from cluster import Cluster, ClusterMember, retry
from support.members import call, start
from support.operating import restore_members, save, tool

STEP = 1_000_000_000


def clock():
    return int((time.time() - 1_767_225_600) * 100_000)


def revision(member):
    return int(call(member, "maintenance/status")["header"]["revision"])


def ctl(member, *words):
    return tool("etcdctl", f"--endpoints={member.endpoint}", *words)


def saved(cluster, folder):
    retry(lambda: cluster.members[0].put("kept", "v"))
    return save(cluster.members[0], folder / "saved.db")


def run(*members):
    start(*members)
    for member in members:
        member.wait_ready()


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("is_go", [False, True], ids=["ours", "go"])
def test_each_restore_of_one_file_begins_at_the_clock(tmp_path, size, is_go):
    with Cluster(tmp_path, ["ours"] * size, ceiling=True) as cluster:
        file, first = saved(cluster, tmp_path), cluster.members[0]
        for _ in range(2):
            seen, earliest = retry(lambda: first.put("lost", "v")), clock()
            restore_members(cluster, file, program=harness.go_program("etcdutl") if is_go else None)
            run(*cluster.members)
            assert seen < earliest <= revision(first) <= clock()
            cluster.wait_equal()
            assert ctl(first, "get", "", "--prefix", "--keys-only").stdout.split() == ["kept"]
            assert "required revision has been compacted" in ctl(first, "watch", "lost", f"--rev={seen + 1}").stderr
        assert all(member.log().count("raised the revision, because") == 2 for member in cluster.members), "no member needs a snapshot"
        raised = revision(first)
        for member in cluster.members:
            member.kill()
        run(*cluster.members)
        assert revision(first) == raised


@pytest.mark.parametrize(("bump", "expected"), [(0, 2), (10**13 * 9, 2 + 10**13 * 9 + STEP)])
def test_the_operator_can_keep_the_revision_or_go_beyond_the_clock(tmp_path, bump, expected):
    with Cluster(tmp_path, ["ours"]) as cluster:
        member, = cluster.members
        restore_members(cluster, saved(cluster, tmp_path), f"--bump-revision={bump}", *["--mark-compacted"] * bool(bump))
        run(member)
        assert revision(member) == expected and ("by a fixed number" in member.log()) == bool(bump)


def test_an_empty_store_is_raised_too(tmp_path):
    with Cluster(tmp_path, ["ours"]) as cluster:
        member, = cluster.members
        restore_members(cluster, save(member, tmp_path / "empty.db"))
        earliest = clock()
        run(member)
        assert revision(member) >= earliest


def test_members_that_disagree_on_keeping_the_revision_refuse_each_other(tmp_path):
    with Cluster(tmp_path, ["ours", "ours"]) as cluster:
        file, first = saved(cluster, tmp_path), cluster.members[0]
        restore_members(cluster, file, "--bump-revision=0")
        first.directory.rename(tmp_path / "keeping")
        first.directory.mkdir()
        restore_members(cluster, file)
        shutil.rmtree(first.directory)
        (tmp_path / "keeping").rename(first.directory)
        start(*cluster.members)
        harness.wait_for(lambda: "origin mismatch" in first.log())


def test_a_go_member_gets_a_snapshot_and_go_starts_on_each_directory(tmp_path):
    with Cluster(tmp_path, ["ours", "ours", "go"]) as cluster:
        *ours, go = cluster.members
        earliest = clock()
        restore_members(cluster, saved(cluster, tmp_path))
        run(*ours)
        run(go)
        raised = retry(lambda: go.put("later", "v"))
        assert raised > earliest
        cluster.wait_equal()
        for program, flags in ((go.program, go.extra), (harness.OURS, ours[0].extra)):
            for member in ours:
                member.stop()
                member.program, member.extra = program, flags
                run(member)
                assert retry(lambda member=member: member.put("later", "v")) > raised
                cluster.wait_equal()


def test_a_leader_that_needs_a_go_member_says_that_it_keeps_the_revision(tmp_path):
    with Cluster(tmp_path, ["ours", "go"]) as cluster:
        ours, go = cluster.members
        restore_members(cluster, saved(cluster, tmp_path))
        go.extra += ["--election-timeout=20000"]
        run(ours, go)
        assert retry(lambda: go.put("later", "v")) == 3 and "is not raised" in ours.log()


def test_a_forced_cluster_is_raised_once_and_its_backup_has_no_gap(tmp_path):
    with Cluster(tmp_path, ["ours", "ours"]) as cluster:
        forced, lost = cluster.members
        forced.stop()
        forced.extra += [f"--backup-to={tmp_path}/backup"]
        run(forced)
        harness.wait_for(lambda: "saved full backup" in forced.log())
        before, earliest = retry(lambda: forced.put("k", "before")), clock()
        for member in (forced, lost):
            member.stop()
        forced.extra += ["--force-new-cluster"]
        run(forced)
        after = forced.put("k", "after")
        assert earliest < after <= clock()
        harness.wait_for(lambda: forced.log().count("saved full backup") > 1)
        forced.stop()
        shown = tool("etcdctl", "history", "k", f"--from={tmp_path}/backup")
        assert shown.returncode == 0 and f"{before} " in shown.stdout and f"{after} " in shown.stdout, shown.stderr
        for wanted, value in ((before, "before"), (after, "after")):
            assert tool("etcdctl", "get", "k", f"--from={tmp_path}/backup", f"--rev={wanted}").stdout.split() == ["k", value]
        forced.extra.pop()
        run(forced)
        forced.stop()
        forced.extra += ["--force-new-cluster"]
        run(forced)
        assert revision(forced) == after


def test_a_restore_to_an_earlier_revision_leaves_the_highest_one_in_the_directory(tmp_path):
    with harness.Member(tmp_path / "data", extra=[f"--backup-to={tmp_path}/backup"]) as member:
        harness.wait_for(lambda: "saved full backup" in member.log())
        revisions = [member.put("k", str(number)) for number in range(5)]
        member.stop()
    done = tool("etcdutl", "snapshot", "restore", f"--from={tmp_path}/backup", f"--revision={revisions[1]}", f"--data-dir={tmp_path}/new")
    assert done.returncode == 0 and f"restored: revision {revisions[1]}\n" in done.stdout, done.stderr
    status = json.loads(tool("etcdutl", "snapshot", "status", tmp_path / "new/member/snap/db", "-w", "json").stdout)
    assert status["revision"] == revisions[-1]


def test_a_database_file_is_restored_with_the_writes_in_its_log(tmp_path):
    with ClusterMember(tmp_path / "data", extra=["--backend-batch-interval=1h"]) as member:
        member.put("early", "v")
        member.stop()
        member.start()
        member.put("late", "v")
        words = ["snapshot", "restore", member.directory / "member/snap/db", "--skip-hash-check"]
        assert "Stop it first" in tool("etcdutl", *words, f"--data-dir={tmp_path}/running").stderr

    def keys(name, *flags):
        done = tool("etcdutl", *words, f"--data-dir={tmp_path / name}", *flags)
        return done if done.returncode else tool("etcdctl", "get", "a", "z", "--keys-only", f"--from={tmp_path / name}").stdout.split()

    assert keys("whole") == ["early", "late"] and keys("alone", "--ignore-wal") == ["early"]
    refused = keys("two", "--initial-cluster=default=http://localhost:2380,other=http://localhost:2381")
    command, = [line.split() for line in refused.stderr.splitlines() if line.startswith("  etcdutl recover")]
    assert not (tmp_path / "two").exists() and tool(*(word.replace("'", "") for word in command)).returncode == 0
    segment, = (member.directory / "member/wal").glob("*.wal")
    shutil.copy(member.directory / "member/snap/db", segment)
    assert "--ignore-wal" in keys("damaged").stderr
