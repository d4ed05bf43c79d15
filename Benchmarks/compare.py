#!/usr/bin/env python3
"""Compares this project's etcd with Go etcd in one run, and writes the results into the pages.

    ETCD_GO_PROGRAMS=FOLDER Benchmarks/compare.py --ours .build/release/etcd --load .build/release/load

It takes about five minutes. With --cases, --baseline or another release than 3.7 it only prints, so that all figures of the pages come
from one whole run.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import distance
import large_store
import machine
import pages
import pauses
import secure_load
import sickness

Figures = dict[str, float]
QUOTA_BYTES = 8 << 30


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
    # They write at the leader.
    light_writers: int = 0
    # Whether the low-rate writers have the address of the load, which makes them one caller with it.
    shares_address: bool = False
    # Between any two members.
    round_trip_seconds: float = 0
    # For clients and peers. The load generator has no TLS, so h2load puts one key.
    has_tls: bool = False


CASES = {
    "put-1": Case("puts, one at a time", "put", 1, 1),
    "get-1": Case("gets, one at a time", "get", 1, 1, keys=500),
    "put-100x10": Case("puts, 100 × 10", "put", 100, 1000),
    "put-1000x1": Case("puts, 1,000 × 1", "put", 1000, 1000),
    "get-100x10": Case("gets, 100 × 10", "get", 100, 1000),
    "pods": Case("transactions of 15 KB", "txn", 12, 200, keys=5000, value_bytes=15_000),
    "pods-beside-light": Case(
        "15 KB transactions, with 8 low-rate writers", "txn", 12, 200, keys=5000, value_bytes=15_000, light_writers=8),
    "three-put-1": Case("3 members: puts, one at a time", "put", 1, 1, members=3),
    "three-put-100x10": Case("3 members: puts, 100 × 10", "put", 100, 1000, members=3),
    "three-watch-100": Case("3 members: puts with 100 watchers", "watch", 12, 100, value_bytes=500, members=3, at_follower=True),
    "tls-put-1": Case("TLS, 3 members: puts, one at a time", "put", 1, 1, members=3, has_tls=True),
    "tls-put-100x10": Case("TLS, 3 members: puts, 100 × 10", "put", 100, 1000, members=3, has_tls=True),
    "tls-15kb": Case("TLS, 3 members: puts of 15 KB", "put", 12, 192, value_bytes=15_000, members=3, has_tls=True),
}
# These run only if --cases names them. Creating the keys of the nodes takes minutes.
MORE_CASES = {
    "pods-beside-own-light": replace(
        CASES["pods-beside-light"], title="15 KB transactions, with 8 low-rate writers at the same address", shares_address=True),
    "follower-beside-light": replace(
        CASES["pods-beside-light"], title="3 members: 15 KB at a follower, with 8 low-rate writers", keys=1000, members=3,
        at_follower=True),
    "far-put-100x10": replace(CASES["three-put-100x10"], title="30 ms apart: puts, 100 × 10", round_trip_seconds=0.03),
    "far-pods": replace(CASES["pods"], title="30 ms apart: transactions of 15 KB", keys=1000, members=3, round_trip_seconds=0.03),
    "far-pods-beside-light": replace(
        CASES["pods-beside-light"], title="30 ms apart: 15 KB, with 8 low-rate writers", keys=1000, members=3, round_trip_seconds=0.03),
    "nodes-100k": Case("renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500),
    "nodes-1m": Case("renewals of 1,000,000 nodes", "txn", 12, 1000, keys=1_000_000, value_bytes=500),
    "three-nodes-100k": Case("3 members: renewals of 100,000 nodes", "txn", 12, 1000, keys=100_000, value_bytes=500, members=3),
}


@dataclass(frozen=True)
class LeaderLoss:
    title: str
    how: signal.Signals
    # Whether the leader is the program to compare with, whatever the followers are.
    is_of_peer: bool = False


# These, too, run only if --cases names them. Go etcd takes ten seconds for each loss.
LEADER_LOSSES = {
    "leader-killed": LeaderLoss("is killed", signal.SIGKILL),
    "leader-frozen": LeaderLoss("freezes", signal.SIGSTOP),
    "leader-stopped": LeaderLoss("stops in order", signal.SIGTERM),
    "other-leader-killed": LeaderLoss("is of the other program, and is killed", signal.SIGKILL, is_of_peer=True),
}
# This one, too. It takes about ten minutes for each program.
LARGE_STORE = "large-store"


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def post(connection: http.client.HTTPConnection, path: str, body: Mapping[str, object]) -> Any:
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
    folder: Path
    # With TLS, each member has a second port for clients.
    secure_ports: list[int]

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

    def move_leader(self, port: int) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)) as connection:
            target = post(connection, "/v3/maintenance/status", {})["header"]["member_id"]
        while (leader := self.port(of_follower=False)) != port:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", leader, timeout=20)) as connection:
                post(connection, "/v3/maintenance/transfer-leadership", {"targetID": target})

    def processor_seconds(self) -> float:
        rows = [Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split() for process in self.processes]
        return sum(int(row[11]) + int(row[12]) for row in rows) / os.sysconf("SC_CLK_TCK")

    def heap_kilobytes(self) -> int:
        """Of the largest member, without the mapped pages of its database."""
        return max(int(machine.field(f"/proc/{process.pid}/status", "RssAnon").split()[0]) for process in self.processes)


@contextlib.contextmanager
def cluster(
    program: Path | Sequence[Path], size: int, directory: Path, round_trip_seconds: float = 0, quota_bytes: int = QUOTA_BYTES,
    has_tls: bool = False, flags: Sequence[str] = (), has_groups: bool = False,
) -> Iterator[Cluster]:
    """`program` is that of all members, or of each."""
    programs = [program] * size if isinstance(program, Path) else program
    # Those for clients, for peers, of the relays, and for clients with TLS.
    ports = free_ports(4 * size)
    urls = [f"{'https' if has_tls and number >= size else 'http'}://127.0.0.1:{port}" for number, port in enumerate(ports)]
    advertised = urls[2 * size:3 * size] if round_trip_seconds else urls[size:2 * size]
    peers = ",".join(f"m{number}={url}" for number, url in enumerate(advertised))
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    with tempfile.TemporaryDirectory(dir=directory, prefix="compare-") as folder, contextlib.ExitStack() as stack:
        started = Cluster([], ports[:size], Path(folder), ports[3 * size:])
        # Go etcd writes a line for each call of a load that is ended, at any log level.
        log = stack.enter_context((started.folder / "log").open("ab"))
        try:
            for number, (client, peer) in enumerate(zip(urls[:size], urls[size:2 * size], strict=True)):
                if round_trip_seconds:
                    stack.enter_context(distance.relay(ports[2 * size + number], ports[size + number], round_trip_seconds))
                listened = f"{client},{urls[3 * size + number]}" if has_tls else client
                started.processes.append(subprocess.Popen(
                    [programs[number], *["--auto-tls", "--peer-auto-tls"] * has_tls, f"--name=m{number}", f"--data-dir={folder}/{number}",
                     f"--initial-cluster={peers}", f"--listen-client-urls={listened}", f"--advertise-client-urls={client}",
                     f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={advertised[number]}",
                     f"--quota-backend-bytes={quota_bytes}", "--log-level=fatal", *flags],
                    env=environment, stderr=log, group=60_000 + number if has_groups else None))
            started.port(of_follower=False)
            yield started
        except (SystemExit, OSError):
            print((started.folder / "log").read_text(errors="replace")[-4000:], end="", file=sys.stderr)
            raise
        finally:
            for process in started.processes:
                process.kill()
                process.wait()


def write_lightly(port: int, number: int, shares_address: bool, stop: threading.Event) -> list[float]:
    """Puts a small key every 80 ms, and returns the latencies. With an address of its own, it is a client of its own."""
    body = {"key": base64.b64encode(b"light%d" % number).decode(), "value": "eA=="}
    waits = []
    source = ("127.0.0.1" if shares_address else f"127.0.0.{number + 2}", 0)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60, source_address=source)) as connection:
        time.sleep(number / 100)
        while not stop.wait(0.08):
            begun = time.monotonic()
            post(connection, "/v3/kv/put", body)
            waits.append(time.monotonic() - begun)
    return waits


def measure_with_tls(members: Cluster, case: Case, seconds: float) -> Figures:
    leader = members.port(of_follower=False)

    def revision() -> int:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", leader, timeout=60)) as connection:
            return int(post(connection, "/v3/kv/range", {"key": "eA=="})["header"]["revision"])

    first, before = revision(), members.processor_seconds()
    port = members.secure_ports[members.ports.index(leader)]
    waits = secure_load.put(port, case.value_bytes, case.connections, case.in_flight, seconds, members.folder)
    # h2load takes gRPC's errors for successes, so the revision counts the puts.
    puts = revision() - first
    if not puts:
        sys.exit(f"{case.title}: no call has succeeded")
    return {
        "rate": puts / seconds, "processor": (members.processor_seconds() - before) / puts, "p50": waits[len(waits) // 2],
        "p99": waits[len(waits) * 99 // 100], "heap": members.heap_kilobytes(), "light": 0, "failed": max(0, len(waits) - puts)}


def measure(members: Cluster, load: Path, case: Case, seconds: float) -> Figures:
    if case.has_tls:
        return measure_with_tls(members, case, seconds)
    port, leader = members.port(case.at_follower), members.port(of_follower=False)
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
        writers = [threads.submit(write_lightly, leader, number, case.shares_address, stop) for number in range(case.light_writers)]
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
    shape = (case.members, options.directory, case.round_trip_seconds, QUOTA_BYTES, case.has_tls)
    with cluster(options.ours, *shape) as ours, cluster(options.peer, *shape) as peer:
        for number in range(options.rounds):
            # The second of a round may pay for what the first has left on the disk, so they swap places.
            for side in (1, 0) if number % 2 else (0, 1):
                rounds[side].append(measure((ours, peer)[side], options.load, case, options.seconds))
    our, their = ({name: statistics.median(figures[name] for figures in side) for name in side[0]} for side in rounds)
    our_failures, their_failures = (int(sum(figures["failed"] for figures in side)) for side in rounds)
    ratios = {name: our[name] / their[name] for name in our if their[name] and name != "failed"}
    return pages.Row(case.title, our["rate"], ratios, (our_failures, their_failures))


def lose_leader(loss: LeaderLoss, program: Path, options: argparse.Namespace) -> pauses.Pause:
    with cluster([options.peer if loss.is_of_peer else program, program, program], 3, options.directory) as members:
        if loss.is_of_peer:
            members.move_leader(members.ports[0])
        leader = members.port(of_follower=False)
        process = members.processes[members.ports.index(leader)]
        return pauses.measure([port for port in members.ports if port != leader], lambda: process.send_signal(loss.how))


def compare_pauses(loss: LeaderLoss, options: argparse.Namespace) -> str:
    rounds = [[lose_leader(loss, program, options) for program in (options.ours, options.peer)] for _ in range(options.losses)]
    return pauses.line(loss.title, [ours for ours, _ in rounds], [theirs for _, theirs in rounds])


def sicken(case: sickness.Sickness, program: Path, options: argparse.Namespace) -> list[str]:
    with tempfile.TemporaryDirectory() as folder, sickness.log_pipe(Path(folder, "log")) as flags:
        with cluster(program, 3, options.directory, flags=flags * (case.fault is sickness.blocked_logs), has_groups=True) as started:
            members = list(map(sickness.Member, started.processes, started.ports))
            leader = members.pop(started.ports.index(started.port(of_follower=False)))
            return sickness.measure(case, leader, members)


def measure_large_store(program: Path, options: argparse.Namespace) -> Figures:
    size = int(options.gigabytes * 1e9)
    with cluster(program, 1, options.directory, quota_bytes=QUOTA_BYTES + 4 * size) as member:
        return large_store.measure(large_store.LargeStore(
            member.processes, member.ports[0], member.folder / "0/member/snap/db", options.load, options.ours.with_name("etcdctl"),
            keys=max(2, size // large_store.ROW_BYTES // 2)))


def parser_of_programs(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ours", required=True, type=Path, help="this project's etcd, optimised")
    parser.add_argument("--baseline", type=Path, help="an etcd that takes the place of Go's, such as an earlier build")
    parser.add_argument("--load", required=True, type=Path, help="the load generator, from `make load`")
    parser.add_argument("--directory", type=Path, default=Path(), help="where the members keep their data: 6 GB or more, on a real disk")
    return parser


def parse_programs(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Checks the options of `parser_of_programs`, and adds `peer`, the program to compare with."""
    options = parser.parse_args()
    if not options.baseline and not os.environ.get("ETCD_GO_PROGRAMS"):
        parser.error("set ETCD_GO_PROGRAMS to the folder with the programs of Go etcd 3.7")
    if not options.directory.is_dir():
        parser.error(f"{options.directory} is no directory")
    options.ours, options.load = options.ours.absolute(), options.load.absolute()
    options.peer = (options.baseline or Path(os.environ["ETCD_GO_PROGRAMS"], "etcd")).absolute()
    for program in (options.ours, options.load, options.peer):
        if not (program.is_file() and os.access(program, os.X_OK)):
            parser.error(f"{program} is no program")
    return options


def peer_name(options: argparse.Namespace) -> str:
    return str(options.baseline or "Go etcd " + machine.output(str(options.peer), "--version").split()[2])


def parse_options() -> argparse.Namespace:
    parser = parser_of_programs(__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.5, help="of each program in a round")
    parser.add_argument("--cases", nargs="+", choices=[*CASES, *MORE_CASES, *LEADER_LOSSES, *sickness.CASES, LARGE_STORE])
    parser.add_argument("--losses", type=int, default=20, help="of a leader, for each program in each such case")
    parser.add_argument("--gigabytes", type=float, default=30, help=f"of the case {LARGE_STORE}; the disk needs one and a half times that")
    options = parse_programs(parser)
    if min(options.rounds, options.seconds, options.losses, options.gigabytes) <= 0:
        parser.error("--rounds, --seconds, --losses and --gigabytes must be above 0")
    if LARGE_STORE in (options.cases or []) and not options.ours.with_name("etcdctl").is_file():
        parser.error(f"{LARGE_STORE} needs etcdctl beside {options.ours}")
    if sickness.CASES.keys() & (options.cases or []) and (os.geteuid() or not all(map(shutil.which, ["ip", "nft", "strace"]))):
        parser.error("the cases with a sick member need root, ip, nft and strace")
    return options


def main() -> None:
    options = parse_options()
    pages.check_marks()
    # A thousand connections need more than the usual 1,024 descriptors.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    peer = peer_name(options)
    if losses := [LEADER_LOSSES[name] for name in options.cases or [] if name in LEADER_LOSSES]:
        print(f"Beside {peer}. Medians of {options.losses} losses. {machine.description(options.directory)}\n\n{pauses.HEAD}", flush=True)
        for loss in losses:
            print(compare_pauses(loss, options), flush=True)
    if sicknesses := [sickness.CASES[name] for name in options.cases or [] if name in sickness.CASES]:
        sickness.enter_own_network()
        print(f"In brackets: {peer}. One run each. {machine.description(options.directory)}\n\n{sickness.HEAD}", flush=True)
        for case in sicknesses:
            print(sickness.line(case.title, sicken(case, options.ours, options), sicken(case, options.peer, options)), flush=True)
    if LARGE_STORE in (options.cases or []):
        print(f"One run each. {machine.description(options.directory)}\n", flush=True)
        ours, theirs = (measure_large_store(program, options) for program in (options.ours, options.peer))
        print(large_store.table(ours, theirs, peer), flush=True)
        if "compaction, s" not in ours:
            sys.exit(1)
    names = [name for name in options.cases or CASES if name in CASES | MORE_CASES]
    if not names:
        return
    method = f"Medians of {options.rounds} interleaved rounds of {options.seconds:g} s. {machine.description(options.directory)}"
    head = pages.HEAD.replace("÷ Go", "÷ baseline") if options.baseline else pages.HEAD
    print(f"Ratios to {peer}. {method}\n\n{head}", flush=True)
    rows = []
    for name in names:
        rows.append(compare((CASES | MORE_CASES)[name], options))
        print(rows[-1].line(), flush=True)
    print("".join(f"\n{note}" for row in rows for note in row.notes(peer)))
    if not options.cases and peer.startswith("Go etcd 3.7."):
        pages.write(rows, peer, method)


if __name__ == "__main__":
    main()
