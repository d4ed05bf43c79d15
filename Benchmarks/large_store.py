"""Measures for compare.py a store of 15 KB values that does not fit into memory: a cold list, and puts beside a compaction."""

import json
import os
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import machine

VALUE_BYTES = 15_000
# With its share of the pages.
ROW_BYTES = 16_400
LISTED_KEYS = 20_000
LIGHT_RATE = 500
PATIENCE_SECONDS = 600


class Puts(NamedTuple):
    rate: float
    p99_milliseconds: float
    heap_megabytes: float


@dataclass
class LargeStore:
    # Its only element is replaced at the restart.
    processes: list[subprocess.Popen[bytes]]
    port: int
    file: Path
    load: Path
    etcdctl: Path
    keys: int

    def post(self, path: str, **body: object) -> Any:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/v3/{path}", json.dumps(body).encode(), PATIENCE_SECONDS) as response:
            return json.load(response)

    def revision(self) -> int:
        return int(self.post("kv/range", key="eA==")["header"]["revision"])

    def gigabytes(self) -> float:
        return self.file.stat().st_size / 1e9

    def put(self, seconds: float, rate: int = 0, until: Callable[[], bool] = lambda: False) -> Puts:
        """Puts all keys in turn; without a rate, as fast as the member takes them. No figures are taken if `until` ends it."""
        command = [
            str(self.load), "put", f"--endpoints=127.0.0.1:{self.port}", f"--keys={self.keys}", f"--value-bytes={VALUE_BYTES}",
            "--connections=12", "--in-flight=200", f"--rate={rate}", f"--duration={seconds}s", "-w", "json"]
        heap = 0
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
            try:
                while run.poll() is None:
                    if until():
                        return Puts(0, 0, 0)
                    heap = max(heap, int(machine.field(f"/proc/{self.processes[0].pid}/status", "RssAnon").split()[0]))
                    time.sleep(0.1)
                output, errors = run.communicate()
            finally:
                run.kill()
        report = json.loads(output) if output else {}
        if "put" not in report.get("operations", {}):
            raise OSError(f"the load has failed: {errors}")
        if report["errors"]:
            print(f"Not all puts have succeeded: {report['errors']}", flush=True)
        return Puts(report["operations"]["put"]["per_second"], report["operations"]["put"]["p99_us"] / 1000, heap / 1024)

    def restart_cold(self) -> None:
        old = self.processes[0]
        old.terminate()
        old.wait()
        with self.file.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        self.processes[0] = subprocess.Popen(old.args, env=environment, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                self.revision()
                return
            except OSError:
                if time.monotonic() > deadline or self.processes[0].poll() is not None:
                    raise
                time.sleep(0.1)

    def list_keys(self) -> tuple[float, float]:
        """The seconds of a list, and the member's waits for the disk for each value."""
        def waits() -> int:
            return int(Path(f"/proc/{self.processes[0].pid}/stat").read_text().rpartition(")")[2].split()[9])

        begun, before = time.monotonic(), waits()
        subprocess.run(
            [self.etcdctl, f"--endpoints=127.0.0.1:{self.port}", "get", "", "--prefix", f"--limit={LISTED_KEYS}", "--stream",
             f"--command-timeout={PATIENCE_SECONDS}s"], stdout=subprocess.DEVNULL, check=True)
        return time.monotonic() - begun, (waits() - before) / min(self.keys, LISTED_KEYS)

    def compact(self) -> float:
        """Removes the first revision of half of the keys. Returns the seconds until their space is free."""
        begun = time.monotonic()
        self.post("kv/compaction", revision=self.keys * 3 // 2, physical=True)
        return time.monotonic() - begun

    def figures(self) -> Iterator[tuple[str, float]]:
        self.put(24 * 3600, until=lambda: self.revision() > 2 * self.keys)
        yield "file, GB", self.gigabytes()
        self.restart_cold()
        (cold, waits), (cached, _) = self.list_keys(), self.list_keys()
        yield "cold list, s", cold
        yield "… as a multiple of the cached list", cold / cached
        yield "… waits for the disk for each value", waits
        light, full = self.put(30, LIGHT_RATE), self.put(15)
        yield "puts/s", full.rate
        with ThreadPoolExecutor(1) as thread:
            compaction = thread.submit(self.compact)
            disturbed = self.put(15)
            yield "… share during a compaction", disturbed.rate / full.rate
            yield "… heap then, as a multiple", disturbed.heap_megabytes / full.heap_megabytes
            yield f"p99 of {LIGHT_RATE} puts/s, ms", light.p99_milliseconds
            yield "… during the compaction, as a multiple", self.put(30, LIGHT_RATE).p99_milliseconds / light.p99_milliseconds
            self.put(2 * PATIENCE_SECONDS, LIGHT_RATE, until=compaction.done)
            yield "compaction, s", compaction.result()
        yield "file afterwards, GB", self.gigabytes()


def measure(store: LargeStore) -> dict[str, float]:
    """The figures up to the first step that fails."""
    figures: dict[str, float] = {}
    try:
        for name, value in store.figures():
            figures[name] = value
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"{store.processes[0].args!r}: the further figures are missing: {error}", flush=True)
    return figures


def table(ours: dict[str, float], theirs: dict[str, float], peer: str) -> str:
    rows = [[name, *(f"{side[name]:,.2f}" if name in side else "" for side in (ours, theirs))] for name in ours | theirs]
    return "\n".join([f"| | Ours | {peer} |", "|---|---|---|", *(f"| {' | '.join(row)} |" for row in rows)])
