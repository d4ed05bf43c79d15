"""Runs many kinds of request, and prints a table: beside Go etcd, or beside the same program with a tenth of the size."""

import contextlib
import http.client
import re
import statistics
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import kinds_access
import kinds_lists
import kinds_upkeep
import kinds_watches
import kinds_writes
from cases import Case, Options, needs_our, needs_peer, needs_their, needs_tools
from members import Cluster, quota_for
from pods import LARGE, SMALL
from ratios import Figures, Row, interleave
from trial import STANDARD_COUNT, Group, Kind, Trial

GROUPS = [
    Group("pods", kinds_lists.OF_LARGE | kinds_watches.OF_LARGE | kinds_upkeep.kinds(LARGE), LARGE.fill_singly),
    Group("small", kinds_lists.OF_SMALL | kinds_watches.OF_SMALL | kinds_upkeep.kinds(SMALL), SMALL.fill_in_transactions),
    *kinds_watches.GROUPS,
    *kinds_writes.GROUPS,
    *kinds_access.GROUPS,
]
FAILURES = (OSError, subprocess.SubprocessError, http.client.HTTPException)
COMPARISON_HEAD = "| Kind | Ours, ms | Time ÷ Go | Processor time ÷ Go | Client busy |\n|---|---|---|---|---|"
GROWTH_HEAD = "| Kind | Work grows | ms | Time grows | Further heap, MB | Heap grows | Grows too fast |\n|---|---|---|---|---|---|---|"
# The processor's caches alone make a key of a larger store somewhat more expensive.
CLEARLY_FASTER = 2
# Smaller figures are noise, and count as these.
LEAST = {"seconds": 0.001, "heap": 2}


def selected(pattern: str) -> list[Group]:
    groups = []
    for group in GROUPS:
        kinds = {name: kind for name, kind in group.kinds.items() if re.search(pattern, f"{group.name}/{name}")}
        if kinds:
            groups.append(replace(group, kinds=kinds))
    return groups


@contextlib.contextmanager
def prepared(group: Group, program: Path, count: int, directory: Path, samples_heap: bool) -> Iterator[Trial]:
    with Cluster(directory, has_tls=group.has_tls) as cluster:
        cluster.flags = [quota_for(count / STANDARD_COUNT), *group.flags(cluster.folder)]
        cluster.prepare(program)
        cluster.start()
        trial = Trial(cluster, count, samples_heap)
        group.fill(trial)
        yield trial


def measure(kind: Kind, trial: Trial) -> Figures:
    if trial.samples_heap:
        # A process keeps memory that earlier work has freed, in which this kind's peak would hide.
        trial.member.stop()
        trial.start()
    try:
        kind(trial)
    except FAILURES as error:
        raise OSError(f"{trial.member.program}, --count={trial.count}: {error}") from error
    return trial.figures


def rows(options: Options, sides: Sequence[tuple[Path, int]], samples_heap: bool = False) -> Iterator[Row]:
    """A side is a program and its count. A kind that fails does not cost the others their rows."""
    failed = []
    for group in selected(options.kinds):
        with contextlib.ExitStack() as stack:
            trials = [stack.enter_context(prepared(group, program, count, options.directory, samples_heap)) for program, count in sides]
            for name, kind in group.kinds.items():
                title = f"{group.name}/{name}"
                try:
                    figures = interleave(trials, partial(measure, kind), options.rounds)
                except FAILURES as error:
                    print(f"{title} has failed: {error}", file=sys.stderr)
                    failed.append(title)
                else:
                    yield Row(title, *figures)
    if failed:
        raise OSError(f"no figures for {', '.join(failed)}")


def milliseconds(row: Row) -> str:
    median = row.medians("seconds")[0] * 1000
    return f"{median:,.{int(median < 100)}f}"


def compare(options: Options) -> None:
    print(COMPARISON_HEAD)
    done = []
    for row in rows(options, [(program, options.count) for program in options.programs]):
        print(f"| {row.title} | {milliseconds(row)} | {row.ratio('seconds')} | {row.ratio('processor')} | {row.medians('client')[0]:.0%} |")
        done.append(row)
    time, processor = (statistics.median(row.ratio(name).median for row in done) for name in ("seconds", "processor"))
    print(f"\nThe median of these {len(done)} kinds takes {time:.2f} of Go's time, and {processor:.2f} of its processor time.")


def growth_of(row: Row, name: str) -> float:
    full, tenth = (max(median, LEAST.get(name, 0)) for median in row.medians(name))
    return full / tenth


def growth(options: Options) -> None:
    print(GROWTH_HEAD)
    for row in rows(options, [(options.ours, options.count), (options.ours, options.count // 10)], samples_heap=True):
        work, time, heap = (growth_of(row, name) for name in ("work", "seconds", "heap"))
        marks = ", ".join(f"**{name}**" for name, factor in (("time", time), ("heap", heap)) if factor > CLEARLY_FASTER * work)
        print(f"| {row.title} | {work:.1f} | {milliseconds(row)} | {time:.1f} | {row.medians('heap')[0]:,.0f} | {heap:.1f} | {marks} |")


SIZES = {"rounds": 3, "count": STANDARD_COUNT}
OUR_NEEDS = [needs_our("etcdctl"), needs_our("etcdutl"), needs_tools("openssl")]
CASES = {
    "kinds": Case(
        "lists, watches, upkeep, leases and more, with COUNT keys of 2 KB", compare, SIZES,
        [*OUR_NEEDS, needs_peer, needs_their("etcdctl"), needs_their("etcdutl")]),
    "kinds-growth": Case("how their time and heap grow from a tenth of COUNT keys to all", growth, SIZES, OUR_NEEDS),
}
