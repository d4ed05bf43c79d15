"""Reads what Linux knows about the machine of a measurement, and about its processes."""

import contextlib
import ctypes
import os
import platform
import statistics
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path


def field(path: str, name: str) -> str:
    """The value of a line `name: value` in a file of /proc; empty if there is none."""
    pairs = (line.partition(":") for line in Path(path).read_text().splitlines())
    return next((value.strip() for key, _, value in pairs if key.strip() == name), "")


def output(*command: str) -> str:
    return " ".join(subprocess.run(command, capture_output=True, text=True, check=False).stdout.partition("\n")[0].split())


def sync_milliseconds(directory: Path) -> float:
    """What a log pays for a small write. A virtual disk has no model that would tell."""
    times = []
    with tempfile.TemporaryFile(dir=directory) as file:
        for _ in range(100):
            begun = time.monotonic()
            os.pwrite(file.fileno(), os.urandom(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - begun)
    return statistics.median(times) * 1000


def description(directory: Path) -> str:
    """A sentence about this machine and the disk of `directory`."""
    kind = "virtual machine" if "hypervisor" in field("/proc/cpuinfo", "flags").split() else "machine"
    processor = field("/proc/cpuinfo", "model name") or platform.machine()
    gigabytes = int(field("/proc/meminfo", "MemTotal").split()[0]) / (1 << 20)
    system, _, device = output("findmnt", "-nvo", "FSTYPE,SOURCE", "-T", str(directory)).partition(" ")
    disk = output("lsblk", "-nso", "MODEL", device) or "a disk"
    return (
        f"A {kind} with {len(os.sched_getaffinity(0))} cores ({processor}) and {gigabytes:.0f} GiB, which also ran the load; "
        f"{system} on {disk} that syncs in {sync_milliseconds(directory):.2f} ms; Linux {platform.release()}.")


def processor_seconds(pid: int) -> float:
    """Of all threads, also those that have ended. The ticks in /proc/PID/stat are too coarse for a light load."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, f"process {pid} has no clock")
    return time.clock_gettime(clock.value)


def thread_nanoseconds(pid: int) -> Counter[str]:
    """Processor time by the name of the threads."""
    times: Counter[str] = Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            times[(task / "comm").read_text().strip()] += int((task / "schedstat").read_text().split()[0])
    return times


def major_faults(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[9])


def megabytes(pid: int, memory: str) -> float:
    """A line of /proc/PID/status; 0 for a process that has ended."""
    with contextlib.suppress(OSError, IndexError):
        return int(field(f"/proc/{pid}/status", memory).split()[0]) * 1024 / 1e6
    return 0


def heap_megabytes(pid: int) -> float:
    """Without the mapped pages of a database."""
    return megabytes(pid, "RssAnon")


@contextlib.contextmanager
def sampling(read: Callable[[], float], seconds: float) -> Iterator[list[float]]:
    def sample() -> None:
        while not stop.wait(seconds):
            samples.append(read())

    samples = [read()]
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        sampler = thread.submit(sample)
        try:
            yield samples
        finally:
            stop.set()
        sampler.result()


def cost(command: Sequence[str | Path], target: str | Path = os.devnull, memory: str = "RssAnon") -> tuple[float, float]:
    """The seconds of a command, and the peak of its memory in MB. The peak of wait4 would include this script's, from before the exec."""
    begun = time.monotonic()
    with open(target, "wb") as file, subprocess.Popen(command, stdout=file, stderr=subprocess.PIPE, text=True) as process:
        with sampling(lambda: megabytes(process.pid, memory), 0.005) as sizes:
            errors = process.communicate()[1]
    if process.returncode:
        raise OSError(f"{' '.join(map(str, command))}: {errors[-1000:]}")
    return time.monotonic() - begun, max(sizes)
