"""Measures what it costs a member to count its requests, for `etcdctl top` and `--prefix-metrics`, and to write an access log.

    python Benchmarks/usage.py --ours .build/release/etcd --ctl .build/release/etcdctl [--rounds 7] [--seconds 10] [--only "put 1x1"]

All kinds of members take turns. The access log gets a line for each request.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from bench import KEY, PUT, VALUE, h2load, thread_nanoseconds

# The number of connections, and of concurrent calls on each connection.
LOADS = {"put 1x1": (1, 1), "put 64x1": (64, 1), "put 100x10": (100, 10)}
KINDS = ("without", "clients", "prefixes", "metrics", "log")


class Top:
    """Asks a member for its counts again and again, as `etcdctl top` does in a terminal."""

    def __init__(self, ctl, member, table):
        self.words = [ctl, "--endpoints", member.endpoint, "top", table, "-w", "json"]
        self.end = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def run(self):
        while not self.end.is_set():
            subprocess.run(self.words, check=True, stdout=subprocess.DEVNULL)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.end.set()
        self.thread.join()


def measure(member, load, requests, folder):
    """The result of h2load, with the processor time of the member's threads in nanoseconds, because short rounds need it exactly."""
    before = sum(thread_nanoseconds(member.process.pid).values())
    result = h2load(member, "Put", PUT, *load, requests, folder)
    return {**result, "cpu": (sum(thread_nanoseconds(member.process.pid).values()) - before) / requests}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    parser.add_argument("--ctl", required=True)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--only", default="", help="a part of a name: " + ", ".join(LOADS))
    options = parser.parse_args()
    prefixes = ",".join(f"/registry/{number}/" for number in range(10))
    with tempfile.TemporaryDirectory(dir=".") as path:
        folder = Path(path)
        flags = {"metrics": ["--prefix-metrics", prefixes], "log": ["--access-log", str(folder / "access.log")]}
        members = {
            kind: harness.Member(
                folder / kind, program=os.path.abspath(options.ours),
                extra=["--quota-backend-bytes", str(8 << 30), *flags.get(kind, [])])
            for kind in KINDS}
        try:
            for member in members.values():
                member.start()
                member.put(KEY, VALUE)
            with Top(options.ctl, members["clients"], "clients"), Top(options.ctl, members["prefixes"], "prefixes"):
                print("| load | " + " | ".join(f"{kind}: cpu, p99" for kind in KINDS[1:]) + " |")
                print("|---|" + "---|" * (len(KINDS) - 1))
                for name, load in LOADS.items():
                    if options.only not in name:
                        continue
                    trial = h2load(members["without"], "Put", PUT, *load, 5000, folder)
                    requests = max(1000, int(trial["rps"] * options.seconds))
                    samples = {kind: [] for kind in KINDS}
                    for number in range(options.rounds):
                        for kind in KINDS[number % len(KINDS):] + KINDS[:number % len(KINDS)]:
                            samples[kind].append(measure(members[kind], load, requests, folder))
                    median = lambda kind, key: statistics.median(sample[key] for sample in samples[kind])
                    ratios = [
                        ", ".join(f"{median(kind, key) / median('without', key):.3f}" for key in ("cpu", "p99_us")) for kind in KINDS[1:]]
                    print(f"| {name} | " + " | ".join(ratios) + " |", flush=True)
        finally:
            for member in members.values():
                member.kill()


if __name__ == "__main__":
    main()
