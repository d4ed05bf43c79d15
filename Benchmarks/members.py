"""Starts the members of all cases, and calls them through the JSON gateway."""

import base64
import contextlib
import functools
import http.client
import itertools
import json
import os
import random
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

import distance
import machine

QUOTA_BYTES = 8 << 30
PATIENCE_SECONDS = 600
# A member that writes nothing for so long has failed, or has reached its quota.
STANDSTILL_SECONDS = 60
PORTS = range(10_000, 65_536)
EPHEMERAL_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")
Value = TypeVar("Value")


@functools.cache
def port_candidates() -> Iterator[int]:
    """Avoids the ports that Linux gives to outgoing connections: a load could take one before its member binds it, or restarts."""
    lowest, highest = map(int, EPHEMERAL_PORTS.read_text().split())
    # A machine that gives away all ports leaves no better choice.
    ports = [port for port in PORTS if not lowest <= port <= highest] or list(PORTS)
    return itertools.cycle(random.sample(ports, len(ports)))


def is_free(port: int) -> bool:
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.bind(("127.0.0.1", port))
        return True
    return False


def free_ports(count: int) -> list[int]:
    """A port is only returned again after all others."""
    ports = list(itertools.islice(filter(is_free, itertools.islice(port_candidates(), len(PORTS))), count))
    if len(set(ports)) < count:
        raise OSError(f"fewer than {count} ports are free outside the range in {EPHEMERAL_PORTS}")
    return ports


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def quota_for(gigabytes: float) -> str:
    return f"--quota-backend-bytes={QUOTA_BYTES + int(4e9 * gigabytes)}"


def post(connection: http.client.HTTPConnection, path: str, **body: object) -> Any:
    connection.request("POST", f"/v3/{path}", json.dumps(body))
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        raise OSError(f"{path}: {response.status} {text!r}")
    return json.loads(text)


@dataclass(eq=False)
class Member:
    program: Path
    data: Path
    port: int
    # The port for clients with TLS, if the cluster has it.
    secure_port: int
    peer_url: str
    flags: list[str]
    group: int | None = None
    environment: dict[str, str] = field(default_factory=dict)
    cgroup: Path | None = None
    process: subprocess.Popen[bytes] = field(init=False)

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def database(self) -> Path:
        return self.data / "member/snap/db"

    def flag(self, name: str) -> str:
        return next(word.partition("=")[2] for word in reversed(self.flags) if word.startswith(f"--{name}="))

    def log(self) -> str:
        return self.data.with_suffix(".log").read_text(errors="replace")

    def start(self, *flags: str) -> None:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")} | self.environment
        entry = ["sh", "-c", 'echo 0 > "$0/cgroup.procs" && exec "$@"', str(self.cgroup)] if self.cgroup else []
        # Go etcd writes a line for each call of a load that is ended, at any log level.
        with self.data.with_suffix(".log").open("ab") as log:
            self.process = subprocess.Popen([*entry, self.program, *self.flags, *flags], env=environment, stderr=log, group=self.group)

    def start_cold(self) -> float:
        """Starts with none of its files in the page cache. Returns the seconds until it serves."""
        for path in filter(Path.is_file, self.data.rglob("*")):
            with path.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        begun = time.monotonic()
        self.start()
        self.wait_ready()
        return time.monotonic() - begun

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_SECONDS)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait(self, what: str, condition: Callable[[], Value], seconds: float = PATIENCE_SECONDS, pause: float = 0.02) -> Value:
        """Returns the first true value. A call that fails is repeated."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                raise OSError(f"{self.program} has ended with {self.process.returncode} before {what}")
            with contextlib.suppress(OSError, http.client.HTTPException):
                if value := condition():
                    return value
            time.sleep(pause)
        raise OSError(f"{self.program}: waited {seconds:g} s in vain for {what}")

    def wait_ready(self) -> None:
        self.wait("its first read", self.revision)

    def wait_log(self, text: str) -> None:
        self.wait(f'the line "{text}"', lambda: text in self.log())

    def connect(self, seconds: float = 60, source: str = "127.0.0.1") -> contextlib.closing[http.client.HTTPConnection]:
        return contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=seconds, source_address=(source, 0)))

    def call(self, path: str, seconds: float = PATIENCE_SECONDS, /, **body: object) -> Any:
        with self.connect(seconds) as connection:
            return post(connection, path, **body)

    def status(self) -> Any:
        with self.connect() as connection:
            return post(connection, "maintenance/status")

    def is_leader(self) -> bool:
        status = self.status()
        return bool(status.get("leader") == status["header"]["member_id"])

    def revision(self) -> int:
        return int(self.call("kv/range", key=b64(b"x"))["header"]["revision"])

    def reach(self, revision: int) -> int:
        """Waits while a load writes, and returns the revision that it has reached."""
        last = -1
        changed = time.monotonic()
        while (now := int(self.status()["header"]["revision"])) < revision:
            if now > last:
                last = now
                changed = time.monotonic()
            if time.monotonic() > changed + STANDSTILL_SECONDS:
                raise OSError(f"the writes have stopped at revision {now}")
            time.sleep(0.05)
        return now

    def put(self, key: bytes, value: bytes) -> None:
        self.call("kv/put", key=b64(key), value=b64(value))

    def fill(self, pattern: bytes, count: int, value_bytes: int) -> None:
        """Puts the keys `pattern % number`, in transactions that stay below the limits of a request."""
        value = b64(os.urandom(value_bytes))
        step = max(1, min(128, 1_000_000 // (value_bytes + 100)))
        with self.connect() as connection:
            for first in range(0, count, step):
                keys = [b64(pattern % number) for number in range(first, min(first + step, count))]
                post(connection, "kv/txn", success=[{"request_put": {"key": key, "value": value}} for key in keys])

    def processor_seconds(self) -> float:
        return machine.processor_seconds(self.process.pid)

    def heap_megabytes(self) -> float:
        return machine.heap_megabytes(self.process.pid)


class Cluster(contextlib.ExitStack):
    """Members on loopback, with their files in a new folder. The end of the `with` kills them and removes it."""

    def __init__(self, directory: Path, flags: Sequence[str] = (), round_trip_seconds: float = 0, has_tls: bool = False) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(dir=directory, prefix="compare-")))
        self.flags = flags
        self.round_trip_seconds = round_trip_seconds
        self.has_tls = has_tls
        self.members: list[Member] = []

    def prepare(self, program: Path) -> Member:
        port, secure_port, peer_port, relay_port = free_ports(4)
        if self.round_trip_seconds:
            self.enter_context(distance.relay(relay_port, peer_port, self.round_trip_seconds))
        host = "https://127.0.0.1" if self.has_tls else "http://127.0.0.1"
        peer_url = f"{host}:{relay_port if self.round_trip_seconds else peer_port}"
        client_url = f"http://127.0.0.1:{port}"
        listened = f"{client_url},{host}:{secure_port}" if self.has_tls else client_url
        data = self.folder / f"m{len(self.members)}"
        flags = [
            f"--name={data.name}", f"--data-dir={data}", f"--listen-client-urls={listened}", f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={host}:{peer_port}", f"--initial-advertise-peer-urls={peer_url}", quota_for(0), "--log-level=fatal",
            *["--auto-tls", "--peer-auto-tls"] * self.has_tls, *self.flags]
        self.members.append(Member(program, data, port, secure_port, peer_url, flags))
        return self.members[-1]

    def launch(self, member: Member, *flags: str) -> None:
        def end(kind: type[BaseException] | None, *_: object) -> None:
            member.kill()
            if kind and issubclass(kind, Exception):
                print(member.log()[-1500:], end="", file=sys.stderr)

        peers = ",".join(f"{each.data.name}={each.peer_url}" for each in self.members)
        member.flags += [f"--initial-cluster={peers}", *flags]
        member.start()
        self.push(end)

    def start(self) -> None:
        for member in self.members:
            self.launch(member)
        for member in self.members:
            member.wait_ready()

    def add_learner(self, *flags: str) -> Member:
        """Returns as soon as its process runs."""
        leader = self.leader()
        learner = self.prepare(leader.program)
        leader.wait("a new member", lambda: leader.call("cluster/member/add", peerURLs=[learner.peer_url], isLearner=True), 60)
        # The learner may ask any member for the list of members. After a linearizable read, each has applied the change.
        for member in self.members[:-1]:
            member.wait_ready()
        self.launch(learner, "--initial-cluster-state=existing", *flags)
        return learner

    def leader(self) -> Member:
        return self.members[0].wait("a leader", lambda: list(filter(Member.is_leader, self.members)), 60)[0]

    def followers(self) -> list[Member]:
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    def move_leader(self, target: Member) -> None:
        while (leader := self.leader()) is not target:
            leader.call("maintenance/transfer-leadership", targetID=target.status()["header"]["member_id"])

    def processor_seconds(self) -> float:
        return sum(member.processor_seconds() for member in self.members)

    def heap_megabytes(self) -> float:
        """Of the largest member."""
        return max(member.heap_megabytes() for member in self.members)


@contextlib.contextmanager
def started(
    programs: Sequence[Path], directory: Path, flags: Sequence[str] = (), round_trip_seconds: float = 0, has_tls: bool = False,
) -> Iterator[Cluster]:
    """A cluster that serves, with one member for each program."""
    with Cluster(directory, flags, round_trip_seconds, has_tls) as cluster:
        for program in programs:
            cluster.prepare(program)
        cluster.start()
        yield cluster
