"""Makes one member or link sick for compare.py, and measures what the clients of all members notice. Needs root, nft and strace."""

import contextlib
import ctypes
import fcntl
import http.client
import itertools
import json
import os
import random
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from cases import Case, Options, needs_peer, needs_root, needs_tools
from members import Cluster, Member
from ratios import Figures, interleave, spread

# With the digits after the point.
COLUMNS = {"Failed puts": 0, "Longest pause, s": 1, "Put at the sick member, ms": 0, "At the others, ms": 0, "Lost leases": 0}
HEAD = f"| For 30 s | Program | {' | '.join(COLUMNS)} |\n|---|---|" + "---|" * len(COLUMNS)
SECONDS, SETTLING_SECONDS, DEADLINE_SECONDS, LEASE_SECONDS = 30, 10, 5, 10
CLONE_NEWNET = 0x40000000


def attempt(member: Member, path: str, **body: object) -> Any:
    """The response, or the first one of a stream; None after an error."""
    with member.connect(DEADLINE_SECONDS) as connection, contextlib.suppress(OSError, http.client.HTTPException):
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        response = connection.getresponse()
        return json.loads(response.readline()) if response.status == 200 else None
    return None


def needs_network(_: Options) -> str:
    has_failed = subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode
    return "the right to make a network namespace" if has_failed else ""


def enter_own_network() -> None:
    """The rules that cut a link must not reach the machine's network."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot make a network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


@contextlib.contextmanager
def log_pipe(path: Path) -> Iterator[list[str]]:
    """The flags for a log output that takes a megabyte, which is enough for a run."""
    os.mkfifo(path)
    with open(path, "r+b", buffering=0) as pipe:
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, 1 << 20)
        yield [f"--log-outputs={path}", "--log-level=info"]


# Each fault gets the sick member and the leader.

@contextlib.contextmanager
def blocked_logs(sick: Member, leader: Member) -> Iterator[None]:
    with open(os.open(sick.flag("log-outputs"), os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(bytes(4096)):
            pass
    # This gives all members something to say.
    attempt(leader, "kv/compaction", revision=2)
    yield


@contextlib.contextmanager
def slow_syncs(seconds: float, sick: Member, _: Member) -> Iterator[None]:
    delay = f"inject=fsync,fdatasync:delay_enter={seconds * 1e6:.0f}"
    with subprocess.Popen(["strace", "-fqq", "-o/dev/null", "-etrace=fsync,fdatasync", "-e", delay, f"-p{sick.process.pid}"]) as tracer:
        try:
            yield
            if tracer.poll() is not None:
                raise OSError("strace has ended early")
        finally:
            tracer.terminate()


@contextlib.contextmanager
def starved(sick: Member, _: Member) -> Iterator[None]:
    def throttle() -> None:
        while not stop.wait(0.005):
            sick.process.send_signal(signal.SIGSTOP)
            time.sleep(0.095)
            sick.process.send_signal(signal.SIGCONT)

    stop = threading.Event()
    with ThreadPoolExecutor(1) as threads:
        threads.submit(throttle)
        try:
            yield
        finally:
            stop.set()


@contextlib.contextmanager
def cut_link(sick: Member, leader: Member) -> Iterator[None]:
    """Each member has a group of its own, which marks the connections that it has opened."""
    marks = "type filter hook output priority 0;"
    for source, target in (sick, leader), (leader, sick):
        group, port = os.stat(f"/proc/{source.process.pid}").st_gid, target.flag("listen-peer-urls").rpartition(":")[2]
        marks += f"meta skgid {group} tcp dport {port} ct mark set 1;"
    drops = "type filter hook input priority 0; ct mark 1 drop;"
    subprocess.run(["nft", f"table ip cut {{ chain marks {{ {marks} }}; chain drops {{ {drops} }}; }}"], check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete table ip cut"], check=True)


class Sickness(NamedTuple):
    title: str
    fault: Callable[[Member, Member], contextlib.AbstractContextManager[None]]
    is_of_leader: bool = True


SICKNESSES = {
    "logs-blocked": Sickness("all log outputs are blocked", blocked_logs),
    "leader-stalled": Sickness("the leader's disk stalls", partial(slow_syncs, SECONDS)),
    "follower-stalled": Sickness("a follower's disk stalls", partial(slow_syncs, SECONDS), is_of_leader=False),
    "leader-slow": Sickness("the leader syncs in 300 ms", partial(slow_syncs, 0.3)),
    "follower-slow": Sickness("a follower syncs in 300 ms", partial(slow_syncs, 0.3), is_of_leader=False),
    "leader-starved": Sickness("the leader runs for 5 ms in 100", starved),
    "link-cut": Sickness("a follower's link to the leader is cut", cut_link, is_of_leader=False),
}


class Put(NamedTuple):
    member: Member
    begun: float
    ended: float
    succeeded: bool


def put(member: Member) -> Put:
    begun = time.monotonic()
    response = attempt(member, "kv/put", key="aw==", value="dg==")
    return Put(member, begun, time.monotonic(), response is not None)


def measure(sickness: Sickness, leader: Member, followers: Sequence[Member]) -> Figures:
    """A client of each member begins ten puts a second, and renews a lease."""
    members, sick = [leader, *followers], leader if sickness.is_of_leader else followers[0]
    # Members judge each other by the last five seconds.
    time.sleep(5)
    if not all(put(member).succeeded and attempt(member, "lease/grant", ID=member.port, TTL=LEASE_SECONDS) for member in members):
        raise OSError("a write fails before the fault")
    with ThreadPoolExecutor(200) as threads, sickness.fault(sick, leader):
        begun, calls = time.monotonic(), []
        for turn in range(SECONDS * 10):
            calls += [threads.submit(put, member) for member in members]
            for member in members if turn % 30 == 0 else []:
                threads.submit(attempt, member, "lease/keepalive", ID=member.port)
            time.sleep(max(0, begun + turn / 10 + random.uniform(0.05, 0.15) - time.monotonic()))
        leases = (attempt(followers[-1], "lease/leases") or {}).get("leases", [])
    puts = [call.result() for call in calls]
    ends = [sorted([begun, begun + SECONDS, *(one.ended for one in puts if one.member is member and one.succeeded)]) for member in members]
    pause = max(later - earlier for times in ends for earlier, later in itertools.pairwise(times))
    settled = [one for one in puts if one.begun > begun + SETTLING_SECONDS]
    medians = [statistics.median(one.ended - one.begun for one in settled if (one.member is sick) == side) for side in (True, False)]
    failed = sum(not one.succeeded for one in puts)
    return dict(zip(COLUMNS, [failed, pause, *(median * 1000 for median in medians), len(members) - len(leases)], strict=True))


def cells(rounds: Sequence[Figures]) -> str:
    return " | ".join(spread([figures[name] for figures in rounds], digits) for name, digits in COLUMNS.items())


def sicken(sickness: Sickness, options: Options, program: Path) -> Figures:
    with Cluster(options.directory) as cluster:
        if sickness.fault is blocked_logs:
            cluster.flags = cluster.enter_context(log_pipe(cluster.folder / "log"))
        for number in range(3):
            cluster.prepare(program).group = 60_000 + number
        cluster.start()
        return measure(sickness, cluster.leader(), cluster.followers())


def compare(sickness: Sickness, options: Options) -> None:
    enter_own_network()
    ours, theirs = interleave(options.programs, partial(sicken, sickness, options), options.rounds)
    print(f"| {sickness.title} | ours | {cells(ours)} |\n| | the other | {cells(theirs)} |")


NEEDS = (needs_peer, needs_root, needs_tools("ip", "nft", "strace", "unshare"), needs_network)
CASES = {name: Case(sickness.title, partial(compare, sickness), {"rounds": 7}, NEEDS, HEAD) for name, sickness in SICKNESSES.items()}
