"""Clusters with `new` and `existing` come back from ordinary events with all their writes, wherever Go etcd does."""

import base64
import random
import shutil

import pytest

from cluster import QUICK_ELECTIONS, Cluster, retry
from support.members import start


def restart(cluster, generator, _):
    member = generator.choice(cluster.members)
    generator.choice([member.stop, member.fail])()
    member.start()


def fail_power(cluster, generator, _):
    """Only a majority returns at first, which has to serve without the others."""
    for member in cluster.members:
        member.fail()
    order = generator.sample(cluster.members, len(cluster.members))
    quorum = len(order) // 2 + 1
    start(*order[:quorum])
    order[0].wait_ready()
    start(*order[quorum:])


def add_or_remove(cluster, generator, kinds):
    if len(cluster.members) > 3:
        cluster.remove(generator.choice(cluster.members))
    elif generator.random() < 0.5:
        cluster.add(generator.choice(kinds))
    else:
        learner = cluster.add(generator.choice(kinds), learner=True)
        retry(lambda: cluster.status(learner))
        cluster.promote(learner)


def wipe_follower(cluster, generator, _):
    leader = cluster.leader()
    wiped, successor = generator.sample([member for member in cluster.members if member is not leader], 2)
    wiped.kill()
    shutil.rmtree(wiped.directory)
    # The old leader would end the member with entries that it no longer has, in Go etcd, too.
    cluster.lead(successor)
    wiped.initial, wiped.state = ",".join(f"{one.name}={one.peer_url}" for one in cluster.members), "existing"
    wiped.start()


def keys(member):
    return {base64.b64decode(pair["key"]).decode() for pair in member.all_keys()}


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 21))])
@pytest.mark.parametrize("kinds", [("ours",) * 3, ("ours", "go", "ours"), pytest.param(("go",) * 3, marks=pytest.mark.long)], ids="-".join)
def test_all_writes_come_back(tmp_path, kinds, seed):
    generator = random.Random(seed)
    events = generator.sample([restart, fail_power, add_or_remove, wipe_follower] * 2, 8)
    written = set()
    with Cluster(tmp_path, kinds, extra=QUICK_ELECTIONS) as cluster:
        for number, event in enumerate(events):
            key, writer = f"{number} {event.__name__}", generator.choice(cluster.members)
            retry(lambda: writer.put(key, "v"))  # noqa: B023
            written.add(key)
            event(cluster, generator, kinds)
            cluster.wait_ready_all()
            cluster.wait_equal()
            assert keys(cluster.leader()) == written, key
