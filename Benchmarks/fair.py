"""Measures how long nine polite clients wait beside a greedy one, with our member and with Go etcd.

    python Benchmarks/fair.py --ours .build/release/etcd [--go DIRECTORY/etcd] [--rounds 5] [--seconds 5] [--only put] [--follower]

Each client has a loopback address of its own: a member considers all connections from an address as one client. The polite clients
put and read a small value in turn, every ten milliseconds. Their p99 beside the greedy client is divided by that without it, measured
right before. Both sides are measured alternately, each time with a fresh member, and the results are medians of the rounds. Large
values need some gigabytes of disk space for a moment. With `--follower`, there are three members: the greedy client uses a follower,
and the polite ones the leader.

The clients stand for programs on other machines, so they must not take processor time from the member. The greedy one therefore
runs only while a processor has nothing else to do. As root, the member's threads also have a real-time policy: otherwise one of them
waits for milliseconds behind another while the greedy client has the other processor. The polite clients need little time, and get it
at once.

A virtual machine may stand still for some milliseconds, again and again, while all its processors are busy. This time does not count.
"""

import argparse
import contextlib
import heapq
import json
import multiprocessing
import os
import re
import selectors
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from bench import field, fill
from client_api import PUT, Link
from cluster import Cluster
from frames import message

RANGE = b"/etcdserverpb.KV/Range"
POLITE_CLIENTS = 9
INTERVAL_SECONDS = 0.01

# What the greedy client does: the path, the request, connections, and calls at a time on each connection.
GREEDY = {
    "put 100x100": (PUT, field(1, b"greedy") + field(2, b"v" * 256), 100, 100),
    "put of 100 KB 100x10": (PUT, field(1, b"greedy") + field(2, b"v" * 100_000), 100, 10),
    "get 100x100": (RANGE, field(1, b"greedy"), 100, 100),
    "range of 900 keys 20x20": (RANGE, field(1, b"k") + field(2, b"l") + field(3, 900), 20, 20),
}
# How often it is checked whether the processors run.
PROCESSOR_CHECK_SECONDS = 0.0005
# The kernel itself may keep a processor for up to two milliseconds, for example to receive data.
STANDSTILL_SECONDS = 0.003


class PoliteClient:
    def __init__(self, port, number):
        self.link = Link(port, source=f"127.0.0.{2 + number}")
        key = b"polite%d" % number
        self.calls = [(PUT, field(1, key) + field(2, b"v" * 100)), (RANGE, field(1, key))]
        # When the request was due.
        self.begun = 0

    def send(self, due):
        self.begun = due
        self.link.send(self.link.call(*self.calls[0]))
        self.calls.reverse()

    def receive(self):
        """Reads once. Returns whether the response is complete."""
        return self.link.read_ends() > 0


def prefer(threads, priority):
    """Gives the threads a processor before all threads without a real-time policy. Does nothing without root's rights."""
    for thread in threads:
        with contextlib.suppress(PermissionError, ProcessLookupError):
            os.sched_setscheduler(thread, os.SCHED_RR, os.sched_param(priority))


def foreground_threads(member):
    """The threads whose priority the member has not lowered. With a real-time policy, the others would hold up requests."""
    for thread in map(int, os.listdir(f"/proc/{member.process.pid}/task")):
        with contextlib.suppress(ProcessLookupError):
            if os.getpriority(os.PRIO_PROCESS, thread) <= os.getpriority(os.PRIO_PROCESS, member.process.pid):
                yield thread


@contextlib.contextmanager
def preferred_disk():
    """Does the same for the kernel's threads that write to disks. Otherwise these would wait for the members' threads."""
    changed = []
    for thread in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if re.match(r"jbd2/|kworker/\d+:\d+H", Path("/proc", thread, "comm").read_text()):
                os.sched_setscheduler(int(thread), os.SCHED_RR, os.sched_param(3))
                changed.append(int(thread))
    try:
        yield
    finally:
        for thread in changed:
            with contextlib.suppress(OSError):
                os.sched_setscheduler(thread, os.SCHED_OTHER, os.sched_param(0))


def watch_processor(processor, stop, results):
    """Sends the times in which the processor ran nothing at all, not even the thread with the highest priority."""
    os.sched_setaffinity(0, [processor])
    prefer([0], 90)
    gaps, last = [], time.monotonic()
    while not stop.is_set():
        time.sleep(PROCESSOR_CHECK_SECONDS)
        now = time.monotonic()
        if now - last > STANDSTILL_SECONDS:
            gaps.append((last, now))
        last = now
    results.send(gaps)


def run_polite_clients(port, seconds, results):
    prefer([0], 2)
    clients = [PoliteClient(port, number) for number in range(POLITE_CLIENTS)]
    selector, waits = selectors.DefaultSelector(), []
    for client in clients:
        selector.register(client.link.socket, selectors.EVENT_READ, client)
        client.send(0)
        client.link.wait_ends(1)
    # When each idle client sends its next request.
    due = [(time.monotonic() + INTERVAL_SECONDS * number / POLITE_CLIENTS, number) for number in range(POLITE_CLIENTS)]
    end = time.monotonic() + seconds
    while time.monotonic() < end or not waits:
        while due and due[0][0] <= time.monotonic():
            begin, number = heapq.heappop(due)
            clients[number].send(begin)
        for key, _ in selector.select(max(0, due[0][0] - time.monotonic()) if due else 1):
            client = key.data
            if client.receive():
                now = time.monotonic()
                waits.append((client.begun, now))
                # Each client keeps its own rhythm, so that the requests of all stay spread over time.
                missed = int((now - client.begun) / INTERVAL_SECONDS)
                heapq.heappush(due, (client.begun + INTERVAL_SECONDS * (missed + 1), clients.index(client)))
    results.send(waits)


def union(gaps):
    """The times that are in at least one gap."""
    joined = []
    for first, last in sorted(gaps):
        if joined and first <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(last, joined[-1][1]))
        else:
            joined.append((first, last))
    return joined


def p99(port, seconds):
    """The p99 of the polite clients in milliseconds. The time in which a processor stood still does not count."""
    context = multiprocessing.get_context("fork")
    stop = context.Event()

    def start(function, *arguments):
        results, sender = context.Pipe(duplex=False)
        context.Process(target=function, args=(*arguments, sender), daemon=True).start()
        sender.close()
        return results

    watchers = [start(watch_processor, processor, stop) for processor in os.sched_getaffinity(0)]
    waits = start(run_polite_clients, port, seconds).recv()
    stop.set()
    gaps = union(gap for watcher in watchers for gap in watcher.recv())
    waits = sorted(end - begun - sum(max(0, min(end, last) - max(begun, first)) for first, last in gaps) for begun, end in waits)
    return waits[len(waits) * 99 // 100] * 1e3


@contextlib.contextmanager
def greedy_client(member, load, folder):
    """Runs h2load until the end of the block."""
    path, body, connections, streams = load
    file = folder / "body"
    file.write_bytes(message(body))
    process = subprocess.Popen(
        ["h2load", "-D", "3600", "-c", str(connections), "-m", str(streams), "-w", "24", "-W", "24", "-d", str(file),
         "-H", "content-type: application/grpc", "-H", "te: trailers", f"http://{member.endpoint}{path.decode()}"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        preexec_fn=lambda: os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0)))
    try:
        time.sleep(1)
        yield
        if process.poll() is not None:
            raise SystemExit(f"the greedy client ended with {process.returncode}")
    finally:
        process.kill()
        process.wait()


def handled(member):
    """How many calls the member has handled."""
    page = member.get("/metrics")[1]["text"]
    return sum(float(line.split()[1]) for line in page.splitlines() if line.startswith("grpc_server_handled_total"))


@contextlib.contextmanager
def members(side, program, folder, has_follower):
    """Yields all members, with that of the polite clients first, and that of the greedy one last."""
    flags = ["--quota-backend-bytes", str(8 << 30)]
    if not has_follower:
        with harness.Member(folder / "member", program=program, extra=flags) as member:
            yield [member]
        return
    with Cluster(folder, (side.lower(),) * 3, extra=flags) as cluster:
        leader = cluster.leader()
        yield sorted(cluster.members, key=lambda member: member is not leader)


def measure(side, program, load, options):
    with tempfile.TemporaryDirectory(dir=".") as path, members(side, program, Path(path), options.follower) as running, preferred_disk():
        polite, greedy = running[0], running[-1]
        fill(polite, 1000, value_bytes=100)
        for member in running:
            # Threads that begin later get the policy of those that start them.
            prefer(foreground_threads(member), 1)
        alone = p99(polite.client, options.seconds)
        with greedy_client(greedy, load, Path(path)):
            before, begun = handled(greedy), time.monotonic()
            beside = p99(polite.client, options.seconds)
            rate = (handled(greedy) - before) / (time.monotonic() - begun)
    return {"alone": alone, "beside": beside, "ratio": beside / alone, "rate": rate}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    parser.add_argument("--go", help="Go's etcd; by default the one of the tests")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5, help="the length of each measurement")
    parser.add_argument("--only", nargs="+", default=[""], help="parts of names: " + ", ".join(GREEDY))
    parser.add_argument("--follower", action="store_true", help="three members; Go's are those of the tests")
    options = parser.parse_args()
    harness.OURS = os.path.abspath(options.ours)
    programs = {"ours": os.path.abspath(options.ours), "Go": options.go or harness.go_program("etcd")}
    rows = {}
    print(f"| {'greedy client':24} | " + " | ".join(f"{side}: alone, ms | beside, ms | ratio | requests/s" for side in programs) + " |")
    print("|---" * (1 + 4 * len(programs)) + "|")
    for name, load in GREEDY.items():
        if not any(part in name for part in options.only):
            continue
        samples = {side: [] for side in programs}
        for turn in range(options.rounds):
            for side in list(programs) if turn % 2 == 0 else list(programs)[::-1]:
                samples[side].append(measure(side, programs[side], load, options))
        rows[name] = samples
        median = lambda side, key: statistics.median(sample[key] for sample in samples[side])
        cells = [
            f"{median(side, 'alone'):15.2f} | {median(side, 'beside'):10.2f} | {median(side, 'ratio'):5.2f} | {median(side, 'rate'):10.0f}"
            for side in programs]
        print(f"| {name:24} | " + " | ".join(cells) + " |", flush=True)
    print(json.dumps(rows), file=sys.stderr)


if __name__ == "__main__":
    main()
