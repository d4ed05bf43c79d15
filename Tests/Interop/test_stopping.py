"""Tests members that stop, are removed or give up leadership while clients write. The member must finish the calls under way."""

import signal
import subprocess
import threading
import time

import grpc
import pytest

import harness
from cluster import Cluster, retry
from support.rpc import field, fields, unary

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
# An election that a test has not caused would fail calls. Without this flag, a busy machine causes one if it gives a leader no
# processor for a second.
PATIENT = ["--election-timeout", "2000"]
# The errors of such calls.
INTERRUPTED = ("DEADLINE_EXCEEDED", "request timed out", "leader changed", "no leader")


class Calls(harness.Putters):
    """Threads that write a new key and read it, each at one member, and remember the failed calls."""

    def __init__(self, members, count=9):
        self.members, self.failures = members, {}
        self.begin(count, 0, 0)

    def run(self, number, keys, seed):
        member = self.members[number % len(self.members)]
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_reconnect_backoff_ms", 100)]
        with grpc.insecure_channel(member.endpoint, options=options) as channel:
            counter = 0
            while not self.ended.is_set():
                counter += 1
                key = f"w{number}-{counter}"
                try:
                    unary(channel, PUT, field(1, key.encode()) + field(2, b"v"), timeout=12)
                    self.remember(key, 1, "v")
                    unary(channel, RANGE, field(1, key.encode()), timeout=12)
                except grpc.RpcError as error:
                    self.failures[key] = f"{error.code().name}: {error.details()}"
                    time.sleep(0.01)

    def check(self, member, tolerated=()):
        """Checks that all acknowledged writes are stored, that no failed write is, and that all errors contain a tolerated text."""
        harness.wait_for(lambda: len(self.acknowledged) > 100, 60)
        self.finish()
        stored = {harness.base64.b64decode(pair["key"]).decode() for pair in member.all_keys()}
        lost = self.acknowledged.keys() - stored
        assert not lost, f"{len(lost)} writes are lost"
        written = {key: text for key, text in self.failures.items() if key in stored and key not in self.acknowledged}
        assert not written, f"{len(written)} failed writes are stored: {list(written.items())[:3]}"
        others = [text for text in self.failures.values() if not any(one in text for one in tolerated)]
        assert not others, f"{len(others)} calls failed: {sorted(set(others))[:3]}"


# gRPC's errors for a port where nothing listens.
AWAY = ("failed to connect to all addresses", "Connection refused", "connections to all backends failing")


@pytest.mark.parametrize("count", [1, 3])
def test_a_stopping_member_finishes_its_calls(tmp_path, count):
    with Cluster(tmp_path, ("ours",) * count, extra=PATIENT) as cluster:
        calls = Calls(cluster.members)
        for number, member in enumerate(cluster.members * (2 if count == 1 else 1)):
            time.sleep(0.7)
            reason = signal.SIGINT if number % 2 else signal.SIGTERM
            member.process.send_signal(reason)
            assert member.process.wait(60) == -reason
            member.start()
        time.sleep(0.3)
        calls.check(cluster.members[0], AWAY)


def test_calls_succeed_during_leadership_transfers(tmp_path):
    with Cluster(tmp_path, extra=PATIENT) as cluster:
        calls = Calls(cluster.members)
        for _ in range(6):
            time.sleep(0.3)
            leader = cluster.leader()
            to = cluster.members[(cluster.members.index(leader) + 1) % 3]
            retry(lambda: cluster.move_leader(to))
        calls.check(cluster.members[0])


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.depends_on_time("a removed member learns the results of its clients' writes only for another second", only=INTERRUPTED)
def test_a_removed_member_finishes_its_calls(tmp_path, leads):
    with Cluster(tmp_path) as cluster:
        leader = cluster.leader()
        gone = leader if leads else next(member for member in cluster.members if member is not leader)
        number = format(cluster.id(gone), "x")
        calls = Calls(list(cluster.members))
        time.sleep(1)
        cluster.members.remove(gone)

        def remove():
            # An earlier attempt may have succeeded, although its response was lost.
            done = cluster.ctl("member", "remove", number, member=cluster.members[0], check=False)
            assert done.returncode == 0 or "member not found" in done.stderr, done.stderr

        retry(remove)
        assert gone.process.wait(60) == 0
        calls.check(cluster.members[0], AWAY)


def test_streams_and_waiting_locks_do_not_delay_a_stop(tmp_path):
    """Watches and calls that wait for a lock may never end, so the member ends them. It also deletes the key of a waiting call:
    after a restart the key could get the lock, and no client would release it."""
    # With this flag, the request timeout is 25 s.
    with harness.Member(tmp_path / "m", extra=["--election-timeout", "10000"]) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            ended, hold = threading.Event(), threading.Event()

            def requests():
                yield field(1, field(1, b"a"))
                hold.wait(60)

            watch = channel.stream_stream("/etcdserverpb.Watch/Watch")(requests())
            next(watch)
            held = fields(unary(channel, "/v3lockpb.Lock/Lock", field(1, b"lock")))
            waiting = channel.unary_unary("/v3lockpb.Lock/Lock").future(field(1, b"lock"))
            waiting.add_done_callback(lambda _: ended.set())
            harness.wait_for(lambda: len(member.all_keys()) == 2)
            member.process.send_signal(signal.SIGTERM)
            try:
                member.process.wait(15)
            except subprocess.TimeoutExpired:
                pytest.fail("the stop waits for streams")
            assert ended.wait(30) and "server stopped" in waiting.exception().details()
            hold.set()
        member.start()
        key = dict(held)[2]
        assert [harness.base64.b64decode(pair["key"]) for pair in member.all_keys()] == [key]
