"""A member as a service of systemd: what it says while it waits, its system calls, and its threads."""

import math
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

import harness
from harness import wait_for
from support import ROOT
from support.backups import age
from support.operating import tool


def pair(folder, state):
    members = [harness.Member(folder / name, name=name) for name in ("first", "second")]
    listed = ",".join(f"{member.name}=http://127.0.0.1:{member.peer}" for member in members)
    for member in members:
        member.extra += [f"--initial-cluster={listed}", f"--initial-cluster-state={state}"]
    return members


@pytest.mark.parametrize(("state", "reason"), [("auto", "second"), ("new", "waiting for a leader")])
def test_a_waiting_member_says_why_and_extends_its_timeout(tmp_path, state, reason):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        address = f"etcd-notify-{os.getpid()}-{state}"
        systemd.bind("\0" + address)
        systemd.settimeout(60)

        def hear():
            return dict(line.split("=", 1) for line in systemd.recv(4096).decode().splitlines())

        first, second = pair(tmp_path, state)
        first.environment = {"NOTIFY_SOCKET": "@" + address}
        first.start(wait=False)
        heard = wait_for(lambda: reason in (message := hear())["STATUS"] and message)
        assert int(heard["EXTEND_TIMEOUT_USEC"]) >= 90_000_000 and "EXTEND_TIMEOUT_USEC" in hear()
        if state == "auto":
            status, body = first.get("/health?exclude=NOSPACE&serializable=true")
            assert status == 200 and body["health"] == "true" and reason in body["reason"]
            assert [first.get(f"/health{query}")[0] for query in ("", "?serializable=false", "?x=serializable=true")] == [503] * 3
        second.start(wait=False)
        last = wait_for(lambda: "EXTEND_TIMEOUT_USEC" not in (message := hear()) and message)
        assert last | hear() == {"READY": "1", "STATUS": ""}
        systemd.settimeout(2.5)
        with pytest.raises(TimeoutError):
            hear()


def allowed_calls():
    groups = {}
    for line in subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True, check=True).stdout.splitlines():
        if line.startswith("@"):
            names = groups[line.strip()] = []
        elif line.startswith(" ") and "#" not in line:
            names.append(line.strip())

    def expand(words):
        return {call for word in words for call in (expand(groups[word]) if word in groups else [word])}

    allowed = expand(["@default"])
    for denies, words in re.findall(r"(?m)^SystemCallFilter=(~?)(.*)", (ROOT / "container/etcd.service").read_text()):
        allowed = allowed - expand(words.split()) if denies else allowed | expand(words.split())
    return allowed


@pytest.mark.skipif(not (shutil.which("strace") and shutil.which("systemd-analyze")), reason="needs strace and systemd-analyze")
def test_the_unit_allows_all_system_calls_of_a_member(tmp_path):
    flags = ["--initial-cluster-state=auto", "--snapshot-count=20", f"--backup-to={tmp_path / 'backup'}", "--backup-command=true %p"]
    # With -D, the started process is the member.
    tracer = ["strace", "-D", "-f", "-qq", "-A", "-e", "verbose=none", "-o", str(tmp_path / "calls")]
    member = harness.Member(tmp_path / "data", extra=[*flags, f"--access-log={tmp_path / 'access'}"], wrapper=tracer)
    for _ in range(2):
        with member:
            for number in range(30):
                member.put(f"k{number}", "x" * 3000)
            assert len(member.all_keys()) == 30 and member.get("/metrics")[0] == 200
            for words in (["compact", "20"], ["defrag"], ["snapshot", "save", tmp_path / "saved.db"]):
                done = tool("etcdctl", f"--endpoints={member.endpoint}", *words)
                assert done.returncode == 0 or "has been compacted" in done.stderr, done.stderr
            wait_for(lambda: age(member) < math.inf)
            member.stop()
    made = set(re.findall(r"(?m)^\d+ +(\w+)\(", (tmp_path / "calls").read_text()))
    assert {"mincore", "fdatasync", "wait4"} <= made
    assert made - allowed_calls() == set()


def test_the_event_loops_follow_the_affinity(tmp_path):
    with harness.Member(tmp_path / "data", wrapper=["taskset", "-c", str(min(os.sched_getaffinity(0)))]) as member:
        names = [path.read_text().strip() for path in Path(f"/proc/{member.process.pid}/task").glob("*/comm")]
        assert names.count("etcd-clients") == 1
