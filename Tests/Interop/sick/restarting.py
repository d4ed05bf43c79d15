"""The operator follows the manual's rolling upgrade, with the same program. The commands come from the manual's text."""

import re
import signal
import subprocess
from pathlib import Path

from sick.clients import WRITE
from sick.commands import COMMAND_SECONDS, HOPELESS_SECONDS, etcdctl, until
from sick.scene import SUCCEEDS
from sick.tasks import saved_snapshot

MANUAL = Path(__file__).resolve().parents[3] / "Documentation/Operations/Members.md"
# A start makes many syncs.
RETURN_SECONDS = 120


def manual_checks():
    """The commands of etcdctl that must succeed before the first member, and those after each."""
    section = MANUAL.read_text().split("\n## Rolling upgrade\n")[1].split("\n## ")[0]
    steps, checks = section.split("\n### Checks before an upgrade\n")
    before, after = (re.findall(r"`etcdctl ([^`]+)`", part) for part in steps.split("Upgrade one member"))
    before += re.findall(r"^etcdctl ([^#\n]+)", checks, re.MULTILINE)
    assert before and after, f"the commands of a rolling upgrade are not found in {MANUAL}"
    return before, after


def wait_for_checks(scene, checks):
    is_hopeless = scene.sick.hangs or scene.draw.third == "down"
    # A short limit could fail a check that wrongly passes, so the wait still has room for more than one attempt.
    seconds, patience = (HOPELESS_SECONDS, HOPELESS_SECONDS + 2) if is_hopeless else (COMMAND_SECONDS, RETURN_SECONDS)

    def attempt():
        return next(filter(None, (etcdctl(scene.sound, *check.split(), seconds=seconds) for check in checks)), "")

    return until(attempt, patience)


def stop(member):
    member.leave()
    member.process.send_signal(signal.SIGTERM)
    try:
        member.process.wait(HOPELESS_SECONDS if member.hangs else COMMAND_SECONDS)
    except subprocess.TimeoutExpired:
        member.kill()


def restart_each(scene, members):
    _, checks = manual_checks()
    for member in members:
        stop(member)
        witness = min(scene.ward.present(), key=lambda other: other.hangs)
        lost = until(lambda witness=witness: witness.attempt(*WRITE), COMMAND_SECONDS)
        scene.note(f"a write while {scene.roles[member]} is stopped", lost, SUCCEEDS)
        member.start(wait=False)
        if error := lost or wait_for_checks(scene, checks):
            return error
        member.is_away = False
    return ""


def restart(scene):
    """The disk is sick before the operator begins."""
    before, after = manual_checks()
    # Go's etcdctl has no `check upgrade`.
    error = wait_for_checks(scene, before if scene.ward.kind == "ours" else after) or saved_snapshot(scene, scene.sound)
    leader = scene.ward.newest_leader()
    order = sorted(scene.ward.present(), key=lambda member: (member is leader, member is not scene.chosen, member is not scene.third))
    scene.expected_leader = None
    scene.note("the rolling restart", error or restart_each(scene, order))


def restart_first(scene):
    """Comes before the sickness of `continue_restart`."""
    stop(scene.follower)
    scene.follower.start()
    scene.follower.is_away = False


def continue_restart(scene):
    """The disk has fallen sick after the first member's restart."""
    _, checks = manual_checks()
    scene.expected_leader = None
    scene.note("the rolling restart", wait_for_checks(scene, checks) or restart_each(scene, [scene.third, scene.leader]))
