"""Measures the ways to get data back: `etcdctl undo`, the repair of a database, and the commands that read a snapshot."""

import os
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import machine
from cases import Case, Options, needs_our, needs_peer, needs_their
from members import Cluster, Member, b64, quota_for, started
from ratios import interleave

PODS = b"/registry/pods/default/pod-%09d"
POD_BYTES = 1900
# Two rows fit into a page.
POD_ROW_BYTES = 2048


def etcdctl(member: Member, *words: str) -> list[str | Path]:
    return [member.program.with_name("etcdctl"), f"--endpoints={member.endpoint}", *words]


def undo(options: Options) -> None:
    """Another client writes meanwhile, so that the command has to look for later deletions."""
    def write() -> None:
        while not stop.wait(0.05):
            member.put(b"other", b"x")

    prefix = {"key": b64(b"/app/"), "range_end": b64(b"/app0")}
    stop = threading.Event()
    with started([options.ours], options.directory) as cluster, ThreadPoolExecutor(1) as thread:
        member = cluster.members[0]
        member.fill(b"/app/%020d", options.count, 1000)
        revision = member.call("kv/deleterange", **prefix)["header"]["revision"]
        writer = thread.submit(write)
        try:
            for words in (["history", "--prefix", "/app/"], ["undo", revision]):
                seconds, peak = machine.cost(etcdctl(member, *words, "-w", "json"), memory="VmHWM")
                print(f"{words[0]}: {seconds:.1f} s, {peak * 1e6 / (1 << 20):.0f} MiB of memory")
        finally:
            stop.set()
        writer.result()
        if int(member.call("kv/range", **prefix, count_only=True).get("count", 0)) != options.count:
            raise OSError("undo has not brought back all keys")


def seconds_until_it_serves(member: Member, expected_line: str) -> float:
    """For a member that has just been started. The line shows that it got its data in the way to be measured."""
    begun = time.monotonic()
    member.wait("its first read", lambda: member.call("kv/range", key=b64(b"large0"), serializable=True).get("kvs"))
    seconds = time.monotonic() - begun
    member.wait_log(expected_line)
    return seconds


def repair(options: Options) -> None:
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
    print(f"a new member's snapshot {snapshot:.2f} s, a repair {repaired:.2f} s: {repaired / snapshot:.2f} times as long")


def restore_and_get(options: Options, snapshot: Path, key: str, output: Path) -> float:
    # Go's member elects itself sooner with these timeouts.
    with Cluster(options.directory, [quota_for(options.gigabytes), "--heartbeat-interval=10", "--election-timeout=100"]) as cluster:
        member = cluster.prepare(options.peer)
        begun = time.monotonic()
        machine.cost([options.peer.with_name("etcdutl"), "snapshot", "restore", snapshot, f"--data-dir={member.data}"])
        cluster.start()
        machine.cost(etcdctl(member, "get", key), output)
        return time.monotonic() - begun


def read_snapshot(options: Options) -> None:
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
        ways = [
            lambda: machine.cost(etcdctl(member, "get", key, source), our_key)[0],
            lambda: restore_and_get(options, snapshot, key, their_key)]
        ours, theirs = map(statistics.median, interleave(ways, lambda way: way(), options.rounds))
        if not our_key.read_bytes() or our_key.read_bytes() != their_key.read_bytes():
            raise OSError("the two ways do not give the same key")
        print(f"One key of {snapshot.stat().st_size / 1e6:,.0f} MB: {ours:.2f} s; the other's restore, start and get: {theirs:.2f} s")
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
            seconds, heap = machine.cost(etcdctl(member, *words), export if words[0] == "export" else os.devnull)
            print(f"{name}: {seconds:.1f} s, {heap:.0f} MB of heap")


CASES = {
    "undo": Case("etcdctl history and undo of COUNT deleted keys", undo, {"count": 100_000}, [needs_our("etcdctl")]),
    "repair": Case("the repair of a lost database, beside a new member's snapshot", repair, {"gigabytes": 1}),
    "read-snapshot": Case(
        "time and heap of the commands that read a snapshot", read_snapshot, {"rounds": 3, "gigabytes": 0.2},
        [needs_peer, needs_our("etcdctl"), needs_their("etcdctl"), needs_their("etcdutl")]),
}
