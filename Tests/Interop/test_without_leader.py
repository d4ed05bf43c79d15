"""Tests the errors that clients get while the cluster has no leader, loses its leader, or a member cannot reach it. The texts are
etcd's."""

import threading
import urllib.request

import grpc
import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, retry
from network import PartitionedCluster, Relay
from support.rpc import field

KEY = field(1, b"k") + field(2, b"v")
NEEDS_LEADER = (("hasleader", "true"),)


def answer(member, path, request, seconds=60, metadata=()):
    """The code and the text of a call's error; None if the call succeeds."""
    with grpc.insecure_channel(member.endpoint) as channel:
        try:
            channel.unary_unary(path)(request, timeout=seconds, metadata=metadata)
            return None
        except grpc.RpcError as error:
            return error.code(), error.details()


def stream(member, path, request, metadata):
    """Opens a stream with one request, and reads the first response. The stream stays open until `done` is set."""
    channel = grpc.insecure_channel(member.endpoint)
    done = threading.Event()

    def requests():
        yield request
        done.wait(60)

    call = channel.stream_stream(path)(requests(), metadata=metadata)
    first = next(call)
    return channel, call, done, first


def leaderless(cluster, member):
    assert cluster.status(member).get("leader", "0") == "0"


def test_requests_that_require_a_leader_fail_without_one(tmp_path):
    """Streams that require a leader end three election timeouts after the cluster has lost it. Other streams stay open."""
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        alone = cluster.members[0]
        grant = alone.post("/v3/lease/grant", {"TTL": "600"})[1]
        watch = field(1, field(1, b"k"))
        keep = field(1, int(grant["ID"]))
        cases = [("/etcdserverpb.Watch/Watch", watch), ("/etcdserverpb.Lease/LeaseKeepAlive", keep)]
        needing = [stream(alone, path, request, NEEDS_LEADER) for path, request in cases]
        content = stream(alone, "/etcdserverpb.Watch/Watch", watch, ())
        for member in cluster.members[1:]:
            member.kill()
        retry(lambda: leaderless(cluster, alone))
        for channel, call, done, _ in needing:
            with pytest.raises(grpc.RpcError) as caught:
                next(call)
            assert (caught.value.code(), caught.value.details()) == (
                grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
            done.set()
            channel.close()
        channel, call, done, _ = content
        assert call.is_active()
        done.set()
        channel.close()
        # New streams that require a leader are refused at once, and so are calls.
        for path, request in cases:
            with grpc.insecure_channel(alone.endpoint) as channel, pytest.raises(grpc.RpcError) as caught:
                next(channel.stream_stream(path)(iter([request]), timeout=30, metadata=NEEDS_LEADER))
            assert caught.value.details() == "etcdserver: no leader"
        for path, request in [("/etcdserverpb.KV/Put", KEY), ("/etcdserverpb.KV/Range", field(1, b"k"))]:
            assert answer(alone, path, request, metadata=NEEDS_LEADER) == (
                grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
        # A linearizable read without this field needs a leader, too. It does not wait for its timeout, because another member may
        # be able to serve it.
        assert answer(alone, "/etcdserverpb.KV/Range", field(1, b"k")) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")


def test_metrics_and_health_are_served_before_the_first_election(tmp_path):
    """Otherwise Kubernetes would restart a member that waits for the others."""
    port = harness.free_port()
    cluster = Cluster(tmp_path, kinds=("ours", "ours"), extra=["--listen-metrics-urls", f"http://127.0.0.1:{port}"])

    def page(path):
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=10) as response:
            return response.read().decode()

    try:
        cluster.members[0].start(wait=False)
        retry(lambda: page("/livez"))
        assert "\netcd_server_has_leader 0\n" in page("/metrics")
    finally:
        cluster.members[0].kill()


def test_a_restarted_survivor_serves_reads_and_snapshots(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        alone = cluster.members[0]
        alone.put("k", "v")
        cluster.wait_equal()
        for member in cluster.members:
            member.kill()
        alone.start(wait=False)

        def read():
            assert alone.post("/v3/kv/range", {"key": harness.b64("k"), "serializable": True})[1]["count"] == "1"

        retry(read)
        leaderless(cluster, alone)
        with grpc.insecure_channel(alone.endpoint) as channel:
            pieces = list(channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=60))
        assert sum(map(len, pieces)) > 16384
        assert answer(alone, "/etcdserverpb.KV/Range", field(1, b"k")) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
        cluster.members[1].start(wait=False)
        retry(lambda: alone.put("k", "w"))


class OneWayRelay(Relay):
    """Serves requests for streams, but refuses posted messages while `gagged` is not empty."""

    gagged = frozenset()

    def serve(self, connection):
        import socket

        head = connection.recv(4, socket.MSG_PEEK)
        if self.gagged and head == b"POST":
            return connection.close()
        super().serve(connection)


class OneWayCluster(PartitionedCluster):
    def make(self, kind):
        member = super().make(kind)
        member.relay.listener.close()
        member.relay = OneWayRelay(member.peer)
        return member


def test_a_timeout_names_a_lost_connection(tmp_path):
    """The follower receives the leader's messages, but its own messages get lost."""
    with OneWayCluster(tmp_path) as cluster:
        leader = cluster.leader()
        mute = next(member for member in cluster.members if member is not leader)
        answer(mute, "/etcdserverpb.KV/Put", KEY)
        for member in cluster.members:
            if member is not mute:
                # The others can neither read the follower's streams nor receive its posts.
                member.relay.gagged = frozenset(["*"])
                mute.relay.block({cluster.ids[member.name]})
        mute.relay.block({cluster.ids[member.name] for member in cluster.members if member is not mute})

        def attempt():
            assert answer(mute, "/etcdserverpb.KV/Put", KEY) == (
                grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out, possibly due to connection lost")

        # An election among the others is another reason.
        retry(attempt)
