"""Tests clusters whose network loses packets. Connections are not closed, they only deliver nothing."""

import os
import random
import time

import pytest

import harness
import namespaces
from cluster import QUICK_ELECTIONS, retry
from harness import b64
from test_linearizability import History, trouble

_missing = namespaces.missing()
pytestmark = pytest.mark.skipif(bool(_missing), reason=_missing or "namespaces")


@pytest.fixture
def hosts():
    with namespaces.Hosts(3) as hosts:
        yield hosts


def others(cluster, member):
    return [one for one in cluster.members if one is not member]


@pytest.mark.parametrize("kinds", [("ours",) * 3, ("ours", "go", "ours")], ids="-".join)
def test_an_isolated_leader_is_replaced_and_returns(hosts, tmp_path, kinds):
    with namespaces.HostCluster(hosts, tmp_path, kinds) as cluster:
        cluster.members[0].put("before", "1")
        lost = cluster.leader()
        cluster.isolate(lost)
        for member in others(cluster, lost):
            retry(lambda: member.put(f"from-{member.name}", "1"), 60)
        # The isolated member has given up leadership. It acknowledges no writes and serves only serializable reads.
        retry(lambda: leaderless(cluster, lost), 60)
        status, body = lost.request("/v3/kv/range", b'{"key": "%s", "serializable": true}' % b64("before").encode())
        assert status == 200 and body["kvs"]
        refused = harness.etcdctl(lost, "put", "alone", "1", "--command-timeout=2s", check=False)
        assert refused.returncode != 0
        cluster.heal()
        retry(lambda: lost.put("after", "1"), 60)
        cluster.wait_equal(60)


def leaderless(cluster, member):
    assert cluster.status(member).get("leader", "0") == "0"


@pytest.mark.parametrize("hears,speaks", [(False, True), (True, False)], ids=["deaf", "mute"])
def test_a_leader_with_a_one_way_connection_is_replaced(hosts, tmp_path, hears, speaks):
    """A leader that can only receive or only send messages must not block the other members."""
    with namespaces.HostCluster(hosts, tmp_path, extra=QUICK_ELECTIONS) as cluster:
        half = cluster.leader()
        cluster.isolate(half, hears=hears, speaks=speaks)
        for member in others(cluster, half):
            retry(lambda: member.put(f"from-{member.name}", "1"), 60)
        cluster.heal()
        retry(lambda: half.put("after", "1"), 60)
        cluster.wait_equal(60)


def test_histories_are_linearizable_under_packet_loss(hosts, tmp_path):
    """Like `test_histories_are_linearizable_under_faults`, but at times 30 % of the packets are lost, too."""
    seconds = float(os.environ.get("ETCD_FAULT_SECONDS", "12"))
    seed = int(os.environ.get("ETCD_FAULT_SEED", "7"))
    generator = random.Random(f"{seed}-hosts")
    with namespaces.HostCluster(hosts, tmp_path, extra=["--snapshot-count", "200"]) as cluster:
        history = History(cluster, seed=seed)
        faults = []
        try:
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                if generator.random() < 0.3:
                    cluster.lose(30)
                    time.sleep(1 + generator.random() * 2)
                    cluster.heal()
                    faults.append("loss")
                else:
                    faults.append(trouble(cluster, generator))
                time.sleep(generator.random() * 1.5)
            for member in cluster.members:
                retry(lambda: member.put("after", "all"), 60)
            harness.wait_for(lambda: len(history.operations) > 100)
        finally:
            history.finish()
        count = history.check()
        assert count > 100, f"{count} operations with {faults}"
        cluster.wait_equal(60)
