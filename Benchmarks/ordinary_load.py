"""Measures three members at the rates of ordinary clusters: processor time, latency, and what their disks get."""

import contextlib
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import control_plane
import load
import machine
import pages
from cases import Case, Need, Options, needs_peer, needs_root, needs_tools
from members import Cluster, b64, post, started
from ratios import Figures, Row, interleave

Rounds = tuple[list[Figures], list[Figures]]
ROUND_TRIP_SECONDS = 0.04
# The writes and comparisons of a start have ended by then, and ext4 has committed its journal.
SETTLING_SECONDS = 6
SECTOR_BYTES = 512


def in_turns(measure: Callable[[Options, Cluster], Figures], options: Options, round_trip_seconds: float = 0) -> Rounds:
    with contextlib.ExitStack() as stack:
        sides = [stack.enter_context(started([program] * 3, options.directory, (), round_trip_seconds)) for program in options.programs]
        time.sleep(SETTLING_SECONDS)
        return interleave(sides, partial(measure, options), options.rounds)


def idle(options: Options, cluster: Cluster) -> Figures:
    before = cluster.processor_seconds()
    time.sleep(options.seconds)
    return {"busy": (cluster.processor_seconds() - before) / options.seconds}


def write_bytes(cluster: Cluster) -> float:
    return statistics.mean(int(machine.field(f"/proc/{member.process.pid}/io", "write_bytes")) for member in cluster.members)


def calls(rate: int, options: Options, cluster: Cluster) -> Figures:
    """A node renews its Lease object every ten seconds, which gives the number of keys."""
    flags = {"keys": 10 * rate, "rate": rate, "connections": 3, "watchers": 3}
    with load.running(options.load, "kubernetes", cluster.members, options.seconds, **flags) as run:
        before = cluster.processor_seconds()
        figures = run.figures()
    return figures | {"processor": (cluster.processor_seconds() - before) / figures["calls"]}


def distant_gets(options: Options, cluster: Cluster) -> Figures:
    """Four clients get and four put. They rest for random times, so that a get arrives while the read index of another is on its way."""
    follower = cluster.followers()[0]
    end = time.monotonic() + options.seconds

    def client(path: str) -> list[float]:
        waits: list[float] = []
        with follower.connect() as connection:
            while not waits or time.monotonic() < end:
                time.sleep(random.uniform(0, 3 * ROUND_TRIP_SECONDS))
                begun = time.monotonic()
                post(connection, path, key=b64(b"k"))
                waits.append(time.monotonic() - begun)
        return waits

    with ThreadPoolExecutor(8) as threads:
        clients = list(threads.map(client, ["kv/range"] * 4 + ["kv/put"] * 4))
    return {"trips": statistics.median(wait for waits in clients[:4] for wait in waits) / ROUND_TRIP_SECONDS}


@contextlib.contextmanager
def own_disk(folder: Path, size: str = "1G") -> Iterator[None]:
    """Mounts ext4 from a loop device. It is initialised at once, because the kernel would do that during the measurement."""
    image = folder.with_suffix(".img")
    folder.mkdir()
    subprocess.run(["mkfs.ext4", "-b4096", "-m0", "-Elazy_itable_init=0,lazy_journal_init=0", image, size], capture_output=True, check=True)
    subprocess.run(["mount", "-oloop", image, folder], capture_output=True, check=True)
    try:
        (folder / "lost+found").rmdir()
        yield
    finally:
        subprocess.run(["umount", folder], check=True)


def needs_loop_device(options: Options) -> str:
    """Root in a container often cannot mount, and only an attempt tells."""
    try:
        with tempfile.TemporaryDirectory(dir=options.directory) as folder, own_disk(Path(folder, "disk"), "16M"):
            return ""
    except subprocess.CalledProcessError:
        return "the right to mount ext4 from a loop device"


def written(cluster: Cluster) -> Figures:
    """The puts so far, and the mean bytes of a member."""
    devices = [member.data.stat().st_dev for member in cluster.members]
    counters = [Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split() for device in devices]
    return {
        "device": statistics.mean(int(numbers[6]) * SECTOR_BYTES for numbers in counters),
        "write_bytes": write_bytes(cluster),
        "puts": cluster.members[0].revision(),
    }


def wear(rate: int, options: Options) -> Rounds:
    """Both loads run through all rounds. In turns, a member could put off its writes until nobody counts them."""
    rounds: Rounds = ([], [])
    with contextlib.ExitStack() as stack:
        sides = [stack.enter_context(Cluster(options.directory)) for _ in options.programs]
        for cluster, program in zip(sides, options.programs, strict=True):
            for _ in range(3):
                cluster.enter_context(own_disk(cluster.prepare(program).data))
            cluster.start()
            flags = {"keys": 1, "value_bytes": 256, "rate": rate, "connections": 1}
            stack.enter_context(load.running(options.load, "put", [cluster.leader()], load.ENDLESS, **flags))
        time.sleep(SETTLING_SECONDS)
        before = list(map(written, sides))
        for _ in range(options.rounds):
            time.sleep(options.seconds)
            after = list(map(written, sides))
            for side, old, new in zip(rounds, before, after, strict=True):
                puts = new["puts"] - old["puts"]
                if puts < rate * options.seconds / 2:
                    raise OSError(f"only {puts} puts have succeeded in {options.seconds:g} s")
                side.append({name: (new[name] - old[name]) / puts for name in ("device", "write_bytes")})
            before = after
    return rounds


def under_kubernetes(options: Options) -> Rounds:
    return interleave(options.programs, partial(control_plane.measure, options), options.rounds)


def case(title: str, measure: Callable[[Options], Rounds], *needs: Need, **sizes: float) -> Case:
    def run(options: Options) -> Row:
        row = Row(title.replace("COUNT", f"{options.count:,}"), *measure(options))
        print(pages.ordinary_lines(row))
        return row

    return Case(title, run, {"rounds": pages.ROUNDS, **sizes}, [needs_peer, *needs], pages.ORDINARY_HEAD)


DISK_NEEDS = (needs_root, needs_tools("mkfs.ext4", "mount"), needs_loop_device)
CASES = {
    "idle": case("no calls", partial(in_turns, idle), seconds=3),
    **{f"calls-{rate}": case(f"{rate} calls a second", partial(in_turns, partial(calls, rate)), seconds=8) for rate in (20, 100, 500)},
    "control-plane": case("Kubernetes with COUNT nodes", under_kubernetes, *control_plane.NEEDS, count=500),
    "far-gets": case("gets at a follower, 40 ms apart", partial(in_turns, distant_gets, round_trip_seconds=ROUND_TRIP_SECONDS), seconds=3),
    **{f"disk-{rate}": case(f"{rate} puts a second", partial(wear, rate), *DISK_NEEDS, seconds=10) for rate in (5, 50)},
}
