"""Breaks the connection over which a new member gets the leader's snapshot."""

import socket

import pytest

from cluster import ELECTION, retry
from network import PartitionedCluster, Relay


class CuttingRelay(Relay):
    """Breaks the first connection that has passed on four megabytes. Only snapshots are that large in this test."""

    def __init__(self, target):
        self.has_cut = False
        super().__init__(target)

    def pump(self, source, sink):
        passed = 0
        try:
            while not self.has_cut and (piece := source.recv(65536)):
                sink.sendall(piece)
                passed += len(piece)
                if passed > 4 << 20:
                    self.has_cut = True
                    source.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
        super().pump(source, sink)


class GrowingCluster(PartitionedCluster):
    def make(self, kind):
        member = super().make(kind)
        if kind == "ours":
            member.extra += ["--snapshot-catchup-entries", "1"]
        if self.count > 2:
            member.relay.close()
            member.relay = CuttingRelay(member.peer)
        return member


@pytest.mark.parametrize("kind", ["ours", "go"])
@pytest.mark.depends_on_time("a leader that is elected meanwhile sends a snapshot of its own", only=["another leader", *ELECTION])
def test_a_snapshot_survives_a_broken_connection(tmp_path, kind):
    """Our members get the rest over another connection. Go's get a new snapshot."""
    with GrowingCluster(tmp_path, ("ours", "ours"), extra=["--snapshot-count", "5"], ceiling=kind == "go") as cluster:
        first = cluster.members[0]
        for number in range(12):
            first.put(f"large-{number}", str(number % 10) * 1_000_000)
        for number in range(10):
            first.put("small", str(number))

        def state():
            """The term, and how often the first two members have begun and continued to send a snapshot."""
            sent = "".join(member.log() for member in cluster.members[:2])
            return cluster.status(first)["raftTerm"], *(
                sent.count(f'"{how} database snapshot"') for how in ("sending", "continuing to send"))

        term, *before = state()
        joined = cluster.add(kind)
        cluster.wait_equal(60)
        assert joined.relay.has_cut
        last, *after = retry(state)
        assert last == term, "another leader was elected"
        begun, continued = (new - old for new, old in zip(after, before))
        assert (begun, continued > 0) == ((1, True) if kind == "ours" else (2, False))
