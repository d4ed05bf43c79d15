"""Describes the machine of a measurement: processor, memory, disk and kernel."""

import os
import platform
import statistics
import subprocess
import tempfile
import time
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
