"""Measures for compare.py how long clients wait when the leader is lost."""

import contextlib
import http.client
import signal
import statistics
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cases import Case, Options, needs_peer
from members import started
from ratios import interleave

HEAD = "| The leader | Pause | Longest | Failed calls | The other's pause | Its failed calls | Ratio |\n|---|---|---|---|---|---|---|"
# Clients go on for this long after the loss, and then until they succeed.
AFTER_SECONDS = 0.5
PATIENCE_SECONDS = 30


class Pause(NamedTuple):
    # The longest time between two successes of one client.
    seconds: float
    failed_calls: int


def put(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("POST", "/v3/kv/put", '{"key": "aw==", "value": "dg=="}')
        return connection.getresponse().status == 200


def write(port: int, stop: threading.Event) -> Pause:
    last, longest, failed = time.monotonic(), 0.0, 0
    while time.monotonic() - last < PATIENCE_SECONDS:
        if put(port):
            longest, last = max(longest, time.monotonic() - last), time.monotonic()
            if stop.is_set():
                return Pause(longest, failed)
        else:
            failed += 1
        time.sleep(0.005)
    raise OSError(f"no write has succeeded for {PATIENCE_SECONDS} s")


def measure(followers: Sequence[int], lose: Callable[[], None]) -> Pause:
    """Two clients write at each of these ports, without a deadline."""
    if not all(put(port) for port in followers):
        raise OSError("a write fails before the loss")
    stop = threading.Event()
    with ThreadPoolExecutor(2 * len(followers)) as threads:
        writers = [threads.submit(write, port, stop) for port in [*followers, *followers]]
        try:
            time.sleep(0.5)
            lose()
            time.sleep(AFTER_SECONDS)
        finally:
            stop.set()
    results = [writer.result() for writer in writers]
    return Pause(max(result.seconds for result in results), sum(result.failed_calls for result in results))


def line(title: str, ours: Sequence[Pause], theirs: Sequence[Pause]) -> str:
    our, their = (statistics.median(pause.seconds for pause in side) for side in (ours, theirs))
    our_failures, their_failures = (sum(pause.failed_calls for pause in side) for side in (ours, theirs))
    longest = max(pause.seconds for pause in ours)
    return (
        f"| {title} | {our * 1000:,.0f} ms | {longest * 1000:,.0f} ms | {our_failures} | {their * 1000:,.0f} ms | {their_failures} "
        f"| {our / their:.3f} |")


class LeaderLoss(NamedTuple):
    title: str
    how: signal.Signals
    # Whether the leader is the program to compare with, whatever the followers are.
    is_of_peer: bool = False


def lose_leader(loss: LeaderLoss, options: Options, program: Path) -> Pause:
    with started([options.peer if loss.is_of_peer else program, program, program], options.directory) as cluster:
        if loss.is_of_peer:
            cluster.move_leader(cluster.members[0])
        leader = cluster.leader()
        return measure([member.port for member in cluster.followers()], lambda: leader.process.send_signal(loss.how))


def compare(loss: LeaderLoss, options: Options) -> None:
    print(line(loss.title, *interleave(options.programs, partial(lose_leader, loss, options), options.rounds)))


# Go etcd takes ten seconds for each loss.
LEADER_LOSSES = {
    "leader-killed": LeaderLoss("is killed", signal.SIGKILL),
    "leader-frozen": LeaderLoss("freezes", signal.SIGSTOP),
    "leader-stopped": LeaderLoss("stops in order", signal.SIGTERM),
    "other-leader-killed": LeaderLoss("is of the other program, and is killed", signal.SIGKILL, is_of_peer=True),
}
CASES = {name: Case(loss.title, partial(compare, loss), {"rounds": 20}, [needs_peer], HEAD) for name, loss in LEADER_LOSSES.items()}
