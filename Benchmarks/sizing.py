"""Measures what a member needs for its keys, for its clients, and for the nodes of Kubernetes."""

import contextlib
import ipaddress
import statistics
import time

import load
import machine
import wire
from cases import Case, Options
from members import quota_for, started
from ratios import interleave

VALUE_BYTES = 1000
# With its share of the pages.
ROW_BYTES = 2048


def starts(options: Options) -> None:
    def restart(keeps_index: bool) -> tuple[float, float]:
        member.stop()
        if not keeps_index:
            (member.data / "member/key-index").unlink()
        return member.start_cold(), member.heap_megabytes()

    keys = int(options.gigabytes * 1e9 / ROW_BYTES)
    with started([options.ours], options.directory, [quota_for(options.gigabytes), "--snapshot-count=100"]) as cluster:
        member = cluster.members[0]
        member.fill(b"/registry/pods/default/pod-%09d", keys, VALUE_BYTES)
        load.displace_entries(options.load, member)
        print(f"{keys:,} keys in {member.database.stat().st_size / 1e6:,.0f} MB")
        for kind, rounds in zip(("with", "without"), interleave([True, False], restart, options.rounds), strict=True):
            seconds, heap = map(statistics.median, zip(*rounds, strict=True))
            print(f"{kind} the saved key index: {seconds:.2f} s, {heap:.0f} MB of heap")


def clients(options: Options) -> None:
    """Each client has a loopback address of its own, and has made one put."""
    with started([options.ours], options.directory) as cluster:
        before = cluster.heap_megabytes()
        for number in range(options.count):
            link = wire.Link(cluster.members[0].port, source=str(ipaddress.ip_address("127.1.0.1") + number))
            cluster.enter_context(contextlib.closing(link))
            link.call(wire.PUT, wire.field(1, b"client") + wire.field(2, b"v"))
        print(f"{(cluster.heap_megabytes() - before) * 1000 / options.count:.1f} KB of heap for each client")


def threads(options: Options) -> None:
    """The second half of the load counts. In it, the members also compact what the first half has left, as for an API server."""
    for size in (1, 3):
        with started([options.ours] * size, options.directory) as cluster:
            flags = {"keys": options.count, "connections": 12, "in_flight": min(1000, options.count)}
            with load.running(options.load, "txn", cluster.members, load.ENDLESS, **flags) as run:
                time.sleep(options.seconds)
                leader = cluster.leader()
                leader.call("kv/compaction", revision=leader.revision())
                first = leader.revision()
                before = machine.thread_nanoseconds(leader.process.pid)
                time.sleep(options.seconds)
                writes = leader.reach(first + 1) - first
                spent = machine.thread_nanoseconds(leader.process.pid) - before
                run.check_running()
        costs = ", ".join(f"{name} {nanoseconds / writes / 1000:.1f}" for name, nanoseconds in spent.most_common(5))
        print(f"The leader of {size}: {writes / options.seconds:,.0f} renewals/s; µs for each: {costs}")


CASES = {
    "start": Case("time and heap of a cold start, with and without the saved key index", starts, {"rounds": 3, "gigabytes": 1}),
    "client-memory": Case("the heap for COUNT connected clients", clients, {"count": 10_000}),
    "threads": Case("the time of each thread for a renewal, with COUNT nodes", threads, {"seconds": 20, "count": 100_000}),
}
