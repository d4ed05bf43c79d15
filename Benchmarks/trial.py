"""What a kind of request is, and how one run of it is timed."""

import contextlib
import resource
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import machine
import wire
from members import PATIENCE_SECONDS, Cluster, Member
from pipeline import Messages, Pipeline, Sink, drive
from ratios import Figures

# All sizes of the kinds are those for this --count.
STANDARD_COUNT = 50_000
IN_FLIGHT = 200
# Go etcd commits up to 100 ms after a response.
COMMIT_SECONDS = 0.2
POLL_SECONDS = 0.002


def expect(what: str, found: int, wanted: int) -> None:
    if found != wanted:
        raise OSError(f"expected {wanted:,} {what}, and got {found:,}")


def expect_bytes(found: int, least: int) -> None:
    if found < least:
        raise OSError(f"expected at least {least:,} bytes, and got {found:,}")


def is_serving(member: Member) -> bool:
    try:
        return bool(member.revision())
    except OSError as error:
        return "user name is empty" in str(error)


@dataclass
class Trial:
    """One member, on which the kinds of a group run."""

    cluster: Cluster
    count: int
    # The samples take processor time, so only a table with the heap pays for them.
    samples_heap: bool = False
    # Tools, proxies and learners.
    others: list[subprocess.Popen[bytes]] = field(default_factory=list)
    figures: Figures = field(default_factory=dict)

    @property
    def member(self) -> Member:
        return self.cluster.members[0]

    def scaled(self, standard: int) -> int:
        return max(1, standard * self.count // STANDARD_COUNT)

    def pids(self) -> list[int]:
        return [process.pid for process in (self.member.process, *self.others) if process.returncode is None]

    def processor_seconds(self) -> float:
        """Only one trial works at a time, so each child that ends meanwhile is its own."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        return ended.ru_utime + ended.ru_stime + sum(map(machine.processor_seconds, self.pids()))

    def heap_megabytes(self) -> float:
        return sum(map(machine.heap_megabytes, self.pids()))

    def settle(self) -> None:
        """Waits for the end of what the preparation has left to do, for ten seconds at most."""
        for _ in range(100):
            before = self.processor_seconds()
            time.sleep(0.1)
            if self.processor_seconds() - before < 0.005:
                return

    @contextlib.contextmanager
    def timed(self, work: int) -> Iterator[None]:
        """`work` is the number of keys, events or calls, to which the time should be proportional."""
        self.settle()
        with machine.sampling(self.heap_megabytes, 0.005 if self.samples_heap else PATIENCE_SECONDS) as heaps:
            processor = self.processor_seconds()
            client = time.process_time()
            begun = time.monotonic()
            yield
            seconds = time.monotonic() - begun
            client = time.process_time() - client
            time.sleep(COMMIT_SECONDS)
            processor = self.processor_seconds() - processor
        self.figures = {"work": work, "seconds": seconds, "processor": processor, "client": client / seconds, "heap": max(heaps) - heaps[0]}

    def ask(self, path: bytes, requests: Sequence[bytes], in_flight: int = IN_FLIGHT) -> list[wire.Fields]:
        """For preparations and checks, which are not timed."""
        answers = Messages()
        with Pipeline(self.member.port, answers.feed, in_flight) as link:
            link.add_calls(path, requests)
            drive([link], lambda: link.ended == len(requests))
        return answers.decoded()

    def time_calls(
        self, path: bytes, requests: Sequence[bytes], in_flight: int, sink: Sink | None = None, work: int = 0, token: bytes = b"",
        port: int = 0,
    ) -> None:
        """A call without a response is an error. The work is the number of calls, unless it is given."""
        with Pipeline(port or self.member.port, sink, in_flight) as link:
            link.add_calls(path, requests, token)
            with self.timed(work or len(requests)):
                drive([link], lambda: link.ended == len(requests))

    def time_answers(self, path: bytes, requests: Sequence[bytes], in_flight: int = 1, work: int = 0) -> list[wire.Fields]:
        answers = Messages()
        self.time_calls(path, requests, in_flight, answers.feed, work)
        return answers.decoded()

    @contextlib.contextmanager
    def running(self, name: str, *words: str) -> Iterator[subprocess.Popen[bytes]]:
        """A program from the member's folder of programs, which writes to `output`."""
        command = [str(self.member.program.with_name(name)), *words]
        with self.output.open("wb") as output, self.errors.open("wb") as errors:
            # The user's own variables could send etcdctl elsewhere.
            process = subprocess.Popen(command, stdout=output, stderr=errors, env={})
        self.others.append(process)
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    @property
    def output(self) -> Path:
        return self.cluster.folder / "output"

    @property
    def errors(self) -> Path:
        return self.cluster.folder / "errors"

    def tool(self, name: str, *words: str) -> None:
        with self.running(name, *words) as process:
            if process.wait():
                raise OSError(f"{name} {' '.join(words)}: {self.errors.read_text(errors='replace')[-500:]}")

    def etcdctl(self, *words: str) -> None:
        self.tool("etcdctl", f"--endpoints={self.member.endpoint}", f"--command-timeout={PATIENCE_SECONDS}s", *words)

    def start(self) -> None:
        self.member.start()
        self.member.wait("its first read", lambda: is_serving(self.member), pause=POLL_SECONDS)


# Prepares, does its work within `Trial.timed`, and checks the result.
Kind = Callable[[Trial], None]


@dataclass(frozen=True)
class Group:
    """Kinds that share a member and its data."""

    name: str
    kinds: Mapping[str, Kind]
    fill: Callable[[Trial], object] = lambda _: None
    # Takes a folder for the files that the flags name.
    flags: Callable[[Path], list[str]] = lambda _: []
    has_tls: bool = False
