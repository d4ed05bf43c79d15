"""Measures members under a closed loop, which makes a call whenever another has ended."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

import load
import pages
from cases import Case, Options, needs_peer, needs_tools
from members import Cluster, Member, b64, post, started
from ratios import Figures, Row, interleave


@dataclass(frozen=True)
class Work:
    title: str
    workload: str
    connections: int
    in_flight: int
    keys: int = 10_000
    value_bytes: int = 256
    members: int = 1
    at_follower: bool = False
    # They write at the leader.
    light_writers: int = 0
    # Whether the low-rate writers have the address of the load, which makes them one caller with it.
    shares_address: bool = False
    # Between any two members.
    round_trip_seconds: float = 0
    # For clients and peers. The load generator has no TLS, so h2load puts one key.
    has_tls: bool = False


WORKS = {
    "put-1": Work("puts, one at a time", "put", 1, 1),
    "get-1": Work("gets, one at a time", "get", 1, 1, keys=500),
    "put-100x10": Work("puts, 100 × 10", "put", 100, 1000),
    "put-1000x1": Work("puts, 1,000 × 1", "put", 1000, 1000),
    "get-100x10": Work("gets, 100 × 10", "get", 100, 1000),
    "pods": Work("transactions of 15 KB", "txn", 12, 200, keys=5000, value_bytes=15_000),
    "pods-beside-light": Work(
        "15 KB transactions, with 8 low-rate writers", "txn", 12, 200, keys=5000, value_bytes=15_000, light_writers=8),
    "three-put-1": Work("3 members: puts, one at a time", "put", 1, 1, members=3),
    "three-put-100x10": Work("3 members: puts, 100 × 10", "put", 100, 1000, members=3),
    "three-watch-100": Work("3 members: puts with 100 watchers", "watch", 12, 100, value_bytes=500, members=3, at_follower=True),
    "tls-put-1": Work("TLS, 3 members: puts, one at a time", "put", 1, 1, members=3, has_tls=True),
    "tls-put-100x10": Work("TLS, 3 members: puts, 100 × 10", "put", 100, 1000, members=3, has_tls=True),
    "tls-15kb": Work("TLS, 3 members: puts of 15 KB", "put", 12, 192, value_bytes=15_000, members=3, has_tls=True),
}
# These run only if --cases names them. Creating the keys of the nodes takes minutes.
MORE_WORKS = {
    "pods-beside-own-light": replace(
        WORKS["pods-beside-light"], title="15 KB transactions, with 8 low-rate writers at the same address", shares_address=True),
    "follower-beside-light": replace(
        WORKS["pods-beside-light"], title="3 members: 15 KB at a follower, with 8 low-rate writers", keys=1000, members=3,
        at_follower=True),
    "far-put-100x10": replace(WORKS["three-put-100x10"], title="30 ms apart: puts, 100 × 10", round_trip_seconds=0.03),
    "far-pods": replace(WORKS["pods"], title="30 ms apart: transactions of 15 KB", keys=1000, members=3, round_trip_seconds=0.03),
    "far-pods-beside-light": replace(
        WORKS["pods-beside-light"], title="30 ms apart: 15 KB, with 8 low-rate writers", keys=1000, members=3, round_trip_seconds=0.03),
    "nodes-100k": Work("renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500),
    "nodes-1m": Work("renewals of 1,000,000 nodes", "txn", 12, 1000, keys=1_000_000, value_bytes=500),
    "three-nodes-100k": Work("3 members: renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500, members=3),
}


def write_lightly(member: Member, number: int, shares_address: bool, stop: threading.Event) -> list[float]:
    """Puts a small key every 80 ms, and returns the latencies. With an address of its own, it is a client of its own."""
    waits: list[float] = []
    with member.connect(source="127.0.0.1" if shares_address else f"127.0.0.{number + 2}") as connection:
        time.sleep(number / 100)
        while not stop.wait(0.08) or not waits:
            begun = time.monotonic()
            post(connection, "kv/put", key=b64(b"light%d" % number), value=b64(b"x"))
            waits.append(time.monotonic() - begun)
    return waits


def costs(cluster: Cluster, seconds_before: float, figures: Figures) -> Figures:
    return figures | {"processor": (cluster.processor_seconds() - seconds_before) / figures["calls"], "heap": cluster.heap_megabytes()}


def measure(work: Work, options: Options, cluster: Cluster) -> Figures:
    leader = cluster.leader()
    if work.has_tls:
        before = cluster.processor_seconds()
        return costs(cluster, before, load.put_with_tls(leader, work.value_bytes, work.connections, work.in_flight, options.seconds))
    target = cluster.followers()[0] if work.at_follower else leader
    flags = {"keys": work.keys, "value_bytes": work.value_bytes, "connections": work.connections, "in_flight": work.in_flight}
    stop = threading.Event()
    with load.running(options.load, work.workload, [target], options.seconds, watchers=100, **flags) as run, ThreadPoolExecutor(64) as pool:
        before = cluster.processor_seconds()
        writers = [pool.submit(write_lightly, leader, number, work.shares_address, stop) for number in range(work.light_writers)]
        try:
            figures = costs(cluster, before, run.figures())
        finally:
            stop.set()
    if waits := sorted(wait for writer in writers for wait in writer.result()):
        figures["light"] = waits[len(waits) * 95 // 100]
    return figures


def compare(work: Work, options: Options) -> Row:
    shape = (options.directory, (), work.round_trip_seconds, work.has_tls)
    with started([options.ours] * work.members, *shape) as ours, started([options.peer] * work.members, *shape) as theirs:
        row = Row(work.title, *interleave([ours, theirs], partial(measure, work, options), options.rounds))
    print(pages.full_line(row))
    return row


def case(work: Work) -> Case:
    needs = [needs_peer, needs_tools("h2load")] if work.has_tls else [needs_peer]
    return Case(work.title, partial(compare, work), {"rounds": pages.ROUNDS, "seconds": 2}, needs, pages.FULL_HEAD)


CASES = {name: case(work) for name, work in WORKS.items()}
MORE_CASES = {name: case(work) for name, work in MORE_WORKS.items()}
