"""Damages real members, and follows their advice. For tests below Tests/Interop, whose conftest.py makes its modules importable."""

import base64
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import harness
from cluster import QUICK_ELECTIONS, Cluster

RIGHT, WRONG = "sound-value", "wound-value"


def automatic(folder, *flags):
    """Three members with `auto` that have not started."""
    cluster = Cluster(folder, extra=[*QUICK_ELECTIONS, *flags])
    for member in cluster.members:
        member.state = "auto"
    return cluster


def start(*members):
    for member in members:
        member.start(wait=False)


def lose(*members):
    """Their machines and disks, all at once."""
    for member in members:
        member.kill()
    for member in members:
        shutil.rmtree(member.directory)


def reason(member):
    """Why the member serves no clients; empty if it does, or is down."""
    try:
        return member.get("/health")[1].get("reason", "")
    except OSError:
        return ""


def call(member, path, **body):
    """The response; empty if the member refuses or is down."""
    try:
        status, response = member.request(f"/v3/{path}", json.dumps(body).encode(), timeout=3)
    except OSError:
        return {}
    return response if status == 200 else {}


def value(member):
    pairs = call(member, "kv/range", key=harness.b64("k")).get("kvs")
    return pairs and base64.b64decode(pairs[0]["value"]).decode()


def wait_served(*members):
    harness.wait_for(lambda: all(value(member) == RIGHT for member in members), 90)


def voters(member):
    return {int(one["ID"]) for one in call(member, "cluster/member/list", linearizable=True).get("members", []) if not one.get("isLearner")}


def overwrite(path, old=RIGHT, new=WRONG):
    with path.open("r+b") as file:
        offsets = [match.start() for match in re.finditer(old.encode(), file.read(4 << 20))]
        assert offsets, f"{path} lacks {old}"
        for offset in offsets:
            os.pwrite(file.fileno(), new.encode(), offset)


def damage_log(member):
    with max((member.directory / "member/wal").glob("*.wal")).open("r+b") as file:
        file.seek(40)
        file.write(b"\xff" * 8)


def remedies(member):
    """The newest advice in the member's log for each finding."""
    lines = [json.loads(line) for line in member.log().split("\n")[:-1] if '"finding":' in line]
    return list({line["finding"]: line["repair"] for line in lines}.values())


def current_remedies(member):
    """The advice that still holds. A member has one finding about damage at a time, and a start or a repair withdraws it."""
    current = {}
    for line in (json.loads(line) for line in member.log().split("\n")[:-1] if line.startswith("{")):
        if line["msg"] == "Running: ":
            current.clear()
        elif line["msg"].startswith(("repaired the database", "the data of this member are sound again")):
            current.pop("damage", None)
        elif "ended" in line:
            current.pop((line["ended"], line["error"]), None)
        elif "finding" in line:
            current[(line["finding"], line["error"]) if line["msg"] == "this member has a finding" else "damage"] = line["repair"]
    return current.values()


def wait_remedy(member, words):
    return harness.wait_for(lambda: next((remedy for remedy in current_remedies(member) if words in remedy), None), 60)


def findings(member):
    """The codes in the member's metrics."""
    lines = member.get("/metrics")[1]["text"].split("\n")
    return [line.split('"')[1] for line in lines if line.startswith("etcd_server_finding{") and line.endswith(" 1")]


def paste(advice, at, folder=None):
    """Begins to run the command at the end of the advice in a shell whose etcdctl talks to the member `at`."""
    command = re.search(r"(?:^|: |and run )((?:etcd[cu]tl|cp) .*)", advice)[1]
    path = f"{Path(harness.OURS).parent}:{os.environ['PATH']}"
    environment = {**harness.clean_environment(), "PATH": path, "ETCDCTL_ENDPOINTS": at.endpoint}
    return subprocess.Popen(
        ["timeout", "90", "sh", "-c", command], env=environment, cwd=folder, text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT)


def finish(process, code=0):
    output = process.communicate()[0]
    assert process.returncode == code, output
    return output
