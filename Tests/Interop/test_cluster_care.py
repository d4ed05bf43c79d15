"""Corruption checks, downgrades, and TLS between members."""

import json
import time
import urllib.request

import pytest

import harness
from cluster import NO_REPAIR, Cluster, retry
from harness import b64
from support.tls import Authority


class SecureCluster(Cluster):
    """Members that use TLS with each other, but not with clients."""

    def __init__(self, folder, kinds, files):
        super().__init__(folder, kinds)
        for member in self.members:
            member.initial = member.initial.replace("http://", "https://")
            before = member.arguments
            member.arguments = lambda before=before, member=member: [
                text.replace(f"http://127.0.0.1:{member.peer}", f"https://127.0.0.1:{member.peer}") for text in before()
            ] + files(member)


def flags(certificate, key, ca):
    return ["--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth"]


@pytest.mark.parametrize("kinds", [("ours",) * 3, ("ours", "go", "go"), ("go", "ours", "ours")], ids="-".join)
def test_a_cluster_works_with_tls_between_members(tmp_path, kinds):
    authority = Authority(tmp_path)
    certificate, key, _ = authority.issue("peer")
    with SecureCluster(tmp_path, kinds, lambda _: flags(certificate, key, authority.path)) as cluster:
        for member in cluster.members:
            member.put(f"from-{member.name}", "1")
        cluster.wait_equal()
        cluster.leader().kill()
        for member in cluster.members:
            if member.process.poll() is None:
                retry(lambda: member.put("after", "1"))


def test_a_member_with_an_untrusted_certificate_is_refused(tmp_path):
    authority = Authority(tmp_path)
    other = Authority(tmp_path, "other")
    good, bad = authority.issue("good"), other.issue("bad")

    def files(member):
        chosen, ca = (bad, other) if member.name == "m2" else (good, authority)
        return flags(chosen[0], chosen[1], ca.path)

    cluster = SecureCluster(tmp_path, ("ours",) * 3, files)
    try:
        for member in cluster.members:
            member.start(wait=False)
        for member in cluster.members[:2]:
            member.wait_ready(60)
            member.put("a", "1")
        retry(lambda: _rejected(cluster))
        # Without the others the member is not part of a cluster, and serves no clients.
        assert not _answers(cluster.members[2])
    finally:
        cluster.__exit__()


@pytest.mark.parametrize("kind", ["ours", "go"])
@pytest.mark.parametrize("flag,value", [("cn", "member"), ("hostname", "member.test")])
def test_allowed_peer_names_apply_to_outgoing_connections(tmp_path, kind, flag, value):
    """A member requires an allowed name in the certificate of a peer that it connects to, and not only in those of peers that
    connect to it."""
    authority = Authority(tmp_path)
    member = authority.issue("member", common_name="member", hosts=("localhost", "member.test"))
    stranger = authority.issue("stranger", common_name="stranger")

    def files(one):
        if one.name == "m0":
            return flags(member[0], member[1], authority.path) + [f"--peer-cert-allowed-{flag}", value]
        # The peer's certificate for outgoing connections has an allowed name, the one for incoming connections has not.
        return flags(stranger[0], stranger[1], authority.path) + [
            "--peer-client-cert-file", member[0], "--peer-client-key-file", member[1]]

    cluster = SecureCluster(tmp_path, (kind, "ours"), files)
    try:
        for one in cluster.members:
            one.start(wait=False)
        harness.wait_for(lambda: "client certificate authentication failed" in cluster.members[0].log(), 60)
        assert "rejected connection on peer endpoint" not in cluster.members[0].log()
    finally:
        cluster.__exit__()


@pytest.mark.parametrize("hosts,extra,passes", [
    ((), [], False), (("localhost",), [], True), (("elsewhere.invalid",), [], False), ((), ["--peer-skip-client-san-verification"], True)])
def test_peer_certificates_must_name_the_senders_address(tmp_path, hosts, extra, passes):
    """The certificate of a connecting member must name the member's address, or a host that resolves to it."""
    authority = Authority(tmp_path)
    serving, shown = authority.issue("serving"), authority.issue("shown", hosts=hosts, address="127.0.0.9")

    def files(_):
        return flags(serving[0], serving[1], authority.path) + [
            "--peer-client-cert-file", shown[0], "--peer-client-key-file", shown[1]] + extra

    cluster = SecureCluster(tmp_path, ("ours",) * 2, files)
    if passes:
        with cluster:
            cluster.members[0].put("a", "1")
    else:
        try:
            for member in cluster.members:
                member.start(wait=False)
            retry(lambda: _rejected(cluster))
        finally:
            cluster.__exit__()


def _rejected(cluster):
    assert any("rejected connection on peer endpoint" in member.log() for member in cluster.members)


def _answers(member):
    try:
        member.request("/version", None, timeout=2)
        return True
    except OSError:
        return False


def test_a_cluster_works_with_peer_auto_tls(tmp_path):
    with SecureCluster(tmp_path, ("ours",) * 3, lambda _: ["--peer-auto-tls"]) as cluster:
        for member in cluster.members:
            member.put(f"from-{member.name}", "1")
        cluster.wait_equal()


def corrupt(member):
    """Changes a value in the database file of a stopped member, so that it differs from the others. The member loses its checksums,
    so that only a comparison can show the change, and it will not repair itself."""
    (member.directory / "member" / "key-index").unlink(missing_ok=True)
    if member.kind == "ours":
        member.extra += NO_REPAIR
        # It may find out that it is corrupt before a test has seen that it is ready.
        member.health = "/health?serializable=true"
    path = member.directory / "member" / "snap" / "db"
    content = path.read_bytes()
    assert b"sound-value" in content
    path.write_bytes(content.replace(b"sound-value", b"wrong-value"))


def test_the_initial_check_stops_a_corrupt_member(tmp_path):
    with Cluster(tmp_path) as cluster:
        victim = next(member for member in cluster.members if member is not cluster.leader())
        victim.put("key", "sound-value")
        cluster.wait_equal()
        victim.stop()
        corrupt(victim)
        victim.extra += ["--feature-gates", "InitialCorruptCheck=true"]
        victim.start(wait=False)
        assert victim.process.wait(60) == 1
        assert "found data inconsistency with peers" in victim.log()
        # A member with correct data passes the check.
        sound = next(member for member in cluster.members if member not in (victim, cluster.leader()))
        sound.stop()
        sound.extra += ["--feature-gates", "InitialCorruptCheck=true"]
        sound.start()
        assert "initial corruption checking passed" in sound.log()


@pytest.mark.parametrize("kinds", [("ours",) * 3, ("ours", "go", "go")], ids="-".join)
def test_the_periodic_check_finds_a_corrupt_follower(tmp_path, kinds):
    with Cluster(tmp_path, kinds) as cluster:
        leader = cluster.members[0]
        leader.put("key", "sound-value")
        cluster.wait_equal()
        victim = cluster.members[1]
        victim.stop()
        corrupt(victim)
        victim.start()
        number = cluster.id(victim)
        leader.stop()
        leader.extra += ["--corrupt-check-time", "1s"] if leader.kind == "ours" else []
        leader.start()

        def found():
            # Only this member checks the others, and only while it leads.
            cluster.lead(leader)
            _alarmed(cluster, number)

        retry(found)
        retry(lambda: _corrupt(leader))


def test_checks_that_are_due_together_both_run(tmp_path):
    flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s", "--corrupt-check-time=500ms"]
    with Cluster(tmp_path, kinds=["ours"], extra=flags) as cluster:
        retry(lambda: _said(cluster, "finished compaction hash check"), seconds=20)


def test_the_compaction_check_finds_a_corrupt_follower(tmp_path):
    cluster = Cluster(tmp_path, extra=["--feature-gates", "CompactHashCheck=true", "--compact-hash-check-time", "1s"])
    with cluster:
        leader = cluster.leader()
        for number in range(5):
            leader.put("key", f"value-{number}")
        leader.put("other", "sound-value")
        harness.etcdctl(leader, "compaction", "4")
        retry(lambda: _said(cluster, "successfully checked hash on whole cluster"))
        # A row in one member's file is changed, which the next compaction reveals.
        victim = next(member for member in cluster.members if member is not leader)
        number = cluster.id(victim)
        victim.stop()
        corrupt(victim)
        victim.start()
        cluster.wait_ready_all()

        def found():
            # If the third member has not compacted yet, the leader cannot tell which one is corrupt. Its alarm then names none.
            cluster.ctl("alarm", "disarm")
            cluster.ctl("compaction", str(cluster.leader().put("key", "last") - 1))
            harness.wait_for(lambda: "CORRUPT" in cluster.ctl("alarm", "list").stdout)
            _alarmed(cluster, number)

        retry(found)


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_compaction_hashes_are_kept_until_a_restart(tmp_path, kind):
    """After each compaction a member keeps the hash of the remaining keys in memory, because leaders compare it with their own.
    Clients and other members can request it even if this member's own compaction check is off."""
    if kind == "go" and harness.go_version() < (3, 5, 30):
        pytest.skip("this release keeps no such hashes, or computes them differently")
    with harness.Member(tmp_path / "data", program=harness.go_program("etcd") if kind == "go" else None) as member:
        for number in range(1, 9):
            member.put(f"k{number % 3}", f"v{number}")
        member.post("/v3/kv/deleterange", {"key": b64("k1")})
        member.post("/v3/kv/compaction", {"revision": "6", "physical": True})
        assert _hashes(member, 6) == (770320016, -1)
        assert _hashes(member, 7) == (1272422686, 6)
        member.post("/v3/kv/compaction", {"revision": "9", "physical": True})
        assert _hashes(member, 9)[1] == 6
        # The hash is kept although the revision has been compacted since.
        assert _hashes(member, 6) == (770320016, -1)
        member.stop()
        member.start()
        assert _hashes(member, 9)[1] == 9
        status, body = member.post("/v3/maintenance/hashkv", {"revision": "6"})
        assert status == 400 and "compacted" in body["message"]


def _hashes(member, revision):
    """The hash at a revision and the compacted revision, which must be the same for clients and for members."""
    request = urllib.request.Request(
        f"http://127.0.0.1:{member.peer}/members/hashkv", data=json.dumps({"revision": revision}).encode(), method="GET")
    with urllib.request.urlopen(request, timeout=10) as response:
        raw = response.read()
    told = json.loads(raw)
    assert raw == json.dumps(told, separators=(",", ":")).encode()
    status, body = member.post("/v3/maintenance/hashkv", {"revision": str(revision)})
    assert status == 200
    assert (body["hash"], int(body["compact_revision"])) == (told["hash"], told["compact_revision"])
    # Go returns `hash_revision` since 3.6.
    assert int(body.get("hash_revision", revision)) == told.get("hash_revision", revision) == revision
    return told["hash"], told["compact_revision"]


def _said(cluster, text):
    assert any(text in member.log() for member in cluster.members)


def _corrupt(member):
    assert "corrupt cluster" in harness.etcdctl(member, "put", "more", "1", check=False).stderr


def _alarmed(cluster, number):
    assert f"memberID:{number} alarm:CORRUPT" in cluster.ctl("alarm", "list").stdout


def test_the_hash_at_a_revision_survives_its_compaction(tmp_path):
    """Members compact at different times, so a compaction must not change the hash at its revision. Here this revision is a
    tombstone, of which no row remains. The expected hashes are those of Go 3.7.1."""
    with harness.Member(tmp_path / "m") as member:
        def hashes(*revisions):
            shown = [member.post("/v3/maintenance/hashkv", {"revision": revision})[1] for revision in revisions]
            return [(answer["hash"], answer.get("compact_revision"), answer["hash_revision"]) for answer in shown]

        for count in range(1, 16):
            if count == 10:
                member.post("/v3/kv/deleterange", {"key": b64("key0")})
            else:
                member.put("key0", str(count))
        assert hashes(11, 15) == [(217501712, "-1", "11"), (4197409583, "-1", "15")]
        member.post("/v3/kv/compaction", {"revision": 11, "physical": True})
        assert hashes(11, 12, 15) == [(217501712, "-1", "11"), (3180204327, "11", "12"), (779058534, "11", "15")]
        harness.wait_for(lambda: "finished scheduled compaction" in member.log())
        said = [json.loads(line) for line in member.log().splitlines() if "finished scheduled compaction" in line][0]
        assert (said["compact-revision"], said["number-of-keys-compacted"], said["hash"]) == (11, 9, 217501712)
        assert said["took"].endswith("s") and said["current-db-size-bytes"] >= said["current-db-size-in-use-bytes"] > 0
        assert '"msg":"storing new hash","hash":217501712,"revision":11,"compact-revision":-1' in member.log()
        member.post("/v3/kv/compaction", {"revision": 12, "physical": True})
        assert hashes(11, 12) == [(217501712, "-1", "11"), (3180204327, "11", "12")]


def test_a_downgrade_can_be_cancelled(tmp_path):
    """During a downgrade to 3.6, the cluster version and the storage version fall to 3.6. They rise again when it is
    cancelled."""
    cluster = Cluster(tmp_path)
    for member in cluster.members:
        member.extra = []
    with cluster:
        leader = cluster.leader()
        retry(lambda: _at(cluster, "3.7.0"))

        def downgrade(action, version=""):
            return leader.post("/v3/maintenance/downgrade", {"action": action, "version": version})

        assert downgrade("VALIDATE", "3.5")[0] == 400
        assert downgrade("VALIDATE", "3.6")[0] == 200
        assert downgrade("ENABLE", "3.6")[0] == 200
        retry(lambda: _at(cluster, "3.6.0"))
        for member in cluster.members:
            retry(lambda: _stored(member, "3.6.0"))
        assert downgrade("ENABLE", "3.6")[0] == 400
        assert downgrade("CANCEL")[0] == 200
        retry(lambda: _at(cluster, "3.7.0"))


def test_a_downgrade_respects_the_version_ceiling(tmp_path):
    """A cluster of 3.7 members with a ceiling of 3.6 accepts a downgrade to 3.5, but stays at 3.6 until a member runs 3.5. The
    downgrade survives a failure of the leader. Without the ceiling, the version rises to 3.7."""
    cluster = Cluster(tmp_path)
    for member in cluster.members:
        member.extra = ["--cluster-version-ceiling", "3.6"]
    with cluster:
        leader = cluster.leader()
        retry(lambda: _at(cluster, "3.6.0"))

        def downgrade(action, version="", member=leader):
            status, body = member.post("/v3/maintenance/downgrade", {"action": action, "version": version})
            return status == 200 or body["message"]

        for version in ("3.7", "3.6", "3.4", "4.0"):
            assert downgrade("VALIDATE", version) == "etcdserver: invalid downgrade target version"
            assert downgrade("ENABLE", version) == "etcdserver: invalid downgrade target version"
        assert downgrade("VALIDATE", "three") == "etcdserver: wrong downgrade target version format"
        # 3.7.1 accepts this without a downgrade in progress, too.
        assert downgrade("CANCEL") is True
        # Any member accepts the request.
        follower = next(member for member in cluster.members if member is not leader)
        assert downgrade("VALIDATE", "3.5", follower) is True
        assert downgrade("ENABLE", "3.5", follower) is True
        for action in ("VALIDATE", "ENABLE"):
            assert downgrade(action, "3.5") == "etcdserver: cluster has a downgrade job in progress"
        # The downgrade survives a failure of the leader.
        leader.kill()
        retry(lambda: follower.put("a", "1"))
        leader.start()
        retry(lambda: _at(cluster, "3.6.0"))
        assert downgrade("ENABLE", "3.5") == "etcdserver: cluster has a downgrade job in progress"
        assert downgrade("CANCEL") is True
        assert downgrade("VALIDATE", "3.5") is True
        for member in cluster.members:
            member.kill()
            member.extra = []
            member.start(wait=False)
        cluster.wait_ready_all()
        retry(lambda: _at(cluster, "3.7.0"))


def _at(cluster, version):
    for member in cluster.members:
        assert member.get("/version")[1]["etcdcluster"] == version


def _stored(member, version):
    assert member.get("/version")[1]["storage"] == version
