"""Measures backups to a bucket: the rate of writers, the delay until a write is there, and the heap of a large backup and its restore.

    python Benchmarks/bucket.py --programs .build/release --to s3://BUCKET/PREFIX [--gigabytes 5] [--rounds 7] [--seconds 10]

AWS's variables name the server and its keys. The prefix must be empty, and its objects are left there. The current directory needs room
for three times the database.
"""

import argparse
import contextlib
import math
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from backup import LOADS, measure
from bench import KEY, PUT, field, h2load


def age(member: harness.Member) -> float:
    return float(re.findall(r"(?m)^etcd_backup_age_seconds (\S+)", member.get("/metrics")[1]["text"])[0])


def heap_megabytes(pid: int) -> float:
    """0 for a process that has ended."""
    with contextlib.suppress(OSError, IndexError):
        return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6
    return 0


@contextlib.contextmanager
def sampling(read: Callable[[], float], seconds: float) -> Iterator[list[float]]:
    samples: list[float] = [read()]
    ended = threading.Event()

    def run() -> None:
        while not ended.wait(seconds):
            samples.append(read())

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield samples
    finally:
        ended.set()
        thread.join()


def new_member(folder: Path, programs: Path, *flags: str) -> harness.Member:
    return harness.Member(folder, program=str(programs / "etcd"), extra=[f"--quota-backend-bytes={64 << 30}", *flags])


def writers(folder: Path, programs: Path, url: str, rounds: int, seconds: float) -> None:
    members = {"without": new_member(folder / "without", programs), "with": new_member(folder / "with", programs, f"--backup-to={url}")}
    with members["without"], members["with"]:
        harness.wait_for(lambda: age(members["with"]) < math.inf)
        print("| load | rate, ratio | processor time, ratio | highest age, s |\n|---|---|---|---|")
        for name, load in LOADS.items():
            with sampling(lambda: age(members["with"]), 0.5) as ages:
                samples = measure(members, load, rounds, seconds, folder)
            rate, cpu = (
                statistics.median(one[key] / other[key] for one, other in zip(samples["with"], samples["without"], strict=True))
                for key in ("rps", "cpu_us"))
            print(f"| {name} | {rate:.2f} | {cpu:.2f} | {max(ages):.1f} |", flush=True)


def large_store(folder: Path, programs: Path, url: str, gigabytes: float) -> None:
    """The store has few keys, so that its key index is negligible."""
    with new_member(folder / "large", programs) as member:
        for _ in range(math.ceil(gigabytes * 10)):
            h2load(member, "Put", field(1, KEY) + field(2, b"v" * 100_000), 4, 1, 1000, folder)
        # Small entries take the place of the large ones that a member keeps in memory for its followers.
        h2load(member, "Put", PUT, 16, 1, 30_000, folder)
        member.stop(600)
        member.extra.append(f"--backup-to={url}")
        member.start(wait=False)
        member.wait_ready(600)
        begun = time.monotonic()
        with sampling(lambda: heap_megabytes(member.process.pid), 0.05) as heaps:
            while age(member) == math.inf:
                time.sleep(0.5)
        print(f"\nbackup: {time.monotonic() - begun:.0f} s, with at most {max(heaps):.0f} MB of heap, {heaps[0]:.0f} MB before", flush=True)
        member.stop(600)
    begun = time.monotonic()
    command = [str(programs / "etcdutl"), "snapshot", "restore", f"--from={url}", f"--data-dir={folder / 'restored'}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as restore, sampling(lambda: heap_megabytes(restore.pid), 0.05) as heaps:
        if restore.wait() != 0:
            raise SystemExit("the restore has failed")
    print(f"restore: {time.monotonic() - begun:.0f} s, with at most {max(heaps):.0f} MB of heap")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True)
    parser.add_argument("--to", required=True)
    parser.add_argument("--gigabytes", type=float, default=5, help="0 leaves the large store out")
    parser.add_argument("--rounds", type=int, default=7, help="0 leaves the writers out")
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=".") as path:
        if options.rounds:
            writers(Path(path), options.programs.resolve(), f"{options.to}/writers", options.rounds, options.seconds)
        if options.gigabytes:
            large_store(Path(path), options.programs.resolve(), f"{options.to}/large", options.gigabytes)


if __name__ == "__main__":
    main()
