"""Measures members in cgroups with a limit of memory. Needs root and version 1 of cgroups."""

import contextlib
import http.client
import itertools
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import full_load
import machine
import pages
from cases import Case, Options, needs_peer, needs_root, needs_their
from members import Cluster, Member, b64
from ratios import Figures, Row, interleave, spread

COLUMNS = ("Killed members", "Largest heap, MB", "Successful calls", "Failed calls")
HEAD = f"| Workload | Program | {' | '.join(COLUMNS)} |\n|---|---|" + "---|" * len(COLUMNS)
LARGE_VALUE = b64(os.urandom(1_000_000))
LARGE_KEYS = 30
# Go's guide to its garbage collector advises leaving 5 to 10 percent of a container's limit.
GO_SHARE = 0.9
DEADLINE_SECONDS = 5


def own_group() -> Path | None:
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return Path(f"/sys/fs/cgroup/memory{path}")
    return None


def needs_groups(_: Options) -> str:
    return "" if own_group() else "version 1 of cgroups"


@contextlib.contextmanager
def confined(program: Path, size: int, mebibytes: int, directory: Path) -> Iterator[Cluster]:
    """A limit of 0 means none."""
    with Cluster(directory) as cluster:
        for _ in range(size):
            member = cluster.prepare(program)
            if not mebibytes:
                continue
            member.cgroup = Path(tempfile.mkdtemp(prefix="compare-", dir=own_group()))
            cluster.callback(member.cgroup.rmdir)
            (member.cgroup / "memory.limit_in_bytes").write_text(str(mebibytes << 20))
            (member.cgroup / "memory.swappiness").write_text("0")
            member.environment["GOMEMLIMIT"] = f"{int(mebibytes * GO_SHARE)}MiB"
        cluster.start()
        yield cluster


def was_killed(member: Member) -> bool:
    return member.cgroup is not None and "oom_kill 0" not in (member.cgroup / "memory.oom_control").read_text()


@dataclass
class Clients:
    """Counts the calls of a workload. Errors are allowed, because a member may refuse or be dead."""

    cluster: Cluster
    options: Options
    outcomes: list[bool]

    def call(self, member: Member, path: str, **body: object) -> None:
        try:
            member.call(path, DEADLINE_SECONDS, **body)
            self.outcomes.append(True)
        except (OSError, http.client.HTTPException):
            self.outcomes.append(False)
            time.sleep(0.1)

    def command(self, member: Member, *words: str) -> list[str]:
        return [str(self.options.peer.with_name("etcdctl")), f"--endpoints={member.endpoint}", *words]

    def run(self, member: Member, *words: str) -> None:
        try:
            result = subprocess.run(self.command(member, *words), capture_output=True, timeout=DEADLINE_SECONDS, check=False)
            self.outcomes.append(result.returncode == 0)
        except subprocess.TimeoutExpired:
            self.outcomes.append(False)

    def repeat(self, work: Callable[[Member, int], None], members: Sequence[Member] = ()) -> None:
        """Nine clients call `work` with their member and the number of the call."""
        end = time.monotonic() + self.options.seconds
        numbers = itertools.count()

        def client(member: Member) -> None:
            while time.monotonic() < end:
                work(member, next(numbers))

        with ThreadPoolExecutor(9) as threads:
            list(threads.map(client, itertools.islice(itertools.cycle(members or self.cluster.members), 9)))

    def put_large(self, member: Member, number: int) -> None:
        self.call(member, "kv/put", key=b64(b"/load/%d" % (number % LARGE_KEYS)), value=LARGE_VALUE)

    def put_new(self, member: Member, number: int) -> None:
        keys = [b"/load/%07d/" % ((number * 128 + one) * 7919 % 9999991) + b"k" * 240 for one in range(128)]
        self.call(member, "kv/txn", success=[{"request_put": {"key": b64(key)}} for key in keys])


def large_puts(clients: Clients) -> None:
    clients.repeat(clients.put_large)


def paused_follower(clients: Clients) -> None:
    paused = clients.cluster.followers()[0]
    paused.process.send_signal(signal.SIGSTOP)
    clients.repeat(clients.put_large, [member for member in clients.cluster.members if member is not paused])
    paused.process.send_signal(signal.SIGCONT)
    time.sleep(clients.options.seconds / 2)


def large_lists(clients: Clients) -> None:
    for number in range(LARGE_KEYS):
        clients.put_large(clients.cluster.members[0], number)
    clients.outcomes.clear()
    clients.repeat(lambda member, _: clients.run(member, "get", "--prefix", "/load/"))


def slow_watchers(clients: Clients) -> None:
    with contextlib.ExitStack() as stack:
        for member in clients.cluster.members * 3:
            # Nobody reads the pipe.
            watcher = stack.enter_context(subprocess.Popen(clients.command(member, "watch", "--prefix", "/load/"), stdout=subprocess.PIPE))
            stack.callback(watcher.kill)
        time.sleep(1)
        large_puts(clients)


def growing_keys(clients: Clients) -> None:
    clients.repeat(clients.put_new)
    clients.call(clients.cluster.members[0], "kv/deleterange", key=b64(b"/load/"), range_end=b64(b"/load0"))


def maintenance(clients: Clients) -> None:
    def work(member: Member, number: int) -> None:
        if number % 80 == 39:
            clients.run(member, "defrag")
        elif number % 80 == 79:
            clients.run(member, "snapshot", "save", str(clients.cluster.folder / f"{number}.db"))
        else:
            clients.put_large(member, number)

    clients.repeat(work)


WORKLOADS = {
    "puts of 1 MB": large_puts,
    "the same, while a follower is paused": paused_follower,
    "the same, with watchers that do not read": slow_watchers,
    "the same, with defragmentations and snapshots": maintenance,
    "lists of 30 MB": large_lists,
    "new keys, and then one delete of all": growing_keys,
}


def survive(workload: Callable[[Clients], None], options: Options, program: Path) -> Figures:
    with confined(program, 3, options.count, options.directory) as cluster:
        clients = Clients(cluster, options, [])
        with machine.sampling(cluster.heap_megabytes, 0.02) as heaps:
            workload(clients)
        figures = (sum(map(was_killed, cluster.members)), max(heaps), clients.outcomes.count(True), clients.outcomes.count(False))
    return dict(zip(COLUMNS, figures, strict=True))


def survival(options: Options) -> None:
    print(HEAD)
    for title, workload in WORKLOADS.items():
        sides = interleave(options.programs, partial(survive, workload, options), options.rounds)
        for start, rounds in zip((f"| {title} | ours", "| | Go"), sides, strict=True):
            print(start, *(spread([figures[name] for figures in rounds]) for name in COLUMNS), sep=" | ", end=" |\n")


def cost(options: Options) -> None:
    print(pages.FULL_HEAD.replace("Go", "no limit"))
    for name in ("put-1", "get-1", "put-100x10", "get-100x10", "three-put-100x10"):
        work = full_load.WORKS[name]
        limited = confined(options.ours, work.members, options.count, options.directory)
        with limited as first, confined(options.ours, work.members, 0, options.directory) as second:
            rounds = interleave([first, second], partial(full_load.measure, work, options), options.rounds)
        print(pages.full_line(Row(work.title, *rounds)))


CASES = {
    "memory-limit": Case(
        "workloads that need much memory, on three members with COUNT MiB each", survival, {"rounds": 3, "seconds": 8, "count": 256},
        [needs_root, needs_groups, needs_peer, needs_their("etcdctl")]),
    "memory-limit-cost": Case(
        "small requests with a limit of COUNT MiB, and without one", cost, {"rounds": pages.ROUNDS, "seconds": 2, "count": 512},
        [needs_root, needs_groups]),
}
