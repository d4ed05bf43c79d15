"""Measures how long one key of a snapshot takes with `etcdctl get --from`, beside Go's restore, start and get, and the heap of the commands
that read all keys.

    python Benchmarks/offline.py --ours .build/release [--megabytes 200 2000] [--rounds 3]

ETCD_GO_PROGRAMS names Go's programs. The exit code is 1 if one key takes more than a third of Go's time.
"""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
import storefile

VALUE_BYTES = 1900
KEY = "/registry/pods/default/pod-000001000"
# Go's member elects itself sooner with these.
FLAGS = ["--quota-backend-bytes=8000000000", "--heartbeat-interval=10", "--election-timeout=100"]


def measure(words: list[str], output: str = os.devnull) -> tuple[float, float]:
    """The seconds of a command, and its largest heap in MB. Mapped pages of a file do not count."""
    peak, start = 0, time.monotonic()
    with open(output, "wb") as file, subprocess.Popen(words, stdout=file, stderr=subprocess.DEVNULL) as process:
        while process.poll() is None:
            if found := re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak = max(peak, int(found[1]))
            time.sleep(0.005)
    assert process.returncode == 0, words
    return time.monotonic() - start, peak * 1024 / 1e6


def with_go(folder: Path, snapshot: str) -> float:
    start = time.monotonic()
    harness.etcdutl("snapshot", "restore", snapshot, f"--data-dir={folder}/go")
    with harness.Member(folder / "go", program=harness.go_program("etcd"), extra=FLAGS) as member:
        measure([harness.go_program("etcdctl"), "--endpoints", member.endpoint, "get", KEY], f"{folder}/theirs")
        seconds = time.monotonic() - start
    shutil.rmtree(folder / "go")
    return seconds


def compare(ours: Path, folder: Path, megabytes: int, rounds: int) -> float:
    """Prints a table, and returns our share of Go's time."""
    ctl, snapshot, export = str(ours / "etcdctl"), f"{folder}/snapshot.db", f"{folder}/export"
    keys = megabytes * 10**6 // storefile.PAGE * storefile.rows_per_leaf(VALUE_BYTES)
    with harness.Member(folder / "data", program=harness.go_program("etcd"), extra=FLAGS) as member:
        member.stop()
        storefile.add_keys(folder / "data/member/snap/db", keys, VALUE_BYTES)
        member.start()
        measure([ctl, "--endpoints", member.endpoint, "snapshot", "save", snapshot])
    times = [(measure([ctl, "get", KEY, "--from", snapshot], f"{folder}/ours")[0], with_go(folder, snapshot)) for _ in range(rounds)]
    assert (folder / "ours").read_bytes() == (folder / "theirs").read_bytes() != b""
    own, go = (statistics.median(column) for column in zip(*times, strict=True))
    print(f"\n{megabytes} MB, {keys} keys. One key: {own:.2f} s, Go {go:.2f} s, ratio {own / go:.2f}\n")
    print("| Command | Seconds | Heap, MB |\n|---|---|---|")
    with harness.Member(folder / "target", program=str(ours / "etcd"), extra=FLAGS[:1]) as member:
        source = f"--from={snapshot}"
        for name, words in {
            "get of one key": ["get", KEY, source], "ls, which is the index": ["ls", source], "du": ["du", source],
            "get of all keys": ["get", "/", "--prefix", source], "export": ["export", source], "import of the export": ["import", export],
            "import --from, repeated": ["import", source], "diff with the cluster": ["diff", snapshot], "du of the cluster": ["du"],
            "ls of the data directory": ["ls", f"--from={folder}/data"],
        }.items():
            seconds, heap = measure([ctl, "--endpoints", member.endpoint, *words], export if name == "export" else os.devnull)
            print(f"| {name} | {seconds:.1f} | {heap:.0f} |", flush=True)
    return float(own / go)


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", type=Path, required=True, help="the folder of our programs")
    parser.add_argument("--megabytes", type=int, nargs="+", default=[200, 2000])
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    ratios = []
    for megabytes in options.megabytes:
        with tempfile.TemporaryDirectory(dir=".") as path:
            ratios.append(compare(options.ours.resolve(), Path(path).resolve(), megabytes, options.rounds))
    return 0 if max(ratios) <= 1 / 3 else 1


if __name__ == "__main__":
    sys.exit(main())
