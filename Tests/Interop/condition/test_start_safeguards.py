"""With `new` and `existing`, no start loses an acknowledged write, or serves an empty store beside its data."""

import json
import os
import re
import shutil
import subprocess
import urllib.request

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, ClusterMember
from harness import wait_for
from support.members import RIGHT, findings, reason, start, value, voters, wait_served
from support.operating import refusal, save, tool


def segment(member):
    return max((member.directory / "member/wal").glob("*.wal"))


def make_gap(member):
    with segment(member).open("r+b") as file:
        os.pwrite(file.fileno(), bytes(4096), (file.read(1 << 20).index(b"x" * 9000) // 4096 + 1) * 4096)


def empty(member):
    shutil.rmtree(member.directory)
    member.state = "existing"


def empty_with_new(member):
    shutil.rmtree(member.directory)


def split_write(cluster):
    """Kills all members. Only the first two have the key's last value, and the first one has led."""
    leader, second, behind = cluster.members
    cluster.lead(leader)
    leader.put("k", "old")
    wait_for(lambda: value(behind) == "old")
    behind.kill()
    leader.put("filler", "x" * 9000)
    leader.put("k", RIGHT)
    leader.kill()
    second.kill()
    return leader, second, behind


def lagging_databases(kind):
    return QUICK_ELECTIONS + (["--backend-batch-interval=1h"] if kind == "ours" else [])


def started(member):
    """How many members it has seen run; 0 if it does not answer."""
    try:
        with urllib.request.urlopen(f"{member.peer_url}/members", timeout=3) as response:
            # Go answers with null until it has applied its log.
            return sum(bool(one.get("clientURLs")) for one in json.load(response) or [])
    except OSError:
        return 0


def start_in_turn(behind, harmed):
    """With `existing`, a member without data needs an answer from another one. With `new`, that would end it."""
    first, second = (behind, harmed) if harmed.state == "existing" else (harmed, behind)
    start(first)
    wait_for(lambda: started(behind) == 3 if first is behind else harmed.directory.joinpath("member/wal").exists())
    start(second)


@pytest.mark.parametrize("others", ["ours", "go"])
@pytest.mark.parametrize("harm", [make_gap, empty, empty_with_new])
@pytest.mark.parametrize("is_lost", [False, True], ids=["leader returns", "leader is lost"])
def test_a_member_that_has_lost_a_write_elects_nobody_without_it(tmp_path, others, harm, is_lost):
    with Cluster(tmp_path, (others, "ours", others), extra=lagging_databases) as cluster:
        gone = cluster.id(cluster.members[0])
        leader, harmed, behind = split_write(cluster)
        harm(harmed)
        if harm is make_gap and others == "ours":
            plan = tool("etcdutl", "recover", f"--survivors={harmed.directory},{behind.directory}", "--dry-run")
            assert "records follow a hole" in plan.stdout and "lost: writes after" in plan.stdout, plan.stdout + plan.stderr
        start_in_turn(behind, harmed)
        flag = f"--recover-without={gone:x}"
        wait_for(lambda: flag in harmed.log())
        assert not value(behind)
        # The doubt outlasts a restart.
        harmed.kill()
        if is_lost:
            harmed.extra.append(flag)
            assert value(harmed.start()) == "old"
            # A flag that is left does no harm.
            harmed.stop()
            assert value(harmed.start()) == "old"
            return
        start(harmed)
        wait_for(lambda: harmed.log().count(flag) > 1)
        start(leader)
        wait_served(*cluster.members)
        # Once the floor is known and reached, a start needs no other voter.
        wait_for(lambda: json.loads((harmed.directory / "member/vote-floor").read_text())["logTerm"] < 100)
        harmed.stop()
        leader.stop()
        wait_served(harmed.start())


@pytest.mark.parametrize("others", ["ours", "go"])
def test_an_emptied_member_names_the_command_that_lets_it_return(tmp_path, others):
    with Cluster(tmp_path, (others, "ours", others), extra=QUICK_ELECTIONS) as cluster:
        leader, emptied, _ = cluster.members
        cluster.lead(leader)
        emptied.put("k", RIGHT)
        emptied.kill()
        empty(emptied)
        command = re.search("`(.* move-leader .*)`", refusal(emptied))[1]
        subprocess.run(command, shell=True, check=True, timeout=60, env={"PATH": os.path.dirname(harness.OURS)})
        wait_served(emptied.start())


@pytest.mark.parametrize("others", ["ours", "go"])
def test_a_member_that_starts_late_votes_beside_a_voter_that_is_down(tmp_path, others):
    cluster = Cluster(tmp_path, (others, others, "ours"), extra=QUICK_ELECTIONS)
    *early, late = cluster.members
    try:
        start(*early)
        early[0].wait_ready()
        early[0].put("k", RIGHT)
        for member in early:
            member.kill()
        start(late)
        wait_for(lambda: (late.directory / "member/wal").exists())
        start(early[0])
        wait_served(early[0], late)
    finally:
        for member in cluster.members:
            member.kill()


@pytest.mark.parametrize("lost", ["database", "its bytes", "database and key index", "its bytes and key index"])
def test_a_founder_that_has_grown_does_not_serve_alone(tmp_path, lost):
    with Cluster(tmp_path, ("ours",), extra=QUICK_ELECTIONS) as cluster:
        (founder,) = cluster.members
        founder.put("filler", "x" * 9000)
        cluster.add("ours")
        founder.put("k", RIGHT)
        for member in cluster.members:
            member.stop()
        make_gap(founder)
        database = founder.directory / "member/snap/db"
        database.write_bytes(b"") if "its bytes" in lost else database.unlink()
        # Go's directories have none.
        if "key index" in lost:
            (founder.directory / "member/key-index").unlink()
        # The first start must leave the signs for the second.
        for _ in range(2):
            advice = refusal(founder)
            assert "added other voters" in advice and "--from=BACKUP" in advice
        founder.extra.append("--force-new-cluster")
        founder.start()
        assert not value(founder)


def test_force_spares_a_majority_acts_once_and_clones_a_copy(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        first, second, _ = cluster.members
        first.stop()
        second.put("k", RIGHT)
        early = ClusterMember(tmp_path / "early", name=first.name, extra=["--force-new-cluster"])
        shutil.copytree(first.directory, early.directory)
        with early:
            assert len(voters(early)) == 1
        first.extra.append("--force-new-cluster")
        assert "are a majority" in refusal(first)
        wait_served(first.start())
        assert len(voters(first)) == 3 and "--force-new-cluster is ignored" in first.log()

        # This copy has the mark of the flag, and its original runs.
        late = ClusterMember(tmp_path / "late", name=first.name, extra=["--force-new-cluster"])
        first.stop()
        shutil.copytree(first.directory, late.directory)
        first.start()
        with late:
            assert len(voters(late)) == 1 and value(late) == RIGHT
        assert len(voters(second)) == 3


@pytest.mark.parametrize("is_interrupted", [False, True], ids=["at once", "after a restart"])
def test_a_second_bootstrap_is_another_cluster(tmp_path, is_interrupted):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        survivor, *others = cluster.members
        survivor.put("k", RIGHT)
        wait_for(lambda: all((member.directory / "member/origin").exists() for member in cluster.members))
        assert not list(tmp_path.glob("*/member/vote-floor")), "a first bootstrap has no doubt"
        for member in cluster.members:
            member.kill()
        for member in others:
            shutil.rmtree(member.directory)
            if is_interrupted:
                start(member)
                wait_for((member.directory / "member/wal").exists)
                member.kill()
        start(*others)
        for member in others:
            member.wait_ready()
        for _ in range(20):
            others[0].put("k", "new")
        start(survivor)
        wait_for(lambda: "two-clusters" in findings(others[0]) and "cluster origin mismatch" in survivor.log())
        survivor.stop()
        recovered = harness.Member(tmp_path / "recovered")
        done = tool("etcdutl", "recover", f"--survivors={survivor.directory}", f"--data-dir={recovered.directory}")
        assert done.returncode == 0, done.stderr
        with recovered:
            assert value(recovered) == RIGHT


@pytest.mark.parametrize("state", ["new", "auto"])
@pytest.mark.parametrize("first, second", [("a volume", "a volume/default.etcd"), ("a volume/default.etcd", "a volume")])
def test_no_cluster_is_bootstrapped_above_or_below_other_data(tmp_path, first, second, state):
    (tmp_path / "a volume").mkdir()
    with harness.Member(tmp_path / first) as old:
        old.put("k", RIGHT)
    member = ClusterMember(tmp_path / second, extra=QUICK_ELECTIONS)
    member.state = state
    try:
        if state == "auto":
            start(member)
        advice = refusal(member) if state == "new" else wait_for(lambda: "etcd's data" in reason(member) and reason(member))
    finally:
        member.kill()
    assert f"--data-dir='{old.directory}'" in advice and not (member.directory / "member/wal").exists()
    subprocess.run(re.search("`(mv .*?)`", advice)[1], shell=True, check=True)
    with member:
        assert not value(member)


def test_a_member_joins_beside_other_data(tmp_path):
    (tmp_path / "m1").mkdir()
    with harness.Member(tmp_path / "m1/old") as old:
        old.put("k", "old")
    with Cluster(tmp_path, ["ours"]) as cluster:
        cluster.members[0].put("k", RIGHT)
        added = cluster.add("ours")
        assert value(added) == RIGHT and f'"other-data-dir":"{old.directory}"' in added.log()


@pytest.mark.parametrize("was_restored", [False, True], ids=["first cluster", "restored cluster"])
def test_an_old_wal_undoes_no_restore(tmp_path, was_restored):
    member = harness.Member(tmp_path / "m", extra=[f"--wal-dir={tmp_path}/old"])
    peer = f"http://127.0.0.1:{member.peer}"

    def restore(wal):
        shutil.rmtree(member.directory)
        done = tool(
            "etcdutl", "snapshot", "restore", tmp_path / "s.db", f"--data-dir={member.directory}", f"--wal-dir={tmp_path / wal}",
            f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}")
        assert done.returncode == 0, done.stderr

    with member:
        member.put("k", RIGHT)
        save(member, tmp_path / "s.db")
    if was_restored:
        shutil.rmtree(tmp_path / "old")
        restore("old")
    with member:
        member.put("k", "mistake")
    restore("new")
    # Go's etcdutl leaves no note.
    if not was_restored:
        (member.directory / "member/restored").unlink()
    assert "would undo it" in refusal(member)
    checked = tool("etcdutl", "check", "data-dir", member.directory, *member.extra)
    assert checked.returncode == 1 and "would undo it" in checked.stdout
    member.extra = [f"--wal-dir={tmp_path}/new"]
    with member:
        assert value(member) == RIGHT and not (member.directory / "member/restored").exists()
