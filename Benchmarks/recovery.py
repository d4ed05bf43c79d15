"""Measures the ways to get data back: `etcdctl undo`, the repair of a database, and the commands that read a snapshot."""

import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import machine
from cases import Case, Options, needs_our, needs_peer, needs_their
from members import Cluster, Member, b64, quota_for, started
from ratios import Figures, summary

PODS = b"/registry/pods/default/pod-%09d"
POD_BYTES = 1900
# Two rows fit into a page.
POD_ROW_BYTES = 2048


def etcdctl(member: Member, *words: str) -> list[str | Path]:
    return [member.program.with_name("etcdctl"), f"--endpoints={member.endpoint}", *words]


def repeat(measure: Callable[[Options], Figures], options: Options) -> None:
    print(summary([measure(options) for _ in range(options.rounds)]))


def undo(options: Options) -> Figures:
    """Another client writes meanwhile, so that the command has to look for later deletions."""
    def write() -> None:
        while not stop.wait(0.05):
            member.put(b"other", b"x")

    prefix = {"key": b64(b"/app/"), "range_end": b64(b"/app0")}
    stop = threading.Event()
    figures: Figures = {}
    with started([options.ours], options.directory) as cluster, ThreadPoolExecutor(1) as thread:
        member = cluster.members[0]
        member.fill(b"/app/%020d", options.count, 1000)
        revision = member.call("kv/deleterange", **prefix)["header"]["revision"]
        writer = thread.submit(write)
        try:
            for words in (["history", "--prefix", "/app/"], ["undo", revision]):
                seconds, peak = machine.cost(etcdctl(member, *words, "-w", "json"), memory="VmHWM")
                figures |= {f"{words[0]}, seconds": seconds, f"{words[0]}, MB of memory": peak}
        finally:
            stop.set()
        writer.result()
        if int(member.call("kv/range", **prefix, count_only=True).get("count", 0)) != options.count:
            raise OSError("undo has not brought back all keys")
    return figures


def seconds_until_it_serves(member: Member, expected_line: str) -> float:
    """For a member that has just been started. The line shows that it got its data in the way to be measured."""
    begun = time.monotonic()
    member.wait("its first read", lambda: member.call("kv/range", key=b64(b"large0"), serializable=True).get("kvs"))
    seconds = time.monotonic() - begun
    member.wait_log(expected_line)
    return seconds


def repair(options: Options) -> Figures:
    flags = [quota_for(options.gigabytes), "--snapshot-count=10", "--snapshot-catchup-entries=5", "--log-level=info"]
    with started([options.ours] * 3, options.directory, flags) as cluster:
        leader = cluster.leader()
        victim = cluster.followers()[0]
        leader.fill(b"large%d", max(1, round(options.gigabytes * 1000)), 1_000_000)
        # Members remove old entries from memory in steps of a hundred.
        for _ in range(200):
            leader.put(b"small", b"v")
        # The comparisons after a start would slow down the measurement.
        for member in cluster.members:
            member.wait_log("are those of a majority")
        learner = cluster.add_learner()
        snapshot = seconds_until_it_serves(learner, "applied snapshot")
        learner.wait_log("are those of a majority")
        leader.call("cluster/member/remove", ID=learner.status()["header"]["member_id"])
        learner.kill()
        victim.stop()
        victim.database.unlink()
        victim.start()
        repaired = seconds_until_it_serves(victim, "repaired the database")
    return {"a new member's snapshot, seconds": snapshot, "a repair, seconds": repaired, "repair ÷ snapshot": repaired / snapshot}


def restore_and_get(options: Options, snapshot: Path, key: str, output: Path) -> float:
    # Go's member elects itself sooner with these timeouts.
    with Cluster(options.directory, [quota_for(options.gigabytes), "--heartbeat-interval=10", "--election-timeout=100"]) as cluster:
        member = cluster.prepare(options.peer)
        begun = time.monotonic()
        machine.cost([options.peer.with_name("etcdutl"), "snapshot", "restore", snapshot, f"--data-dir={member.data}"])
        cluster.start()
        machine.cost(etcdctl(member, "get", key), output)
        return time.monotonic() - begun


def read_snapshot(options: Options) -> Figures:
    flags = [quota_for(options.gigabytes)]
    with started([options.ours], options.directory, flags) as target:
        member = target.members[0]
        snapshot, export, our_key, their_key = (target.folder / name for name in ("snapshot.db", "export", "ours", "theirs"))
        # An older release could not restore a snapshot of ours.
        with started([options.peer], options.directory, flags) as origin:
            origin.members[0].fill(PODS, max(1, int(options.gigabytes * 1e9 / POD_ROW_BYTES)), POD_BYTES)
            machine.cost(etcdctl(origin.members[0], "snapshot", "save", str(snapshot)))
        key = (PODS % 0).decode()
        source = f"--from={snapshot}"
        figures = {"the other's restore, start and get, seconds": restore_and_get(options, snapshot, key, their_key)}
        outputs = {"get": our_key, "export": export}
        commands = {
            "get --from": ["get", key, source],
            "ls --from": ["ls", source],
            "du --from": ["du", source],
            "export --from": ["export", source],
            "import of that export": ["import", str(export)],
            "diff with the cluster": ["diff", str(snapshot)],
            "du of the cluster": ["du"],
        }
        for name, words in commands.items():
            seconds, heap = machine.cost(etcdctl(member, *words), outputs.get(words[0], os.devnull))
            figures |= {f"{name}, seconds": seconds, f"{name}, MB of heap": heap}
        if not our_key.read_bytes() or our_key.read_bytes() != their_key.read_bytes():
            raise OSError("the two ways do not give the same key")
    return figures


CASES = {
    "undo": Case(
        "etcdctl history and undo of COUNT deleted keys", partial(repeat, undo), {"rounds": 7, "count": 100_000}, [needs_our("etcdctl")]),
    "repair": Case("the repair of a lost database, beside a new member's snapshot", partial(repeat, repair), {"rounds": 7, "gigabytes": 1}),
    "read-snapshot": Case(
        "time and heap of the commands that read a snapshot", partial(repeat, read_snapshot), {"rounds": 7, "gigabytes": 0.2},
        [needs_peer, needs_our("etcdctl"), needs_their("etcdctl"), needs_their("etcdutl")]),
}
