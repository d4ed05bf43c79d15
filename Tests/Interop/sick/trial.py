"""Runs one draw on a cluster of ours or of Go etcd."""

import time
from concurrent.futures import ThreadPoolExecutor

from harness import wait_for
from sick import replacing, restarting, tasks
from sick.clients import READ, WRITE, Clients
from sick.members import Ward
from sick.scene import Scene

PERFORMERS = {
    "health": tasks.check_health,
    "snapshot": tasks.save_snapshot,
    "compaction": tasks.compact,
    "defrag": tasks.defragment,
    "move-leader": tasks.move_leader,
    "replace": replacing.replace,
    "remove-and-add": replacing.remove_and_add,
    "restart": restarting.restart,
    "restart-begun": restarting.continue_restart,
}
# The first are enough for an election. Together, they outlast the five seconds by which our members judge each other.
ROUNDS_BEFORE_TASK, ROUNDS_OF_TASK = 7, 9
QUIET_SECONDS = 1.5
BULK_WRITERS, BULK_MEBIBYTES = 6, 72


def write_bulk(member):
    def write(_):
        return next(filter(None, (member.attempt_large_write() for _ in range(BULK_MEBIBYTES // BULK_WRITERS))), "")

    with ThreadPoolExecutor(BULK_WRITERS) as threads:
        return max(threads.map(write, range(BULK_WRITERS)))


def note_aftermath(scene):
    if scene.expected_leader and not scene.sick.hangs:
        leader = scene.ward.newest_leader()
        scene.note("the leader stays", "" if leader is scene.expected_leader else f"{scene.roles.get(leader, 'nobody')} leads")
    # This also fails after an alarm.
    if not scene.sound.is_away:
        scene.note("a write after the task", scene.sound.attempt(*WRITE))


def run_trial(folder, kind, draw):
    folder.mkdir(parents=True)
    with Ward(folder, kind, has_distances=draw.third == "far") as ward:
        for _ in range(tasks.FIRST_REVISIONS):
            ward.members[0].put("k", "v")
        scene = Scene(draw, ward)
        if draw.task == "restart-begun":
            restarting.restart_first(scene)
        if draw.load == "idle":
            # The databases store the first writes a little later.
            wait_for(lambda: all(time.monotonic() > member.disks.last_sync + QUIET_SECONDS for member in ward.members))
        scene.sicken()
        with Clients(ward.members, scene.sick, [READ] if draw.load == "idle" else [READ, WRITE]) as clients:
            clients.wait_for_round(ROUNDS_BEFORE_TASK)
            if draw.load == "bulk":
                scene.note("large writes", write_bulk(scene.sound))
            last_round = clients.round + ROUNDS_OF_TASK
            PERFORMERS[draw.task](scene)
            clients.wait_for_round(last_round)
        note_aftermath(scene)
        assert draw.load == "idle" or scene.sick.disks.delayed[draw.disk], "no sync has met the sick disk"
    scene.outcome.calls = clients.calls
    return scene.outcome
