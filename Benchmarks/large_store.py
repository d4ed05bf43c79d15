"""Measures large stores of 15 KB values, half of which are history: a cold list, and puts beside compactions."""

import contextlib
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

import load
import machine
from cases import Case, Options, needs_our, needs_peer
from members import PATIENCE_SECONDS, Member, post, quota_for, started
from ratios import Figures, interleave, summary

Steps = Iterator[tuple[str, float]]
VALUE_BYTES = 15_000
# With its share of the pages.
ROW_BYTES = 16_400
LISTED_KEYS = 20_000
LIGHT_RATE = 500
COMPACTIONS = 5
COMPACTION_SECONDS = 120


class Progress(NamedTuple):
    revision: int
    time: float

    def rate(self, since: "Progress") -> float:
        return (self.revision - since.revision) / (self.time - since.time)


@dataclass(frozen=True)
class Store:
    member: Member
    options: Options
    keys: int

    def gigabytes(self) -> float:
        return self.member.database.stat().st_size / 1e9

    def reach(self, revision: int = 0) -> Progress:
        return Progress(self.member.reach(revision), time.monotonic())

    def writes(self, seconds: float = load.ENDLESS, rate: int = 0) -> contextlib.AbstractContextManager[load.Run]:
        """Puts all keys in turn; without a rate, as fast as the member takes them."""
        flags = {"keys": self.keys, "value_bytes": VALUE_BYTES, "connections": 12, "in_flight": 200, "rate": rate}
        return load.running(self.options.load, "put", [self.member], seconds, **flags)

    def put(self, seconds: float, rate: int = 0) -> Figures:
        with self.writes(seconds, rate) as run, machine.sampling(self.member.heap_megabytes, 0.1) as heaps:
            figures = run.figures()
        if figures["failed"]:
            print(f"{self.member.program}: {figures['failed']} puts have failed")
        return figures | {"heap": max(heaps)}

    def fill(self) -> float:
        """Waits until each key is written twice, and returns the rate of the second time."""
        once = self.reach(self.keys)
        return self.reach(once.revision + self.keys).rate(once)

    def compact(self, revision: int, patience: float) -> float:
        """Returns the seconds until the space is free."""
        begun = time.monotonic()
        with self.member.connect(patience) as connection:
            post(connection, "kv/compaction", revision=revision, physical=True)
        return time.monotonic() - begun

    def list_keys(self) -> tuple[float, float]:
        """The seconds of a list, and the member's waits for the disk for each value."""
        before = machine.major_faults(self.member.process.pid)
        seconds, _ = machine.cost([
            self.options.ours.with_name("etcdctl"), f"--endpoints={self.member.endpoint}", "get", "", "--prefix", f"--limit={LISTED_KEYS}",
            "--stream", f"--command-timeout={PATIENCE_SECONDS}s"])
        return seconds, (machine.major_faults(self.member.process.pid) - before) / min(self.keys, LISTED_KEYS)


def beyond_memory(store: Store) -> Steps:
    seconds = store.options.seconds
    with store.writes():
        store.fill()
    yield "file, GB", store.gigabytes()
    store.member.stop()
    store.member.start_cold()
    cold, waits = store.list_keys()
    yield "cold list, s", cold
    yield "… as a multiple of the cached list", cold / store.list_keys()[0]
    yield "… waits for the disk for each value", waits
    light = store.put(2 * seconds, LIGHT_RATE)
    full = store.put(seconds)
    yield "puts/s", full["rate"]
    with ThreadPoolExecutor(1) as thread:
        # This removes the first revision of half of the keys.
        compaction = thread.submit(store.compact, store.keys * 3 // 2, PATIENCE_SECONDS)
        disturbed = store.put(seconds)
        yield "… share during a compaction", disturbed["rate"] / full["rate"]
        yield "… heap then, as a multiple", disturbed["heap"] / full["heap"]
        yield f"p99 of {LIGHT_RATE} puts/s, ms", light["p99"] / 1000
        yield "… during the compaction, ms", store.put(2 * seconds, LIGHT_RATE)["p99"] / 1000
        with store.writes(rate=LIGHT_RATE):
            yield "compaction, s", compaction.result()
    yield "file afterwards, GB", store.gigabytes()


def share(store: Store) -> Steps:
    with store.writes() as run:
        undisturbed = store.fill()
        yield "undisturbed puts/s", undisturbed
        yield "file, GB", store.gigabytes()
        begun = store.reach()
        with contextlib.suppress(TimeoutError):
            store.compact(begun.revision, COMPACTION_SECONDS)
        ended = store.reach()
        run.check_running()
    yield "share of the rate during the compaction", ended.rate(begun) / undisturbed
    yield f"compaction, up to {COMPACTION_SECONDS} s", ended.time - begun.time
    yield "file afterwards, GB", store.gigabytes()


def level(store: Store) -> Steps:
    with store.writes():
        rate = max(1, round(store.fill() / 2))
    yield "puts/s asked for", rate
    yield "file, GB", store.gigabytes()
    with store.writes(rate=rate):
        begun = store.reach()
        compacted = 0
        for number in range(COMPACTIONS):
            compacted = store.reach(max(compacted + 1, begun.revision + number * store.keys)).revision
            store.compact(compacted, COMPACTION_SECONDS)
            yield f"… after compaction {number + 1}", store.gigabytes()
        yield "puts/s reached", store.reach().rate(begun)


def measure(steps: Callable[[Store], Steps], options: Options, program: Path) -> Figures:
    """The other program may give up at these sizes, which is a result and no failure."""
    figures: Figures = {}
    with started([program], options.directory, [quota_for(options.gigabytes)]) as cluster:
        try:
            for name, value in steps(Store(cluster.members[0], options, keys=max(2, int(options.gigabytes * 1e9 / ROW_BYTES / 2)))):
                figures[name] = value
        except OSError as error:
            if program == options.ours:
                raise
            print(f"{program} has given up in a round: {error}")
        finally:
            # Rounds take minutes, and a failure of a later step or round must not lose their figures.
            print(f"One round of {program}:", "; ".join(f"{name}: {value:,.2f}" for name, value in figures.items()), flush=True)
    return figures


def compare(steps: Callable[[Store], Steps], options: Options) -> None:
    sides = interleave(options.programs, partial(measure, steps, options), options.rounds)
    for program, rounds in zip(options.programs, sides, strict=True):
        print(f"{program}\n{summary(rounds)}\n")


CASES = {
    "large-store": Case(
        "a cold list and a compaction in a store beyond the memory", partial(compare, beyond_memory),
        {"rounds": 1, "gigabytes": 30, "seconds": 15}, [needs_peer, needs_our("etcdctl")]),
    "compaction-share": Case(
        "the rate of puts during a compaction", partial(compare, share), {"rounds": 7, "gigabytes": 5.5}, [needs_peer]),
    "compaction-level": Case(
        "the size of the file over five compactions", partial(compare, level), {"rounds": 7, "gigabytes": 2.2}, [needs_peer]),
}
