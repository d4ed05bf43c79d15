"""Tests --leader-priority and --read-replica with real members. `LeaderChoiceTests` and the simulator check the times."""

import random
import subprocess

import grpc
import pytest

import boltfile
import damage
import harness
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster, retry
from harness import b64
from network import PartitionedCluster
from support.rpc import field
from test_without_leader import KEY, NEEDS_LEADER, answer, leaderless, stream

# Members that were just started could not be added to or removed for five seconds otherwise.
FLAGS = QUICK_ELECTIONS + ["--strict-reconfig-check=false"]
MOVED = "moving leadership to a member with a higher priority"
NO_LEADER = (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
WATCH = ("/etcdserverpb.Watch/Watch", field(1, field(1, b"k")))


def prioritised(folder, *priorities, extra=()):
    """A cluster with these priorities. None stands for a member of Go etcd."""
    cluster = Cluster(folder, ["go" if one is None else "ours" for one in priorities], extra=FLAGS + list(extra))
    for member, priority in zip(cluster.members, priorities, strict=True):
        if priority is not None:
            member.extra.append(f"--leader-priority={priority}")
    return cluster


def wait_leads(cluster, *members):
    harness.wait_for(lambda: cluster.leader() in members)


def assert_stays(cluster, leader, witness):
    """Lets a lease of four seconds expire, which are eight election timeouts. Without an operator's choice, five move leadership."""
    wait_leads(cluster, leader)
    term = cluster.status(leader)["raftTerm"]
    lease = leader.post("/v3/lease/grant", {"TTL": "4"})[1]["ID"]
    assert leader.post("/v3/kv/put", {"key": b64("clock"), "lease": lease})[0] == 200
    harness.wait_for(lambda: "kvs" not in witness.post("/v3/kv/range", {"key": b64("clock")})[1])
    assert (cluster.leader(), cluster.status(leader)["raftTerm"]) == (leader, term)


def add_replica(cluster, *flags):
    replica = cluster.add("ours", learner=True, start=False)
    replica.extra += ["--read-replica", *flags]
    return replica.start()


def refusal(member):
    """What a member says that refuses to start."""
    result = subprocess.run(member.arguments(), capture_output=True, text=True, timeout=60, env=harness.clean_environment())
    assert result.returncode != 0
    return result.stderr


def test_leadership_follows_the_priorities_and_an_operator(tmp_path):
    with prioritised(tmp_path, 0, 2, 5) as cluster:
        small, second, best = cluster.members
        wait_leads(cluster, best)
        best.stop()
        assert cluster.leader() is second
        best.start()
        wait_leads(cluster, best)
        assert MOVED in second.log()
        # Only the target can tell the third member of the choice.
        cluster.move_leader(small)
        assert_stays(cluster, small, second)


def test_a_damaged_member_counts_as_zero(tmp_path):
    with prioritised(tmp_path, 1, 2, 5, extra=NO_REPAIR) as cluster:
        _, second, best = cluster.members
        value, path, generator = b"value" * 400, boltfile.database(best.directory), random.Random(1)
        best.put("victim", value)
        best.stop()
        damage.flip(path, damage.in_value(path, value, generator), generator)
        best.start(wait=False)
        retry(lambda: best.post("/v3/kv/range", {"key": b64("victim")}))
        harness.wait_for(lambda: "is damaged" in best.log())
        assert_stays(cluster, second, second)
        assert int(cluster.status(best)["leader"]) == cluster.id(second)


def test_priorities_beside_go(tmp_path):
    with prioritised(tmp_path, 0, None, 5) as cluster:
        small, go, best = cluster.members
        wait_leads(cluster, best)
        cluster.move_leader(go)
        assert_stays(cluster, go, small)
        # A restart forgets the choice, and the leader of Go etcd obeys.
        best.stop()
        best.start()
        wait_leads(cluster, best)
        assert MOVED in best.log()


def test_priority_zero_hands_on_to_go(tmp_path):
    with prioritised(tmp_path, 0, None, None) as cluster:
        small, first, second = cluster.members
        # Only the small member has the last write, so it must win the next election.
        cluster.lead(first)
        second.stop()
        first.put("k", "v")
        first.kill()
        before = small.log().count(MOVED)
        second.start()
        harness.wait_for(lambda: small.log().count(MOVED) > before)
        wait_leads(cluster, second)


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_a_replica_serves_all_calls(tmp_path, kind):
    with Cluster(tmp_path, [kind], extra=FLAGS) as cluster:
        voter = cluster.members[0]
        replica = add_replica(cluster, "--enable-status-page")
        assert replica.get("/readyz")[0] == 200 and cluster.status(replica)["isLearner"]
        page = replica.get("/status")[1]["text"]
        assert ">Replica<" in page and "member promote" not in page

        def run(*arguments, **more):
            return harness.etcdctl(replica, *arguments, **more)

        for number in range(20):
            voter.put("k", str(number))
            assert replica.post("/v3/kv/range", {"key": b64("k")})[1]["kvs"][0]["value"] == b64(str(number))
        channel, call, done, _ = stream(replica, *WATCH, NEEDS_LEADER)
        replica.put("k", "forwarded")
        assert b"forwarded" in next(call) and voter.all_keys()[0]["value"] == b64("forwarded")
        done.set()
        channel.close()
        assert "SUCCESS" in run("txn", stdin='value("k") = "forwarded"\n\ndel k\n\n\n').stdout
        lease = run("lease", "grant", "600").stdout.split()[1]
        run("put", "leased", "v", f"--lease={lease}")
        assert "TTL(600)" in run("lease", "keep-alive", "--once", lease).stdout
        assert "leased" in run("lease", "timetolive", "--keys", lease).stdout
        run("lease", "revoke", lease)
        assert voter.all_keys() == []
        assert "held" in run("lock", "name", "echo", "held").stdout

        number = format(cluster.id(replica), "x")
        for member in [replica] + [voter] * (kind == "ours"):
            assert "cannot promote a read replica" in harness.etcdctl(member, "member", "promote", number, check=False).stderr
        assert f"{replica.endpoint}, true" in run("member", "list").stdout

        for command in ("user add root:secret", "user grant-role root root", "user add reader:word", "role add reading",
                        "role grant-permission reading read k", "user grant-role reader reading", "auth enable"):
            run(*command.split())
        run("--user=root:secret", "put", "k", "guarded")
        # A member that lags behind Go etcd 3.5.1 accepts its simple tokens only after one more entry.
        token = (voter if kind == "ours" else replica).post("/v3/auth/authenticate", {"name": "reader", "password": "word"})[1]["token"]
        assert replica.request("/v3/kv/range", b'{"key":"aw=="}', {"Authorization": token})[1]["kvs"][0]["value"] == b64("guarded")
        assert "permission denied" in run("--user=reader:word", "put", "k", "v", check=False).stderr
        assert "user name is empty" in run("get", "k", check=False).stderr


def test_a_replica_that_is_cut_off_refuses(tmp_path):
    with PartitionedCluster(tmp_path, ["ours"], extra=FLAGS) as cluster:
        voter = cluster.members[0]
        replica = add_replica(cluster)
        cluster.ids[replica.name] = format(cluster.id(replica), "x")
        needing, patient = stream(replica, *WATCH, NEEDS_LEADER), stream(replica, *WATCH, ())
        cluster.isolate(replica)
        retry(lambda: leaderless(cluster, replica))
        voter.put("k", "missed")
        with pytest.raises(grpc.RpcError) as caught:
            next(needing[1])
        assert (caught.value.code(), caught.value.details()) == NO_LEADER
        assert answer(replica, "/etcdserverpb.KV/Range", field(1, b"k")) == NO_LEADER
        assert answer(replica, "/etcdserverpb.KV/Put", KEY, metadata=NEEDS_LEADER) == NO_LEADER
        assert answer(replica, "/etcdserverpb.KV/Range", field(1, b"k") + field(7, 1)) is None
        assert [replica.get(path)[0] for path in ("/readyz", "/health", "/livez")] == [503, 503, 200]
        cluster.heal()
        assert b"missed" in next(patient[1])
        assert replica.get("/readyz")[0] == 200
        for channel, _, done, _ in (needing, patient):
            done.set()
            channel.close()


def test_a_replica_becomes_a_learner_without_the_flag_and_a_voter_stays_one(tmp_path):
    with Cluster(tmp_path, ["ours"], extra=FLAGS) as cluster:
        replica = add_replica(cluster)
        replica.stop()
        replica.extra.remove("--read-replica")
        replica.start(wait=False)
        retry(lambda: cluster.status(replica))
        assert "not supported for learner" in answer(replica, "/etcdserverpb.KV/Put", KEY)[1]
        assert "[-]non_learner" in replica.get("/readyz")[1]["text"]
        cluster.promote(replica)
        replica.stop()
        replica.extra.append("--read-replica")
        replica.start()
        harness.wait_for(lambda: "--read-replica has no effect" in replica.log())
        # The cluster of two needs its vote.
        replica.put("k", "v")


def test_wrong_flags_are_refused(tmp_path):
    for flags, text in [
        (["--leader-priority=-1"], "--leader-priority must be >=0"),
        (["--leader-priority=high"], "-leader-priority"),
        (["--read-replica"], "--read-replica cannot found a cluster"),
        (["--read-replica", "--force-new-cluster"], "--read-replica cannot be set with --force-new-cluster"),
    ]:
        assert text in refusal(harness.Member(tmp_path / "alone", extra=flags))
    with Cluster(tmp_path, ["ours"], extra=FLAGS) as cluster:
        voter = cluster.add("ours", start=False)
        voter.extra.append("--read-replica")
        assert "was added as a voter" in refusal(voter)
        voter.extra.remove("--read-replica")
        voter.start()
