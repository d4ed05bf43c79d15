"""After an entry that it cannot apply, a member compares its data with those of the other voters."""

import struct

import pytest

import harness
from cluster import NO_REPAIR, Cluster, retry
from support.rpc import field
from test_cluster_care import corrupt
from test_peer_input import GOOD, ask


def lower_auth_revision(member):
    # With its checksums, the member would not start.
    (member.directory / "member" / "key-index").unlink()
    member.extra += NO_REPAIR
    member.health = "/health?serializable=true"
    path = member.directory / "member" / "snap" / "db"
    content, row = path.read_bytes(), b"authRevision" + struct.pack(">Q", 2)
    assert row in content
    path.write_bytes(content.replace(row, b"authRevision" + struct.pack(">Q", 1)))


def has_metric(member, line):
    return f"\n{line}\n" in member.get("/metrics")[1]["text"]


def commit_unknown_request(cluster, request=None):
    """Raft drops a proposal during an election."""
    leader = cluster.leader()
    header = cluster.status(leader)["header"]
    proposal = field(1, 2) + field(2, int(header["member_id"])) + field(3, 0xABC) + field(7, field(4, request or field(77, b"")))
    assert ask(leader, "POST", "/raft", {**GOOD, "X-Etcd-Cluster-ID": format(int(header["cluster_id"]), "x")}, proposal)[0] == 204
    harness.wait_for(lambda: not has_metric(leader, "etcd_server_skipped_entries_total 0"), 10)


@pytest.mark.parametrize("damage,words", [(corrupt, "its keys at revision 2 differ"), (lower_auth_revision, "its users and roles differ")])
def test_only_the_member_that_differs_is_corrupt(tmp_path, damage, words):
    with Cluster(tmp_path) as cluster:
        victim, *others = cluster.members
        assert victim.post("/v3/auth/role/add", {"name": "r"})[0] == 200
        victim.put("key", "sound-value")
        victim.stop()
        damage(victim)
        victim.start()
        retry(lambda: commit_unknown_request(cluster))
        harness.wait_for(lambda: words in victim.log())
        assert victim.post("/v3/kv/range", {"key": harness.b64("key")})[1]["message"] == "etcdserver: unhealthy cluster"
        for member in others:
            harness.wait_for(lambda member=member: "could not be read" in member.log())
            harness.wait_for(lambda member=member: "are those of a majority" in member.log().split("could not be read")[1])
            assert has_metric(member, "etcd_server_is_corrupt 0") and member.all_keys()


@pytest.mark.parametrize("lags", [False, True], ids=["equal", "lagging"])
def test_the_auth_revisions_of_go_members_are_read_from_their_metrics(tmp_path, monkeypatch, lags):
    # Go etcd ends at an unknown request. But 3.5 takes one that it cannot decode for a request of the v2 API, and goes on.
    monkeypatch.setattr(harness, "GO_PROGRAMS", "")
    truncated_user = field(1100, field(1, b"name")[:-1])
    with Cluster(tmp_path, ("ours", "go", "go"), lambda kind: harness.ceiling((3, 5)) if kind == "ours" else [], ceiling=False) as cluster:
        ours = cluster.members[0]
        assert ours.post("/v3/auth/role/add", {"name": "r"})[0] == 200
        ours.put("key", "sound-value")
        if lags:
            ours.stop()
            lower_auth_revision(ours)
            ours.start()
        cluster.lead(ours)
        assert ours.all_keys()
        commit_unknown_request(cluster, truncated_user)
        harness.wait_for(lambda: ("its users and roles differ" if lags else '"hashes":2,"auth-revisions":2') in ours.log())
        assert ours.post("/v3/kv/range", {"key": harness.b64("key")})[0] == (503 if lags else 200)
