"""The operator's tasks that leave the members and their processes as they are."""

import time
from concurrent.futures import ThreadPoolExecutor

from sick.commands import COMMAND_SECONDS, HOPELESS_SECONDS, command_line, etcdctl, program, run
from sick.disk import DATABASE
from sick.scene import FAILS, FAILS_LIKE_GO, FREE, SUCCEEDS_LIKE_GO

# The revision that a trial's first writes reach.
FIRST_REVISIONS = 10
# A change waits up to a second for its commit, and that hangs after an election timeout.
NOTICING_SECONDS = 4


def check_health(scene):
    def rule_of(member):
        if not scene.can_vote(member):
            return FAILS_LIKE_GO
        return FREE if member.hangs else SUCCEEDS_LIKE_GO

    def ask(member, tool, kind):
        error = etcdctl(member, "endpoint", "health", kind=kind)
        # An idle database has no write that could hang before this check has caused one. `ask_again` judges that member.
        knows_of_hang = member.hangs and not (scene.draw.load == "idle" and scene.draw.disk == DATABASE)
        scene.note(f"endpoint health of {tool} at {scene.roles[member]}", error, FAILS if knows_of_hang else rule_of(member))

    def ask_again(member):
        time.sleep(NOTICING_SECONDS)
        scene.note(f"a second endpoint health at {scene.roles[member]}", etcdctl(member, "endpoint", "health"), FAILS)

    def probe(member, path):
        # A member whose database hangs votes on. It is not ready after five seconds, if the others are a quorum.
        is_stalled = member.hangs and scene.draw.load == "bulk" and scene.draw.third != "down" and path == "/readyz"
        scene.note(f"{path} at {scene.roles[member]}", member.attempt(path), FAILS_LIKE_GO if is_stalled else rule_of(member))

    tools = {"its own etcdctl": scene.ward.kind, "Go's etcdctl": "go"}
    with ThreadPoolExecutor(9) as threads:
        # These write to the WAL. Before that, no member of an idle cluster can know that its disk hangs.
        for check in [threads.submit(ask, member, *tool) for member in scene.roles for tool in tools.items()]:
            check.result()
        for check in [threads.submit(probe, member, path) for member in scene.roles for path in ("/health", "/readyz", "/livez")]:
            check.result()
    if scene.sick.hangs and scene.draw.disk == DATABASE:
        ask_again(scene.sick)


def saved_snapshot(scene, member):
    path = scene.ward.folder / "snapshot"
    # As the manual writes it, this command has no timeout. Go's would never end at a member whose disk hangs.
    seconds = HOPELESS_SECONDS if member.hangs else None
    error = run(command_line(member.kind, [member], ["snapshot", "save", path]), seconds)
    return error or run([program("etcdutl", member.kind), "snapshot", "status", path])


def save_snapshot(scene):
    scene.note_command("snapshot save", scene.chosen, saved_snapshot(scene, scene.chosen))


def compact(scene):
    scene.note_command("compaction", scene.chosen, etcdctl(scene.chosen, "compaction", "--physical", FIRST_REVISIONS))


def defragment(scene):
    scene.note_command("defrag", scene.chosen, etcdctl(scene.chosen, "defrag"))


def move_leader(scene):
    leader = scene.ward.newest_leader()
    if leader is None:
        scene.note("move-leader", "no member leads")
        return
    candidates = [member for member in (scene.chosen, scene.sound, scene.third, scene.sick) if member is not leader and not member.is_away]
    # Nobody chooses a member whose disk hangs while there is another.
    successor = min(candidates, key=lambda member: member.hangs)
    error = etcdctl(leader, "move-leader", scene.ward.ids[successor], seconds=None if leader.hangs else COMMAND_SECONDS // 3)
    scene.note_command("move-leader", leader, error)
    scene.expected_leader = successor
