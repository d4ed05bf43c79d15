"""Measures the processor time of each process for an event with 10,000 watchers, and what each read replica costs the leader.

    python Benchmarks/replicas.py --ours .build/release/etcd [--watchers 10000] [--replicas 3] [--events 100] [--calls 2000] [--rounds 3]

Three voters get one replica after the other. One machine cannot show a gain, so the last lines calculate it for ten replicas with a
machine each. Calls are made one at a time, the worst case: under load, one message to a replica carries many entries. The time that
a process uses while it is idle is subtracted.
"""

import argparse
import os
import selectors
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from bench import field, thread_nanoseconds
from client_api import MARK, PUT, Link, watchers_on
from cluster import Cluster, ClusterMember

RANGE = b"/etcdserverpb.KV/Range"
# A stream of a client carries this many watchers.
WATCHERS_PER_STREAM = 100
CALCULATED_REPLICAS = 10


class Meter:
    """Measures the processor time of all members, in microseconds."""

    def __init__(self, members: list[ClusterMember], rounds: int) -> None:
        self.members, self.rounds = list(members), rounds
        self.pids = [member.process.pid for member in members if member.process]
        spent, seconds = self.during(lambda: time.sleep(3))
        self.idle_per_second = [one / seconds for one in spent]

    def during(self, work: Callable[[], None]) -> tuple[list[float], float]:
        before, begun = [thread_nanoseconds(pid) for pid in self.pids], time.monotonic()
        work()
        after, seconds = [thread_nanoseconds(pid) for pid in self.pids], time.monotonic() - begun
        pairs = zip(before, after, strict=True)
        return [sum(spent - old.get(thread, 0) for thread, spent in new.items()) / 1000 for old, new in pairs], seconds

    def per_step(self, step: Callable[[], None], count: int) -> list[float]:
        """The time of each member for one step: the median of the rounds."""
        def work() -> None:
            for _ in range(count):
                step()

        rounds = []
        for _ in range(self.rounds):
            spent, seconds = self.during(work)
            rounds.append([(one - idle * seconds) / count for one, idle in zip(spent, self.idle_per_second, strict=True)])
        return [statistics.median(column) for column in zip(*rounds, strict=True)]


def call(link: Link, path: bytes, request: bytes) -> None:
    link.send(link.call(path, request))
    link.wait_ends(1)


def calls(meter: Meter, member: ClusterMember, path: bytes, request: bytes, count: int) -> list[float]:
    link = Link(member.client)
    figures = meter.per_step(lambda: call(link, path, request), count)
    link.close()
    return figures


def events(meter: Meter, serving: list[ClusterMember], watchers: int, count: int) -> list[float]:
    """Spreads the watchers of one key over the serving members, and waits after each put at the leader until all have its event."""
    streams = max(1, watchers // len(serving) // WATCHERS_PER_STREAM)
    each = watchers // len(serving) // streams
    links = [link for member in serving for link in watchers_on(member, each * streams, streams, lambda _: b"watched")]
    writer, selector = Link(meter.members[0].client), selectors.DefaultSelector()
    for link in links:
        selector.register(link.socket, selectors.EVENT_READ, link)

    def event() -> None:
        call(writer, PUT, field(1, b"watched") + field(2, MARK))
        missing = each * len(links)
        while missing > 0:
            ready = selector.select(60)
            if not ready:
                raise SystemExit(f"{missing} watchers have not got their event")
            missing -= sum(key.data.count(MARK) for key, _ in ready)

    figures = meter.per_step(event, count)
    selector.close()
    for link in links + [writer]:
        link.close()
    return figures


def show(name: str, figures: list[float]) -> list[float]:
    print(f"{name:58}" + "".join(f"{one:10.0f}" for one in figures), flush=True)
    return figures


def measure(cluster: Cluster, options: argparse.Namespace) -> None:
    leader = cluster.leader()
    term = cluster.status(leader)["raftTerm"]
    members = [leader] + [member for member in cluster.members if member is not leader]
    print(f"{'processor time in µs':58}" + "".join(f"{name:>10}" for name in ["leader", "follower", "follower", "replicas…"]))
    # The leader's times by the number of replicas.
    idle, puts, reads = [], [], []
    for count in range(options.replicas + 1):
        if count > 0:
            replica = cluster.add("ours", learner=True, start=False)
            replica.extra.append("--read-replica")
            members.append(replica.start())
        meter = Meter(members, options.rounds)
        idle.append(show(f"{count} replicas: an idle second", meter.idle_per_second)[0])
        put = show("  a put at the leader", calls(meter, leader, PUT, field(1, b"k") + field(2, b"v" * 256), options.calls))
        puts.append(put[0])
        reads.append(show("  a linearizable read at the last member", calls(meter, members[-1], RANGE, field(1, b"k"), options.calls))[0])
        serving, where = (members[3:], "the replicas") if count else (members, "the voters")
        event = show(f"  an event for {options.watchers} watchers on {where}", events(meter, serving, options.watchers, options.events))
        if count == 0:
            busiest_voter = max(event)
        if count == 1:
            entry, watchers = put[3], event[3] - put[3]
    if cluster.status(leader)["raftTerm"] != term:
        raise SystemExit("the leader has changed, so the figures are wrong")

    print(f"\nThe leader's time in µs, fitted to a line: without replicas, for each replica, and with {CALCULATED_REPLICAS}")
    calculated = {}
    for name, times in (("an idle second", idle), ("a put", puts), ("a linearizable read at another member", reads)):
        slope, base = statistics.linear_regression(range(len(times)), times)
        calculated[name] = show(f"  {name}", [base, slope, base + CALCULATED_REPLICAS * slope])[2]
    replica_time = entry + watchers / CALCULATED_REPLICAS
    print(
        f"\nAn event for {options.watchers} watchers costs the busiest of three voters {busiest_voter:.0f} µs. Calculated for "
        f"{CALCULATED_REPLICAS} replicas, it costs each of them {replica_time:.0f} µs and the leader {calculated['a put']:.0f} µs: "
        f"{busiest_voter / max(replica_time, calculated['a put']):.1f} times the events for the same time of the busiest process.")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    for name, default in (("watchers", 10_000), ("replicas", 3), ("events", 100), ("calls", 2000), ("rounds", 3)):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    if min(options.replicas, options.events, options.calls, options.rounds) < 1 or options.watchers < max(3, options.replicas):
        parser.error("all numbers must be positive, and each member needs a watcher")
    harness.OURS = os.path.abspath(options.ours)
    with tempfile.TemporaryDirectory() as folder:
        with Cluster(Path(folder), extra=["--max-learners", str(options.replicas)], ceiling=False) as cluster:
            measure(cluster, options)


if __name__ == "__main__":
    main()
