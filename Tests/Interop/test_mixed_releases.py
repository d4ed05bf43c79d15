"""Tests clusters of our members and of one or two releases of Go etcd. Members of every kind lead, transfer leadership and
compare hashes, and no member logs an unexpected warning."""

import json
import os
import time

import pytest

import harness
from cluster import Cluster, ClusterMember, ClusterWriters, retry
from harness import b64
from logbook import complaints
from test_cluster import mix_name
from test_cluster_care import corrupt
from test_data_directories import hash_at
from test_disk import check
from test_lease_checkpoints import ask

MIXES = [("ours", "go", "go"), ("go", "ours", "ours")]
if harness.OTHER_GO_PROGRAMS:
    MIXES.append(("ours", "go", "other"))
SNAPSHOTS = ["--snapshot-count", "60"]
# Log lines that are normal while members join, leave, and take turns as the leader.
LEADERSHIP_MOVES = (
    "lost TCP streaming connection", "prober detected unhealthy status", "peer became inactive", "closed existing TCP streaming connection",
    "closed TCP streaming connection with remote peer",
    "dropped internal Raft message since sending buffer is full", "failed to reach the peer URL", "failed to get version",
    "leader found higher-versioned member",
    # A member that has just joined may log these because of a race. Go's may also wait for an entry that came with the snapshot.
    "failed to find remote peer in cluster", "failed to publish local member to cluster through raft",
    # A Go member logs these before the first commit to its database.
    "Failed to detect schema version", "failed to update storage version",
)


def lowest(kinds):
    """The version on which a cluster of these members settles."""
    return "%d.%d.0" % min(harness.go_version(kind)[:2] for kind in kinds)


def hash_checks(kind):
    if harness.go_version(kind) >= (3, 6):
        return ["--feature-gates", "CompactHashCheck=true", "--compact-hash-check-time", "1s"]
    return ["--experimental-compact-hash-check-enabled", "--experimental-compact-hash-check-time", "1s"]


def settled(cluster, version):
    for member in cluster.members:
        assert member.get("/version")[1]["etcdcluster"] == version


def quiet(cluster):
    # Go etcd gives no copies, and the only member of ours says so after ten seconds.
    is_alone = [member.kind for member in cluster.members].count("ours") == 1
    for member in cluster.members:
        found = [line for line in complaints(member, LEADERSHIP_MOVES) if not (is_alone and '"finding":"cannot-repair"' in line)]
        assert not found, (member.kind, found)


@pytest.mark.parametrize("kinds", MIXES, ids=mix_name)
def test_members_of_every_release_can_lead(tmp_path, kinds):
    """Without `--cluster-version-ceiling`, the cluster version is the highest that all members support."""
    with Cluster(tmp_path, kinds, extra=SNAPSHOTS, ceiling=False) as cluster:
        retry(lambda: settled(cluster, lowest(kinds)))
        for turn, leader in enumerate(cluster.members):
            cluster.lead(leader)
            for member in cluster.members:
                for number in range(25):
                    member.put(f"{turn}/{member.name}/{number % 5}", f"v{number}")
                lease = ask(member, "/v3/lease/grant", {"TTL": 100})["ID"]
                ask(member, "/v3/kv/put", {"key": b64(f"{turn}/leased"), "value": b64("v"), "lease": lease})
                for other in cluster.members:
                    retry(lambda: _lease(other, lease, f"{turn}/leased"))
                ask(member, "/v3/lease/revoke", {"ID": lease})
                ask(member, "/v3/kv/txn", {
                    "compare": [{"key": b64(f"{turn}/{member.name}/0"), "target": "VALUE", "value": b64("v20")}],
                    "success": [{"request_put": {"key": b64("told"), "value": b64(member.name)}}]})
                ask(member, "/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": "7", "alarm": "NOSPACE"})
                for other in cluster.members:
                    retry(lambda: _one_alarm(other))
                ask(member, "/v3/maintenance/alarm", {"action": "DEACTIVATE", "memberID": "7", "alarm": "NOSPACE"})
            revision, _ = cluster.wait_equal()
            ask(leader, "/v3/kv/compaction", {"revision": str(int(revision) - 20), "physical": True})
            for at in (int(revision) - 10, int(revision)):
                retry(lambda: _one_hash(cluster, at))
        quiet(cluster)


def _lease(member, lease, key):
    """Renews the lease and checks its key. Callers retry, because the leader may know both a little later than the member that has
    responded to the put."""
    assert ask(member, "/v3/lease/keepalive", {"ID": lease})["result"].get("TTL") == "100"
    left = ask(member, "/v3/lease/timetolive", {"ID": lease, "keys": True})
    assert left["grantedTTL"] == "100" and left.get("keys") == [b64(key)]


def _one_alarm(member):
    assert len(ask(member, "/v3/maintenance/alarm", {"action": "GET"}).get("alarms", [])) == 1


def _one_hash(cluster, revision):
    """All members have the same hash. Callers retry, because followers may apply a compaction a little later."""
    assert len({hash_at(member, revision) for member in cluster.members}) == 1


@pytest.mark.skipif(harness.go_version() < (3, 5, 30), reason="compares no compaction hashes, or other ones")
@pytest.mark.parametrize("kinds", MIXES, ids=mix_name)
def test_compaction_hashes_are_compared_across_releases(tmp_path, kinds):
    """Leaders of every kind compare hashes with all members, and detect a member whose keys were changed while it was stopped."""
    with Cluster(tmp_path, kinds, extra=hash_checks) as cluster:
        retry(lambda: settled(cluster, lowest(kinds)))
        for turn, leader in enumerate(cluster.members):
            cluster.lead(leader)
            for number in range(5):
                leader.put("key", f"{turn}-{number}")
            leader.put("other", "sound-value")
            revision, _ = cluster.wait_equal()
            before = leader.log().count("successfully checked hash on whole cluster")
            ask(leader, "/v3/kv/compaction", {"revision": str(revision), "physical": True})
            retry(lambda: _more(leader, before))
        quiet(cluster)
        # The last leader is of another kind than the first member.
        victim = cluster.members[0]
        number = cluster.id(victim)
        victim.stop()
        corrupt(victim)
        victim.start()
        cluster.lead(cluster.members[-1])
        leader.put("key", "last")
        ask(leader, "/v3/kv/compaction", {"revision": str(leader.put("key", "very last"))})
        retry(lambda: _alarmed_or_unknown(cluster, number))


def _alarmed_or_unknown(cluster, number):
    """If a member has not compacted yet, the leader cannot tell which one is wrong, and names none."""
    raised = ask(cluster.leader(), "/v3/maintenance/alarm", {"action": "GET"}).get("alarms", [])
    assert [one["alarm"] for one in raised] == ["CORRUPT"]
    assert raised[0].get("memberID", "0") in ("0", str(number))


def _more(leader, before):
    assert leader.log().count("successfully checked hash on whole cluster") > before


@pytest.mark.parametrize("first,joiner", [("ours", "go"), ("go", "ours")])
def test_a_new_member_gets_a_large_database_by_snapshot(tmp_path, first, joiner):
    if first == "go" and harness.go_version() < (3, 5, 3):
        pytest.skip("this release always keeps 5,000 entries")

    def flags(kind):
        if harness.go_version(kind) < (3, 5, 3):
            return []
        prefix = "--" if harness.go_version(kind) >= (3, 6) else "--experimental-"
        patience = ["--election-timeout", "10000"] if kind == "ours" else []
        return ["--snapshot-count", "10", f"{prefix}snapshot-catchup-entries", "5"] + patience

    with Cluster(tmp_path, (first,), extra=flags, ceiling=True) as cluster:
        origin = cluster.members[0]
        for number in range(40):
            origin.put(f"large{number}", str(number % 10) * 700_000, timeout=60)
        # Go removes log entries only by the hundred.
        for number in range(250):
            origin.put(f"small{number}", "v")
        joined = cluster.add(joiner, learner=True)
        retry(lambda: cluster.status(joined))
        if joiner == "ours":
            # The new member knows its peers from the start. From the snapshot it learns that its attributes are published
            # already, so it does not wait for the request timeout, which is long here, and does not publish them again.
            assert "failed to find remote peer in cluster" not in joined.log()
            wal = b"".join(path.read_bytes() for path in (origin.directory / "member" / "wal").glob("*.wal"))
            assert wal.count(joined.endpoint.encode()) == 1
        cluster.promote(joined)
        retry(lambda: joined.put("from-joined", "1"))
        cluster.wait_equal()
        assert (joined.directory / "member" / "snap" / "db").stat().st_size > 28_000_000
        assert "applied snapshot" in joined.log()
        assert "sent database snapshot" in origin.log() or "sent merged snapshot" in origin.log()
        quiet(cluster)


@pytest.mark.parametrize("kind", ["go", "other"])
def test_a_downgraded_cluster_continues_with_3_6(tmp_path, kind):
    """Downgrades a cluster from 3.7 to 3.6 under write load. Go etcd 3.6 continues with the data directories of ours and of 3.7.
    Then all members are upgraded to ours again."""
    if kind == "other" and not harness.OTHER_GO_PROGRAMS or harness.go_version(kind)[:2] != (3, 6):
        pytest.skip("needs Go etcd 3.6")
    newer = "go" if kind == "other" and harness.go_version() >= (3, 7) else "ours"
    with Cluster(tmp_path, ("ours", newer, "ours"), extra=SNAPSHOTS, ceiling=False) as cluster, ClusterWriters(cluster) as writers:
        retry(lambda: settled(cluster, "3.7.0"))
        ctl = [member for member in cluster.members if member.kind == "ours"][0]
        for action in ("VALIDATE", "ENABLE"):
            status, body = ctl.post("/v3/maintenance/downgrade", {"action": action, "version": "3.6.0"})
            assert status == 200, body
        retry(lambda: settled(cluster, "3.6.0"))
        for member in cluster.members:
            retry(lambda: _stored(member, "3.6.0"))
        for number, old in enumerate(list(cluster.members)):
            old.stop()
            heir = ClusterMember(old.directory, kind, old.name, SNAPSHOTS, ports=(old.client, old.peer))
            heir.log_path = tmp_path / f"heir{number}.log"
            heir.initial, heir.state = old.initial, old.state
            cluster.members[number] = heir
            heir.start(wait=False)
            heir.wait_ready(60)
        time.sleep(1)
        acknowledged = writers.finish()
        cluster.wait_equal()
        for member in cluster.members:
            check(member, acknowledged)
            found = complaints(member, LEADERSHIP_MOVES)
            assert not found, found
        # The downgrade ends when all members run the older release.
        retry(lambda: _over(cluster))
        # Upgrades all members to ours again.
        for number, old in enumerate(list(cluster.members)):
            old.stop()
            heir = ClusterMember(old.directory, "ours", old.name, SNAPSHOTS, ceiling=False, ports=(old.client, old.peer))
            heir.log_path = tmp_path / f"again{number}.log"
            heir.initial, heir.state = old.initial, old.state
            cluster.members[number] = heir
            heir.start(wait=False)
            heir.wait_ready(60)
        retry(lambda: settled(cluster, "3.7.0"))
        cluster.wait_equal()
        for member in cluster.members:
            check(member, acknowledged)


def _stored(member, version):
    assert member.get("/version")[1]["storage"] == version


def _over(cluster):
    for member in cluster.members:
        assert not cluster.status(member).get("downgradeInfo", {}).get("enabled")
