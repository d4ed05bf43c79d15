"""Tests clusters of our members, and of ours and Go's: bootstrap, failover, membership changes, and replacement under load."""

import json
import os
import signal
import time

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, ClusterMember, ClusterWriters, retry
from harness import b64
from test_disk import check

MIXES = [("ours", "ours", "ours"), ("ours", "go", "go"), ("go", "ours", "ours")]


def mix_name(kinds):
    return "-".join(kinds)


@pytest.mark.parametrize("kinds", MIXES, ids=mix_name)
def test_every_member_serves_keys_and_leases(tmp_path, kinds):
    with Cluster(tmp_path, kinds) as cluster:
        listed = json.loads(cluster.ctl("member", "list", "-w", "json").stdout)["members"]
        assert len(listed) == 3 and all(member.get("clientURLs") for member in listed)
        for member in cluster.members:
            member.put(f"from-{member.name}", "1")
        for member in cluster.members:
            # Reads are linearizable on every member.
            keys = {kv["key"] for kv in member.all_keys()}
            assert keys == {b64(f"from-{other.name}") for other in cluster.members}
        for member in cluster.members:
            granted = retry(lambda: harness.etcdctl(member, "lease", "grant", "60")).stdout.split()[1]
            for other in cluster.members:
                # The leader may know the lease a little later than the member that has granted it.
                retry(lambda: _told(other, "keepalived with TTL(60)", "keep-alive", "--once", granted))
                retry(lambda: _told(other, "remaining(", "timetolive", granted))
            harness.etcdctl(member, "lease", "revoke", granted)
            for other in cluster.members:
                retry(lambda: _told(other, "already expired", "timetolive", granted))
        cluster.wait_equal()


def _told(member, text, *arguments):
    assert text in harness.etcdctl(member, "lease", *arguments).stdout


def test_ids_match_go(tmp_path):
    """The same flags give the same member and cluster ids."""
    ids = []
    ports = None
    for kinds in [("go",) * 3, ("ours",) * 3]:
        (tmp_path / kinds[0]).mkdir()
        cluster = Cluster(tmp_path / kinds[0], kinds, extra=QUICK_ELECTIONS)
        if ports:
            for member, pair in zip(cluster.members, ports):
                member.client, member.peer = pair
            initial = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
            for member in cluster.members:
                member.initial = initial
        ports = [(member.client, member.peer) for member in cluster.members]
        with cluster:
            ids.append([(cluster.status(m)["header"]["cluster_id"], cluster.id(m)) for m in cluster.members])
    assert ids[0] == ids[1]


@pytest.mark.parametrize("kinds", MIXES, ids=mix_name)
def test_acknowledged_writes_survive_killed_leaders(tmp_path, kinds):
    with Cluster(tmp_path, kinds, extra=QUICK_ELECTIONS) as cluster, ClusterWriters(cluster) as writers:
        for _ in range(3):
            time.sleep(1)
            leader = cluster.leader()
            leader.fail()
            survivors = [member for member in cluster.members if member is not leader]
            for member in survivors:
                retry(lambda: member.put("probe", "1"))
            leader.start()
        harness.wait_for(lambda: len(writers.acknowledged) > 20, 60)
        acknowledged = writers.finish()
        cluster.wait_equal()
        for member in cluster.members:
            check(member, acknowledged)


@pytest.mark.parametrize("kinds", MIXES, ids=mix_name)
def test_leadership_moves(tmp_path, kinds):
    with Cluster(tmp_path, kinds) as cluster:
        for target in cluster.members * 2:
            cluster.lead(target)
            target.put("led-by", target.name)
        follower = next(member for member in cluster.members if member is not cluster.leader())
        refused = harness.etcdctl(follower, "move-leader", "1234", check=False)
        assert refused.returncode != 0
        cluster.wait_equal()


@pytest.mark.depends_on_time("a leader that gets no processor for a second loses its office")
def test_an_undisturbed_cluster_keeps_its_leader(tmp_path):
    """Writes, snapshots, compactions and defragmentations go on for longer than the longest election timeout."""
    with Cluster(tmp_path, extra=["--snapshot-count", "100"]) as cluster:
        before = [term(cluster, member) for member in cluster.members]
        with ClusterWriters(cluster) as writers:
            for member in cluster.members:
                time.sleep(1)
                assert member.post("/v3/kv/compaction", {"revision": member.put("k", "v"), "physical": True})[0] == 200
                assert member.post("/v3/maintenance/defragment", {})[0] == 200
        # Heartbeats alone keep the leader, too.
        time.sleep(2.5)
        assert [term(cluster, member) for member in cluster.members] == before
        assert writers.acknowledged and not writers.failures


def term(cluster, member):
    return int(cluster.status(member, timeout=30)["raftTerm"])


def test_a_go_cluster_is_replaced_by_ours_and_back(tmp_path):
    """Members are replaced one by one under write load. New ones catch up by log and by snapshot."""
    with Cluster(tmp_path, ("go", "go", "go"), extra=["--snapshot-count", "100"]) as cluster, ClusterWriters(cluster) as writers:
        time.sleep(2)
        for kind in ("ours", "go"):
            for member in list(cluster.members):
                cluster.replace(member, kind)
                time.sleep(0.5)
            assert {member.kind for member in cluster.members} == {kind}
            cluster.leader()
        time.sleep(1)
        harness.wait_for(lambda: len(writers.acknowledged) > 50, 60)
        acknowledged = writers.finish()
        cluster.wait_equal()
        for member in cluster.members:
            check(member, acknowledged)


def _known(member):
    """The names and client URLs of all members, as one member knows them without asking others."""
    status, body = member.request("/v3/cluster/member/list", b'{"linearizable":false}', timeout=30)
    assert status == 200, body
    return {listed["name"]: listed["clientURLs"] for listed in body["members"]}


def test_member_names_come_from_gos_v2_store(tmp_path):
    """Go 3.5.1 does not store names in the database. Ours reads them from the JSON in snapshots and `.snap` files, and from the
    log."""
    with Cluster(tmp_path, ("go", "go", "go"), extra=["--snapshot-count", "50"]) as cluster:
        for number in range(200):
            cluster.members[0].put(f"k{number % 40}", f"v{number}")
        joined = cluster.add("ours")
        expected = {member.name: [f"http://{member.endpoint}"] for member in cluster.members}
        retry(lambda: _equal(_known(joined), expected))
        # After more entries and a restart the member still knows all names and URLs.
        for number in range(70):
            cluster.members[0].put("more", str(number))
        joined.stop()
        joined.start(wait=False)
        joined.wait_ready(60)
        assert _known(joined) == expected
        # Ours takes over a data directory of Go's.
        assert _known(take_over(cluster, 0)) == expected


def take_over(cluster, position):
    """Replaces a member of Go's by one of ours on the same data directory."""
    taken = cluster.members[position]
    taken.stop()
    heir = ClusterMember(taken.directory, "ours", taken.name, cluster.extra, cluster.ceiling, ports=(taken.client, taken.peer))
    heir.initial, heir.state = taken.initial, taken.state
    cluster.members[position] = heir
    heir.start(wait=False)
    heir.wait_ready(60)
    return heir


def test_promoted_learners_stay_voters(tmp_path):
    """The database of Go 3.5.1 still lists promoted learners as learners. Ours counts them as voters when it takes the database
    over."""
    with Cluster(tmp_path, ("go",)) as cluster:
        for _ in range(2):
            learner = cluster.add("go", learner=True)
            retry(lambda: cluster.status(learner))
            cluster.promote(learner)
            retry(lambda: learner.put("k", "v"))
        heir = take_over(cluster, 0)
        status, body = heir.request("/v3/cluster/member/list", b"{}")
        assert status == 200 and [one.get("isLearner", False) for one in body["members"]] == [False] * 3
        retry(lambda: heir.put("together", "v"))
        cluster.wait_equal()
        for member in cluster.members[1:]:
            member.kill()
        with pytest.raises((AssertionError, OSError)):
            heir.put("alone", "v", timeout=3)


def _equal(left, right):
    assert left == right


@pytest.mark.parametrize("kinds,kind", [(("go",) * 3, "ours"), (("ours",) * 3, "go"), (("ours",) * 3, "ours")])
def test_learner_joins_catches_up_and_is_promoted(tmp_path, kinds, kind):
    with Cluster(tmp_path, kinds, extra=["--snapshot-count", "50"], ceiling="go" in (*kinds, kind)) as cluster:
        for number in range(400):
            cluster.members[0].put(f"k{number % 40}", f"v{number}")
        learner = cluster.add(kind, learner=True)
        retry(lambda: cluster.status(learner))
        refused = harness.etcdctl(learner, "put", "a", "b", check=False)
        assert "rpc not supported for learner" in refused.stderr
        # A follower forwards the promotion to the leader.
        follower = next(member for member in cluster.members if member not in (cluster.leader(), learner))
        cluster.promote(learner, follower)
        retry(lambda: learner.put("from-learner", "1"))
        retry(lambda: _refused(cluster, "can only promote a learner member", "promote", format(cluster.id(learner), "x")))
        cluster.wait_equal()


def test_a_removed_member_stops_and_may_not_return(tmp_path):
    with Cluster(tmp_path) as cluster:
        gone = next(member for member in cluster.members if member is not cluster.leader())
        number = cluster.id(gone)
        cluster.expel(gone)
        assert gone.process.wait(60) == 0
        assert "the member has been permanently removed from the cluster" in gone.log()
        cluster.members.remove(gone)
        gone.start(wait=False)
        assert gone.process.wait(60) == 0
        retry(lambda: _refused(cluster, "member not found", "remove", format(number, "x")))


def test_invalid_membership_changes_are_refused(tmp_path):
    with Cluster(tmp_path) as cluster:
        retry(lambda: _refused(cluster, "Peer URLs already exists", "add", "x", f"--peer-urls={cluster.members[0].peer_url}"))
        malformed = cluster.ctl("member", "add", "x", "--peer-urls=nonsense", check=False)
        assert malformed.returncode != 0
        exists = "Peer URLs already exists"
        retry(lambda: cluster.attempt(exists, "member", "add", "l1", "--learner", "--peer-urls=http://127.0.0.1:1"))
        reason = "too many learner members in cluster"
        retry(lambda: _refused(cluster, reason, "add", "l2", "--learner", "--peer-urls=http://127.0.0.1:2"))
        learner = next(
            member for member in json.loads(cluster.ctl("member", "list", "-w", "json").stdout)["members"]
            if member.get("isLearner"))
        number = format(learner["ID"], "x")
        retry(lambda: _refused(cluster, "can only promote a learner member which is in sync with leader", "promote", number))
        # Three of four voters run: a fifth that does not would still leave a quorum, a sixth would not.
        retry(lambda: cluster.attempt("member not found", "member", "remove", number))
        retry(lambda: cluster.attempt(exists, "member", "add", "v4", "--peer-urls=http://127.0.0.1:4"))
        fifth = cluster.ctl("member", "add", "v5", "--peer-urls=http://127.0.0.1:5", check=False)
        if fifth.returncode == 0:
            reason = "re-configuration failed due to not enough started members"
            retry(lambda: _refused(cluster, reason, "add", "v6", "--peer-urls=http://127.0.0.1:6"))


def _refused(cluster, reason, *arguments):
    """Checks the reason of a refusal. Callers retry, because new connections or an election can be another reason at first."""
    assert reason in cluster.ctl("member", *arguments, check=False).stderr


def test_a_member_moves_to_another_peer_url(tmp_path):
    with Cluster(tmp_path) as cluster:
        member = cluster.members[0]
        new = harness.free_port()
        number = format(cluster.id(member), "x")
        retry(lambda: cluster.ctl("member", "update", number, f"--peer-urls=http://127.0.0.1:{new}"))
        member.stop()
        member.peer = new
        member.start()
        member.put("moved", "1")
        cluster.wait_equal()


def test_a_member_without_its_data_does_not_start(tmp_path):
    with Cluster(tmp_path) as cluster:
        victim = cluster.members[2]
        victim.kill()
        import shutil

        shutil.rmtree(victim.directory)
        victim.start(wait=False)
        assert victim.process.wait(60) == 1
        assert "has already been bootstrapped" in victim.log()
        assert f'it has no WAL","wal-dir":"{victim.directory}/member/wal"' in victim.log()


def test_joining_with_a_wrong_list_of_members_is_refused(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        stranger = ClusterMember(tmp_path / "stranger", name="stranger")
        stranger.initial = f"{cluster.members[0].name}={cluster.members[0].peer_url},stranger={stranger.peer_url}"
        stranger.state = "existing"
        stranger.start(wait=False)
        assert stranger.process.wait(60) == 1
        assert "member count is unequal" in stranger.log()


def test_only_serializable_reads_succeed_without_a_quorum(tmp_path):
    """With one of three members, serializable reads are served, writes are not acknowledged, and health checks fail."""
    with Cluster(tmp_path) as cluster:
        cluster.members[0].put("before", "1")
        cluster.wait_equal()
        for member in cluster.members[1:]:
            member.kill()
        alone = cluster.members[0]
        retry(lambda: _leaderless(cluster, alone))
        status, body = alone.post("/v3/kv/range", {"key": b64("before"), "serializable": True})
        assert status == 200 and body["kvs"]
        refused = harness.etcdctl(alone, "put", "after", "1", "--command-timeout=2s", check=False)
        assert refused.returncode != 0
        status, body = alone.request("/health", None, timeout=30)
        assert status == 503 and body["health"] == "false"
        for member in cluster.members[1:]:
            member.start(wait=False)
        for member in cluster.members:
            member.wait_ready(60)
        cluster.wait_equal()


def _leaderless(cluster, member):
    assert cluster.status(member).get("leader", "0") == "0"


def test_a_frozen_leader_is_replaced_and_returns(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster, ClusterWriters(cluster) as writers:
        frozen = cluster.leader()
        frozen.freeze()
        others = [member for member in cluster.members if member is not frozen]
        try:
            for member in others:
                retry(lambda: member.put("while-frozen", "1"))
        finally:
            frozen.process.send_signal(signal.SIGCONT)
        retry(lambda: frozen.put("thawed", "1"))
        acknowledged = writers.finish()
        cluster.wait_equal()
        for member in cluster.members:
            check(member, acknowledged)
