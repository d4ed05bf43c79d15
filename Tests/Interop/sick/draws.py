"""What a seed stands for. After a change here, record Go's verdicts again."""

import itertools
import random
from dataclasses import dataclass

from sick.disk import DATABASE, HANGS, WAL

TASKS = ["health", "snapshot", "compaction", "defrag", "move-leader", "replace", "remove-and-add", "restart", "restart-begun"]
# Consecutive seeds take these in turn, so that no task misses a kind of disk by chance.
ROUND = list(itertools.product([True, False], [WAL, DATABASE], TASKS))
# One is well below the election timeout, and one above.
SLOW_SECONDS = [0.3, 1.5]


@dataclass(frozen=True)
class Draw:
    task: str
    disk: str
    sync_seconds: float
    # "leader" or "follower".
    sick: str
    # "idle", "writes", or "bulk" for more bytes than a member keeps in memory for its disk.
    load: str
    # The follower that is never sick is "near", "far" or "down".
    third: str
    # Whether a task that needs only one member chooses the sick one.
    prefers_sick: bool

    def __str__(self):
        sickness = "hangs" if self.sync_seconds == HANGS else f"syncs in {self.sync_seconds} s"
        choice = "sick" if self.prefers_sick else "sound"
        return f"{self.task}, {choice} member first; the {self.sick}'s {self.disk} {sickness}; {self.load}; the third is {self.third}"


def draw(seed):
    generator = random.Random(seed)
    hangs, disk, task = ROUND[seed % len(ROUND)]
    return Draw(
        task=task,
        disk=disk,
        sync_seconds=HANGS if hangs else generator.choice(SLOW_SECONDS),
        sick=generator.choice(["leader", "follower"]),
        load=generator.choice(["idle", "idle", "writes", "writes", "bulk"]),
        third=generator.choice(["near", "near", "far", "down"]),
        # Nothing is promised for commands at a member whose disk hangs.
        prefers_sick=generator.random() < (0.25 if hangs else 0.75))
