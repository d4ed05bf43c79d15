"""Measures the processor time of each process for an event with 10,000 watchers, and what each read replica costs the leader.

Three voters get one replica after the other. One machine cannot show a gain, so the last lines calculate it for ten replicas with a
machine each. Calls are made one at a time, the worst case: under load, one message to a replica carries many entries. The time that
a process uses while it is idle is subtracted.
"""

import contextlib
import statistics
import time
from collections.abc import Callable, Sequence

from cases import Case, Options
from members import Cluster, Member, started
from ratios import spread
from wire import PUT, RANGE, WATCH, Link, field

REPLICAS = 3
# The events and the calls of a round.
EVENTS = 30
CALLS = 600
# A stream of a client carries this many watchers.
WATCHERS_PER_STREAM = 100
CALCULATED_REPLICAS = 10

# For each member, its microseconds in each round.
Times = Sequence[Sequence[float]]


class Meter:
    """Measures the processor time of all members, in microseconds."""

    def __init__(self, members: list[Member], rounds: int) -> None:
        self.members, self.rounds = list(members), rounds
        spent, seconds = self.during(lambda: time.sleep(3))
        self.idle_per_second = [one / seconds for one in spent]

    def during(self, work: Callable[[], None]) -> tuple[list[float], float]:
        before, begun = [member.processor_seconds() for member in self.members], time.monotonic()
        work()
        after, seconds = [member.processor_seconds() for member in self.members], time.monotonic() - begun
        return [(new - old) * 1e6 for old, new in zip(before, after, strict=True)], seconds

    def per_step(self, step: Callable[[], None], count: int) -> Times:
        def work() -> None:
            for _ in range(count):
                step()

        rounds = []
        for _ in range(self.rounds):
            spent, seconds = self.during(work)
            rounds.append([(one - idle * seconds) / count for one, idle in zip(spent, self.idle_per_second, strict=True)])
        return list(zip(*rounds, strict=True))


def calls(meter: Meter, member: Member, path: bytes, request: bytes, count: int) -> Times:
    with contextlib.closing(Link(member.port)) as link:
        return meter.per_step(lambda: link.call(path, request), count)


def events(meter: Meter, serving: list[Member], watchers: int, count: int) -> Times:
    """Spreads the watchers of one key over the serving members, and waits after each put at the leader until all have its event."""
    streams = max(1, watchers // len(serving) // WATCHERS_PER_STREAM)
    each = max(1, watchers // len(serving) // streams)
    links = [Link(member.port) for member in serving for _ in range(streams)]
    writer = Link(meter.members[0].port)
    for link in links:
        link.send(WATCH, [field(1, field(1, b"watched"))] * each)
        link.receive(each)

    def event() -> None:
        writer.call(PUT, field(1, b"watched") + field(2, b"an event"))
        for link in links:
            link.receive(each)

    figures = meter.per_step(event, count)
    for link in links + [writer]:
        link.close()
    return figures


def show(name: str, times: Times) -> list[float]:
    """Returns the medians."""
    print(f"{name:58}" + "".join(f"{spread(rounds):>24}" for rounds in times))
    return [statistics.median(rounds) for rounds in times]


def measure(cluster: Cluster, options: Options) -> None:
    leader = cluster.leader()
    term = leader.status()["raftTerm"]
    members = [leader] + [member for member in cluster.members if member is not leader]
    print(f"{'processor time in µs':58}" + "".join(f"{name:>24}" for name in ["leader", "follower", "follower", "replicas…"]))
    # The leader's times by the number of replicas.
    idle, puts, reads = [], [], []
    for count in range(REPLICAS + 1):
        if count > 0:
            members.append(cluster.add_learner("--read-replica"))
            members[-1].wait_ready()
        meter = Meter(members, options.rounds)
        idle.append(show(f"{count} replicas: an idle second", [[one] for one in meter.idle_per_second])[0])
        put = show("  a put at the leader", calls(meter, leader, PUT, field(1, b"k") + field(2, b"v" * 256), CALLS))
        puts.append(put[0])
        reads.append(show("  a linearizable read at the last member", calls(meter, members[-1], RANGE, field(1, b"k"), CALLS))[0])
        serving, where = (members[3:], "the replicas") if count else (members, "the voters")
        event = show(f"  an event for {options.count} watchers on {where}", events(meter, serving, options.count, EVENTS))
        if count == 0:
            busiest_voter = max(event)
        if count == 1:
            entry, watchers = put[3], event[3] - put[3]
    if leader.status()["raftTerm"] != term:
        raise OSError("the leader has changed, so the figures are wrong")

    print(f"\nThe leader's time in µs, fitted to a line: without replicas, for each replica, and with {CALCULATED_REPLICAS}")
    calculated = {}
    for name, times in (("an idle second", idle), ("a put", puts), ("a linearizable read at another member", reads)):
        slope, base = statistics.linear_regression(range(len(times)), times)
        calculated[name] = show(f"  {name}", [[base], [slope], [base + CALCULATED_REPLICAS * slope]])[2]
    replica_time = entry + watchers / CALCULATED_REPLICAS
    print(
        f"\nAn event for {options.count} watchers costs the busiest of three voters {busiest_voter:.0f} µs. Calculated for "
        f"{CALCULATED_REPLICAS} replicas, it costs each of them {replica_time:.0f} µs and the leader {calculated['a put']:.0f} µs: "
        f"{busiest_voter / max(replica_time, calculated['a put']):.1f} times the events for the same time of the busiest process.")


def run(options: Options) -> None:
    with started([options.ours] * 3, options.directory, [f"--max-learners={REPLICAS}"]) as cluster:
        measure(cluster, options)


CASES = {"replicas": Case("processor time for an event to COUNT watchers, with read replicas", run, {"rounds": 7, "count": 10_000})}
