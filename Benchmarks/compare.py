#!/usr/bin/env python3
"""Compares this project's etcd with Go etcd in one run, and writes the results into the pages.

    ETCD_GO_PROGRAMS=FOLDER Benchmarks/compare.py --ours .build/release/etcd --load .build/release/load

It takes about four minutes. With --cases it only prints, so that all figures of the pages come from one whole run.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import machine
import pages

Figures = dict[str, float]


@dataclass(frozen=True)
class Case:
    title: str
    workload: str
    connections: int
    in_flight: int
    keys: int = 10_000
    value_bytes: int = 256
    members: int = 1
    at_follower: bool = False
    light_writers: int = 0
    is_headline: bool = False


CASES = {
    "put-1": Case("puts, one at a time", "put", 1, 1, is_headline=True),
    "get-1": Case("gets, one at a time", "get", 1, 1, keys=500),
    "put-100x10": Case("puts, 100 × 10", "put", 100, 1000, is_headline=True),
    "put-1000x1": Case("puts, 1,000 × 1", "put", 1000, 1000),
    "get-100x10": Case("gets, 100 × 10", "get", 100, 1000, is_headline=True),
    "pods": Case("transactions of 15 KB", "txn", 12, 200, keys=5000, value_bytes=15_000),
    "pods-beside-light": Case(
        "15 KB beside 8 light writers", "txn", 12, 200, keys=5000, value_bytes=15_000, light_writers=8, is_headline=True),
    "three-put-1": Case("3 members: puts, one at a time", "put", 1, 1, members=3),
    "three-put-100x10": Case("3 members: puts, 100 × 10", "put", 100, 1000, members=3, is_headline=True),
    "three-watch-100": Case("3 members: puts with 100 watchers", "watch", 12, 100, value_bytes=500, members=3, at_follower=True),
}
# Creating the keys of these takes minutes, so they run only if --cases names them.
LONG_CASES = {
    "nodes-100k": Case("renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500),
    "nodes-1m": Case("renewals of 1,000,000 nodes", "txn", 12, 1000, keys=1_000_000, value_bytes=500),
    "three-nodes-100k": Case("3 members: renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500, members=3),
}


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def post(connection: http.client.HTTPConnection, path: str, body: dict[str, str]) -> Any:
    connection.request("POST", path, json.dumps(body))
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        raise OSError(f"{path}: {response.status} {text!r}")
    return json.loads(text)


@dataclass
class Cluster:
    processes: list[subprocess.Popen[bytes]]
    ports: list[int]

    def port(self, of_follower: bool) -> int:
        """The client port of the leader or of a follower. Waits until all members know a leader."""
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes):
            with contextlib.suppress(OSError, KeyError, ValueError):
                return self.ports[[self.is_follower(port) for port in self.ports].index(of_follower)]
            time.sleep(0.05)
        sys.exit(f"{self.processes[0].args!r}: a member has ended, or there is no leader")

    @staticmethod
    def is_follower(port: int) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)) as connection:
            status = post(connection, "/v3/maintenance/status", {})
        return bool(status["leader"] != status["header"]["member_id"])

    def processor_seconds(self) -> float:
        rows = [Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split() for process in self.processes]
        return sum(int(row[11]) + int(row[12]) for row in rows) / os.sysconf("SC_CLK_TCK")

    def heap_kilobytes(self) -> int:
        """Of the largest member, without the mapped pages of its database."""
        return max(int(machine.field(f"/proc/{process.pid}/status", "RssAnon").split()[0]) for process in self.processes)


@contextlib.contextmanager
def cluster(program: Path, size: int, directory: Path) -> Iterator[Cluster]:
    ports = free_ports(2 * size)
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    peers = ",".join(f"m{number}={url}" for number, url in enumerate(urls[size:]))
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    started = Cluster([], ports[:size])
    with tempfile.TemporaryDirectory(dir=directory, prefix="compare-") as folder:
        try:
            for number, (client, peer) in enumerate(zip(urls[:size], urls[size:], strict=True)):
                started.processes.append(subprocess.Popen(
                    [program, f"--name=m{number}", f"--data-dir={folder}/{number}", f"--initial-cluster={peers}",
                     f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                     f"--initial-advertise-peer-urls={peer}", f"--quota-backend-bytes={8 << 30}", "--log-level=fatal"],
                    env=environment))
            started.port(of_follower=False)
            yield started
        finally:
            for process in started.processes:
                process.kill()
                process.wait()


def write_lightly(port: int, number: int, stop: threading.Event) -> list[float]:
    """Puts a small key every 80 ms, and returns the latencies. With an address of its own, it is a client of its own."""
    body = {"key": base64.b64encode(b"light%d" % number).decode(), "value": "eA=="}
    waits = []
    source = (f"127.0.0.{number + 2}", 0)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60, source_address=source)) as connection:
        time.sleep(number / 100)
        while not stop.wait(0.08):
            begun = time.monotonic()
            post(connection, "/v3/kv/put", body)
            waits.append(time.monotonic() - begun)
    return waits


def measure(members: Cluster, load: Path, case: Case, seconds: float) -> Figures:
    port = members.port(case.at_follower)
    command = [
        str(load), case.workload, f"--endpoints=127.0.0.1:{port}", f"--keys={case.keys}", f"--value-bytes={case.value_bytes}",
        f"--connections={case.connections}", f"--in-flight={case.in_flight}", f"--duration={seconds}s", "--watchers=100", "-w", "json"]
    stop = threading.Event()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run, ThreadPoolExecutor(64) as threads:
        assert run.stderr
        said = ""
        while "the load begins" not in said and (line := run.stderr.readline()):
            said += line
        before = members.processor_seconds()
        writers = [threads.submit(write_lightly, port, number, stop) for number in range(case.light_writers)]
        try:
            output, errors = run.communicate()
        finally:
            stop.set()
        spent = members.processor_seconds() - before
    if run.returncode:
        sys.exit(f"{case.title}: the load has failed: {said}{errors}")
    report = json.loads(output)
    calls = next((figures for name, figures in report["operations"].items() if name != "event"), None)
    if not calls:
        sys.exit(f"{case.title}: no call has succeeded: {report['errors']}")
    waits = sorted(wait for writer in writers for wait in writer.result())
    return {
        "rate": calls["per_second"], "processor": spent / calls["count"], "p50": calls["p50_us"], "p99": calls["p99_us"],
        "heap": members.heap_kilobytes(), "light": waits[len(waits) * 95 // 100] if waits else 0, "failed": sum(report["errors"].values())}


def compare(case: Case, options: argparse.Namespace) -> pages.Row:
    rounds: tuple[list[Figures], list[Figures]] = ([], [])
    with cluster(options.ours, case.members, options.directory) as ours, cluster(options.go, case.members, options.directory) as go:
        for number in range(options.rounds):
            # The second of a round may pay for what the first has left on the disk, so they swap places.
            for side in (1, 0) if number % 2 else (0, 1):
                rounds[side].append(measure((ours, go)[side], options.load, case, options.seconds))
    our, their = ({name: statistics.median(figures[name] for figures in side) for name in side[0]} for side in rounds)
    our_failures, their_failures = (int(sum(figures["failed"] for figures in side)) for side in rounds)
    ratios = {name: our[name] / their[name] for name in our if their[name] and name != "failed"}
    return pages.Row(case.title, case.is_headline, our["rate"], ratios, (our_failures, their_failures))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ours", required=True, type=Path, help="this project's etcd, optimised")
    parser.add_argument("--load", required=True, type=Path, help="the load generator, from `make load`")
    parser.add_argument("--directory", type=Path, default=Path(), help="where the members keep their data: about 6 GB, on a real disk")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.5, help="of each program in a round")
    parser.add_argument("--cases", nargs="+", choices=[*CASES, *LONG_CASES])
    options = parser.parse_args()
    if not os.environ.get("ETCD_GO_PROGRAMS"):
        parser.error("set ETCD_GO_PROGRAMS to the folder with the programs of Go etcd 3.7")
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be above 0")
    if not options.directory.is_dir():
        parser.error(f"{options.directory} is no directory")
    options.ours, options.load = options.ours.absolute(), options.load.absolute()
    options.go = Path(os.environ["ETCD_GO_PROGRAMS"], "etcd").absolute()
    for program in (options.ours, options.load, options.go):
        if not (program.is_file() and os.access(program, os.X_OK)):
            parser.error(f"{program} is no program")
    return options


def main() -> None:
    options = parse_options()
    pages.check_marks()
    # A thousand connections need more than the usual 1,024 descriptors.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    peer = "Go etcd " + subprocess.run([options.go, "--version"], capture_output=True, text=True, check=True).stdout.split()[2]
    method = f"Medians of {options.rounds} interleaved rounds of {options.seconds:g} s. {machine.description(options.directory)}"
    print(f"Ratios to {peer}. {method}\n\n{pages.HEAD}", flush=True)
    rows = []
    for name in options.cases or CASES:
        rows.append(compare((CASES | LONG_CASES)[name], options))
        print(rows[-1].line(), flush=True)
    print("".join(f"\n{note}" for row in rows for note in row.notes()))
    if not options.cases:
        pages.write(rows, peer, method)


if __name__ == "__main__":
    main()
