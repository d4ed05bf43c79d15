#!/usr/bin/env python3
"""Measures puts of 15 KB beside compactions of a large database, half of which is history, with two programs in turn.

    ETCD_GO_PROGRAMS=FOLDER Benchmarks/compaction.py share|level --ours .build/release/etcd --load .build/release/load

share: the rate during a compaction, as a share of the rate before it.
level: the size of the file after each of five compactions, while the keys are rewritten at half of the program's highest rate.
"""

import argparse
import contextlib
import http.client
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import compare
import machine

VALUE_BYTES = 15_000
COMPACTIONS = 5
# A member that writes nothing for so long has failed, or has reached its quota.
STANDSTILL_SECONDS = 30


@dataclass(frozen=True)
class Progress:
    revision: int
    time: float

    def rate(self, since: "Progress") -> float:
        return (self.revision - since.revision) / (self.time - since.time)


@dataclass(frozen=True)
class Store:
    port: int
    file: Path
    load: Path
    keys: int

    def post(self, path: str, body: dict[str, object], seconds: float) -> Any:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=seconds)) as connection:
            return compare.post(connection, path, body)

    def progress(self) -> Progress:
        return Progress(int(self.post("/v3/maintenance/status", {}, STANDSTILL_SECONDS)["header"]["revision"]), time.monotonic())

    def reach(self, revision: int) -> Progress:
        last = self.progress()
        while last.revision < revision:
            time.sleep(0.05)
            if (now := self.progress()).revision > last.revision:
                last = now
            elif now.time > last.time + STANDSTILL_SECONDS:
                sys.exit(f"The writes have stopped at revision {last.revision}, with a file of {self.gigabytes():.2f} GB.")
        return last

    def compact(self, revision: int, seconds: float) -> None:
        self.post("/v3/kv/compaction", {"revision": revision, "physical": True}, seconds)

    def gigabytes(self) -> float:
        return self.file.stat().st_size / 1e9

    @contextlib.contextmanager
    def writes(self, rate: int = 0) -> Iterator[None]:
        """Puts all keys in turn; without a rate, as fast as the member takes them."""
        with subprocess.Popen(
            [self.load, "put", f"--endpoints=127.0.0.1:{self.port}", f"--keys={self.keys}", f"--value-bytes={VALUE_BYTES}",
             "--connections=12", "--in-flight=200", f"--rate={rate}", "--duration=24h"], stderr=subprocess.PIPE, text=True,
        ) as run:
            try:
                yield
            finally:
                if run.poll() is not None:
                    sys.exit(f"The load has failed: {run.communicate()[1]}")
                run.kill()

    def fill(self) -> float:
        """Waits until each key is written twice, and returns the rate of the second time."""
        once = self.reach(self.keys)
        return self.reach(once.revision + self.keys).rate(once)


def share(store: Store, seconds: float) -> compare.Figures:
    with store.writes():
        undisturbed = store.fill()
        size, begun = store.gigabytes(), store.progress()
        with contextlib.suppress(TimeoutError):
            store.compact(begun.revision, seconds)
        ended = store.progress()
        return {
            "undisturbed puts/s": undisturbed, "puts/s during the compaction": ended.rate(begun), "share": ended.rate(begun) / undisturbed,
            f"seconds of the compaction, up to {seconds:g}": ended.time - begun.time, "GB before": size, "GB after": store.gigabytes()}


def level(store: Store, seconds: float) -> compare.Figures:
    with store.writes():
        rate = max(1, round(store.fill() / 2))
    sizes = {"GB before": store.gigabytes()}
    with store.writes(rate):
        begun = store.progress()
        for number in range(COMPACTIONS):
            try:
                store.compact(store.reach(begun.revision + number * store.keys).revision, seconds)
            except TimeoutError:
                print(f"Compaction {number + 1} has not ended within {seconds:g} s, so the later ones are missing.")
                break
            sizes[f"GB after compaction {number + 1}"] = store.gigabytes()
        return {"puts/s asked for": rate, "puts/s reached": store.progress().rate(begun), **sizes}


def measure(program: Path, options: argparse.Namespace) -> compare.Figures:
    size = int(options.gigabytes * 1e9)
    with compare.cluster(program, 1, options.directory, quota_bytes=compare.QUOTA_BYTES + 4 * size) as member:
        store = Store(member.ports[0], member.folder / "0/member/snap/db", options.load, max(1, size // VALUE_BYTES // 2))
        return (share if options.case == "share" else level)(store, options.seconds)


def main() -> None:
    parser = compare.parser_of_programs(__doc__)
    parser.add_argument("case", choices=["share", "level"])
    parser.add_argument("--gigabytes", type=float, default=5, help="of values before the first compaction; the file grows beyond that")
    parser.add_argument("--seconds", type=float, default=120, help="the longest wait for a compaction")
    options = compare.parse_programs(parser)
    if options.gigabytes <= 0 or options.seconds <= 0:
        parser.error("--gigabytes and --seconds must be above 0")
    print(machine.description(options.directory), flush=True)
    ours = measure(options.ours, options)
    # The other program takes minutes, too.
    print("Ours:", "; ".join(f"{name} {value:,.2f}" for name, value in ours.items()), file=sys.stderr)
    theirs = measure(options.peer, options)
    print(f"\n| | Ours | {compare.peer_name(options)} | Ratio |\n|---|---|---|---|")
    for name in ours | theirs:
        our, their = ours.get(name), theirs.get(name)
        cells = (our, their, our / their if our and their else None)
        print(f"| {name} | " + " | ".join("" if cell is None else f"{cell:,.2f}" for cell in cells) + " |")


if __name__ == "__main__":
    main()
