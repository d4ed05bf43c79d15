"""Clients write through the followers while the leader is lost. Each has a key of its own, whose version counts its applied writes."""

import contextlib
import json
import os
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from cluster import Cluster
from harness import b64

MIXES = [("ours", "ours", "ours"), ("ours", "ours", "go")] + [("ours", "ours", "other")] * bool(harness.OTHER_GO_PROGRAMS)
EARLY = "starting an election without waiting for the election timeout"


class Writer:
    def __init__(self, key):
        self.key, self.successes, self.errors = b64(key), 0, []

    def write(self, member, stop, needs_leader):
        while not stop.is_set():
            headers = {"Grpc-Metadata-Hasleader": "true"} if self.successes % 2 and needs_leader else {}
            status, body = member.request("/v3/kv/put", json.dumps({"key": self.key}).encode(), headers, timeout=30)
            if status == 200:
                self.successes += 1
            else:
                self.errors.append(body["message"])

    def check(self, member):
        version = int(member.post("/v3/kv/range", {"key": self.key})[1].get("kvs", [{}])[0].get("version", 0))
        assert self.successes <= version <= self.successes + len(self.errors)


@contextlib.contextmanager
def writing(writers, members, needs_leader=False):
    """All writers succeed before the block, and again after it. With `needs_leader`, half of their calls require a leader."""
    def wait_for_successes():
        before = [writer.successes for writer in writers]
        harness.wait_for(lambda: all(writer.successes > count + 3 for writer, count in zip(writers, before, strict=True)))

    stop = threading.Event()
    with ThreadPoolExecutor(len(writers)) as threads:
        runs = [threads.submit(writer.write, members[number % len(members)], stop, needs_leader) for number, writer in enumerate(writers)]
        try:
            wait_for_successes()
            # A member that has just started takes note of its leader's release with its next tick.
            time.sleep(0.2)
            yield
            wait_for_successes()
        finally:
            stop.set()
    for run in runs:
        run.result()


def kill_leaders(folder, kinds, rounds):
    writers, generator = [Writer(f"k{number}") for number in range(4)], random.Random(1)
    with Cluster(folder, kinds) as cluster:
        for number in range(rounds):
            if kinds[-1] != "ours" and number % 3 == 1:
                cluster.lead(cluster.members[-1])
            leader = cluster.leader()
            followers = [member for member in cluster.members if member is not leader and member.kind == "ours"]
            failures = sum(len(writer.errors) for writer in writers)
            # Only an early election lets calls wait that require a leader, and members of other releases hold none.
            with writing(writers, followers, needs_leader=set(kinds) == {"ours"}):
                time.sleep(generator.random() / 10)
                leader.fail()
            if leader.kind == "ours":
                assert sum(len(writer.errors) for writer in writers) == failures, [writer.errors for writer in writers]
            leader.start()
        for writer in writers:
            writer.check(cluster.members[0])
        assert {error for writer in writers for error in writer.errors} <= {
            "etcdserver: request timed out, possibly due to previous leader failure"}
        assert any(EARLY in member.log() for member in cluster.members)
        cluster.wait_equal()


@pytest.mark.parametrize("kinds", MIXES, ids="-".join)
def test_no_write_fails_or_is_applied_twice_when_leaders_are_killed(tmp_path, kinds):
    kill_leaders(tmp_path, kinds, 6)


@pytest.mark.long
@pytest.mark.parametrize("kinds", MIXES, ids="-".join)
def test_many_leaders_are_killed(tmp_path, kinds):
    kill_leaders(tmp_path, kinds, int(os.environ.get("ETCD_LEADER_KILLS", "200")))


def test_a_frozen_leader_drops_the_writes_that_were_repeated(tmp_path):
    writers = [Writer(f"k{number}") for number in range(4)]
    with Cluster(tmp_path) as cluster:
        leader = cluster.leader()
        followers = [member for member in cluster.members if member is not leader]
        with writing(writers, followers):
            leader.freeze()
        leader.process.send_signal(signal.SIGCONT)
        leader.put("after", "")
        for writer in writers:
            assert not writer.errors
            writer.check(leader)
        assert not any(EARLY in member.log() for member in followers)
