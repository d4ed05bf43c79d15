"""Runs the load generators: this project's, and h2load for TLS."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import wire
from members import Member
from ratios import Figures

# The duration of a load that only the end of its `with` stops.
ENDLESS = 24 * 3600


@dataclass(frozen=True)
class Run:
    process: subprocess.Popen[str]

    def figures(self) -> Figures:
        """Waits for the end. The rate and the latencies, in µs, are those of the most frequent call."""
        output, errors = self.process.communicate()
        if self.process.returncode:
            raise OSError(f"the load has failed: {errors}")
        report = json.loads(output)
        calls = [figures for name, figures in report["operations"].items() if "event" not in name]
        if not calls:
            raise OSError(f"no call has succeeded: {report['errors']}")
        usual = max(calls, key=lambda figures: figures["count"])
        return {
            "rate": usual["per_second"],
            "p50": usual["p50_us"],
            "p99": usual["p99_us"],
            "calls": sum(figures["count"] for figures in calls),
            "failed": sum(report["errors"].values()),
        }

    def check_running(self) -> None:
        if self.process.poll() is not None:
            raise OSError(f"the load has ended early: {self.process.communicate()[1]}")


@contextlib.contextmanager
def running(program: Path, workload: str, members: Sequence[Member], seconds: float, **flags: int) -> Iterator[Run]:
    """Yields when the keys are created and the calls begin."""
    endpoints = ",".join(member.endpoint for member in members)
    command = [str(program), workload, f"--endpoints={endpoints}", f"--duration={seconds}s", "-w", "json"]
    command += [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        try:
            said = ""
            while "the load begins" not in said:
                if not (line := process.stderr.readline()):
                    raise OSError(f"the load has not begun: {said}")
                said += line
            yield Run(process)
        finally:
            process.kill()


def put_with_tls(member: Member, value_bytes: int, connections: int, in_flight: int, seconds: float) -> Figures:
    """Puts one key again and again."""
    request = member.data.with_name("put")
    request.write_bytes(wire.message(wire.field(1, b"k") + wire.field(2, os.urandom(value_bytes))))
    log = member.data.with_name("latencies")
    log.unlink(missing_ok=True)
    first = member.revision()
    # With many connections and a very short round, h2load may never end.
    subprocess.run(
        ["h2load", f"-c{connections}", f"-m{in_flight // connections}", f"-D{seconds * 1000:.0f}ms", "-d", request, f"--log-file={log}",
         "-H", "content-type: application/grpc", "-H", "te: trailers", f"https://127.0.0.1:{member.secure_port}/etcdserverpb.KV/Put"],
        stdout=subprocess.DEVNULL, check=True, timeout=seconds + 15)
    # h2load takes gRPC's errors for successes, so the revision counts the puts.
    puts = member.revision() - first
    waits = sorted(int(row.split()[2]) for row in log.read_text().splitlines())
    if not puts or not waits:
        raise OSError("no call has succeeded")
    return {
        "rate": puts / seconds,
        "p50": waits[len(waits) // 2],
        "p99": waits[len(waits) * 99 // 100],
        "calls": puts,
        "failed": max(0, len(waits) - puts),
    }


def displace_entries(program: Path, member: Member) -> None:
    """Small entries take the place of the large ones that a member keeps in memory for its followers."""
    with running(program, "put", [member], ENDLESS, keys=1, value_bytes=1):
        member.reach(member.revision() + 30_000)
