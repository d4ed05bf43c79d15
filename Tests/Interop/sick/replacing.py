"""The operator replaces the member that is down, or else the sick one."""

import re
import subprocess
from functools import partial

from cluster import retry
from sick.commands import COMMAND_SECONDS, command_line, environment, etcdctl, until

# A cluster refuses changes of its members for five seconds after a connection has changed.
REFUSAL_SECONDS = 20
CATCH_UP_SECONDS = 90
# The errors after which an operator tries again.
PASSING = re.compile(
    "unhealthy cluster|in sync with leader|not enough started members|timed out|deadline exceeded|leader changed|no leader", re.I)


def begin(scene):
    """The old member, and its successor, which has not started."""
    old = scene.third if scene.third.is_away else scene.sick
    old.leave()
    scene.expected_leader = None
    new = scene.ward.make(scene.ward.kind)
    new.state = "existing"
    scene.ward.members.append(new)
    return old, new


def change(scene, done, *words, seconds=REFUSAL_SECONDS):
    """An attempt that has timed out may have taken effect. The next one then fails with `done`."""
    def attempt():
        error = etcdctl(scene.sound, "member", *words, seconds=REFUSAL_SECONDS)
        errors.append("" if done in error else error)
        return errors[-1] if PASSING.search(error) else ""

    errors = []
    until(attempt, seconds)
    return errors[-1]


def promote(scene, old, new):
    members = scene.sound.post("/v3/cluster/member/list", {})[1]["members"]
    number = next(int(member["ID"]) for member in members if new.peer_url in member["peerURLs"])
    new.initial = ",".join(f"{member.name}={member.peer_url}" for member in scene.ward.members if member is not old)
    # The new member asks any other one for the list of members, and a distant one gets it late.
    for other in scene.ward.present():
        if other is not new and not other.hangs:
            retry(partial(scene.ward.check_listed, other, new))
    new.start(wait=False)
    return change(scene, "can only promote a learner member\n", "promote", f"{number:x}", seconds=CATCH_UP_SECONDS)


def serves_instead(scene, old, new):
    if error := until(lambda: etcdctl(new, "endpoint", "health", seconds=REFUSAL_SECONDS), REFUSAL_SECONDS):
        return error
    members = new.post("/v3/cluster/member/list", {"linearizable": True})[1]["members"]
    voters = {member["peerURLs"][0] for member in members if not member.get("isLearner")}
    return "" if voters == {member.peer_url for member in scene.ward.members if member is not old} else f"the members are {members}"


def remove_and_add(scene):
    old, new = begin(scene)
    error = change(scene, "member not found", "remove", scene.ward.ids[old])
    if not error:
        old.kill()
        error = change(scene, "Peer URLs already exists", "add", new.name, "--learner", f"--peer-urls={new.peer_url}")
    scene.note("replacing", error or promote(scene, old, new) or serves_instead(scene, old, new))


def replace(scene):
    """Go's etcdctl has no such command, so its operator takes the single steps."""
    if scene.ward.kind != "ours":
        remove_and_add(scene)
        return
    old, new = begin(scene)
    path = scene.ward.folder / "replace.log"
    words = command_line("ours", [scene.sound], ["member", "replace", old.name, f"--peer-urls={new.peer_url}"])
    with path.open("w") as log:
        command = subprocess.Popen(words, env=environment(COMMAND_SECONDS), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def follow():
        settings = dict(re.findall(r'ETCD_(\w+)="(.*)"', path.read_text()))
        if "INITIAL_CLUSTER_STATE" in settings and not new.process:
            new.name = settings["NAME"]
            new.initial = settings["INITIAL_CLUSTER"]
            new.start(wait=False)
        return command.poll() is None

    try:
        until(follow, 2 * REFUSAL_SECONDS + CATCH_UP_SECONDS)
    finally:
        command.kill()
    scene.note("replacing", f"exit code {command.returncode}: {path.read_text()}" if command.wait() else serves_instead(scene, old, new))
