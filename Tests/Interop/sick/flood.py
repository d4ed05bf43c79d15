"""Floods a cluster whose disks are equally slow, and watches its readiness and its leader."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from sick.clients import WRITE
from sick.disk import DATABASE, WAL
from sick.members import Ward

# All syncs stay below it, and a busy machine alone causes no election.
ELECTION_SECONDS = 3
WRITERS = 24
# Three times what a member keeps in memory for its database.
MEBIBYTES = 192
# Members judge each other by five seconds, and hand over after another election timeout.
LEAST_SECONDS = 5 + ELECTION_SECONDS + 2


class Flood(NamedTuple):
    wal_seconds: float
    database_seconds: float


FLOODS = [Flood(*seconds) for seconds in itertools.product([0.05, 0.4], [2, 0.4])]


def write(member, end):
    """Large values, then small ones until `end`. Returns how many large ones were accepted."""
    accepted = sum(not member.attempt_large_write() for _ in range(MEBIBYTES // WRITERS))
    while time.monotonic() < end:
        member.attempt(*WRITE)
    return accepted


def terms(ward):
    return {member.name: ward.status(member, timeout=60)["raftTerm"] for member in ward.members}


def flood_complaints(folder, flood):
    with Ward(folder, "ours", [f"--election-timeout={ELECTION_SECONDS * 1000}"]) as ward, ThreadPoolExecutor(WRITERS) as threads:
        for member in ward.members:
            member.disks.seconds = {WAL: flood.wal_seconds, DATABASE: flood.database_seconds}
        before = terms(ward)
        end = time.monotonic() + LEAST_SECONDS
        writers = [threads.submit(write, ward.members[number % 3], end) for number in range(WRITERS)]
        found = []
        while not all(writer.done() for writer in writers):
            found += [f"{member.name} is not ready: {error}" for member in ward.members if (error := member.attempt("/readyz"))]
            time.sleep(0.2)
        if (after := terms(ward)) != before:
            found.append(f"the leader has changed: the terms were {before}, and are {after}")
        accepted = sum(writer.result() for writer in writers)
        if accepted < MEBIBYTES // 2:
            found.append(f"only {accepted} large writes were accepted, which is no flood")
        assert all(member.disks.delayed[disk] for member in ward.members for disk in (WAL, DATABASE)), "no sync has met a slow disk"
        return found
