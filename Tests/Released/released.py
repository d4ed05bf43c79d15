#!/usr/bin/env python3
"""Records what a release stores and offers, and checks that later programs still open and offer it.

    released.py record PROGRAMS FOLDER    writes FOLDER from the programs of a release
    released.py check PROGRAMS FOLDER     exits non-zero if the programs lose or lack anything of FOLDER
"""
import base64
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from pathlib import Path

LIMITS = "- user: app*\n  weight: 10\n- address: 10.0.1.*\n  requests-per-second: 500\n  megabytes-per-second: 20\n" \
         "  watches: 1000\n  leases: 100\n  connections: 20\n"
KEY = base64.b64encode(bytes(range(32))).decode() + "\n"  # a key for this sample only
FEATURES = ["--enable-status-page", "--prefix-metrics=/app/"]


def port():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]


class Member:
    def __init__(self, programs, directory, *flags):
        self.programs, self.url = programs, f"http://127.0.0.1:{port()}"
        peer = f"http://127.0.0.1:{port()}"
        self.process = subprocess.Popen(
            [f"{programs}/etcd", "--name=m1", f"--data-dir={directory}", f"--listen-client-urls={self.url}",
             f"--advertise-client-urls={self.url}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
             f"--initial-cluster=m1={peer}", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def __enter__(self):
        for _ in range(600):
            try:
                urllib.request.urlopen(self.url + "/readyz", timeout=2)
                return self
            except OSError:
                if self.process.poll() is not None:
                    break
                time.sleep(0.1)
        self.process.kill()
        sys.exit("the member does not start")

    def __exit__(self, *_):
        self.stop(signal.SIGKILL)

    def stop(self, how):
        self.process.send_signal(how)
        self.process.wait(60)

    def ctl(self, *words):
        return run(self.programs, "etcdctl", f"--endpoints={self.url}", "--command-timeout=30s", "--dial-timeout=30s", *words)

    def contents(self):
        pairs = json.loads(self.ctl("get", "", "--prefix", "-w", "json"))["kvs"]
        return {"pairs": pairs, "users": self.ctl("user", "list"), "role": self.ctl("role", "get", "app"),
                "leases": sorted(self.ctl("lease", "list").splitlines())}


def run(programs, name, *words):
    result = subprocess.run([f"{programs}/{name}", *words], capture_output=True, text=True, timeout=120)
    if result.returncode:
        sys.exit(f"{name} {' '.join(words)[:80]}: {result.stderr.strip()[-150:]}")
    return result.stdout


def flags_of(text):
    return sorted(set(re.findall(r"(?m)^\s+(?:-\w, )?(--[a-z][a-z0-9-]+)", text)))


def commands(programs, name, path=()):
    text = run(programs, name, *path, "--help")
    found = {" ".join((name, *path, flag)) for flag in flags_of(text)} | {" ".join((name, *path))}
    for section in re.findall(r"(?mi)^[\w -]*commands:?\n((?:  .*\n)+)", text):
        for word in re.findall(r"(?m)^  ([a-z][a-z-]*)\s", section):
            if word not in ("help", "completion", "options"):
                found |= commands(programs, name, (*path, word))
    return found


def interface(programs, work):
    shown = subprocess.run([f"{programs}/etcd", "--help"], capture_output=True, text=True)
    found = {f"etcd {flag}" for flag in flags_of(shown.stdout + shown.stderr)}
    found |= commands(programs, "etcdctl") | commands(programs, "etcdutl")
    found |= {f"etcdctl {flag}" for flag in flags_of(run(programs, "etcdctl", "options"))}
    with Member(programs, work / "probe", *FEATURES, f"--backup-to={work}/probe-backup", f"--access-log={work}/probe.log") as member:
        member.ctl("put", "/app/a", "1")
        page = urllib.request.urlopen(member.url + "/metrics").read().decode()
        found |= {f"metric {name}" for name in re.findall(r"(?m)^# TYPE (\S+)", page)}
        urllib.request.urlopen(member.url + "/status")
    return found


def fill(member):
    for index in range(30):
        member.ctl("put", f"/app/{index % 12}", f"value {index} é")
    member.ctl("del", "/app/3")
    member.ctl("compaction", "10")
    lease = member.ctl("lease", "grant", "100000000").split()[1]
    member.ctl("put", "/leased", "x", f"--lease={lease}")
    member.ctl("user", "add", "app:sample")
    member.ctl("role", "add", "app")
    member.ctl("role", "grant-permission", "app", "readwrite", "/app/", "--prefix")
    time.sleep(6)


def record(programs, folder, work):
    data, expected = work / "data", {}
    data.mkdir()
    (data / "limits.yaml").write_text(LIMITS)
    (data / "backup.key").write_text(KEY)
    for name, how, flags in (
        ("stopped", signal.SIGTERM, [f"--backup-to={data}/backup", f"--access-log={data}/access.log"]),
        ("killed", signal.SIGKILL, [f"--backup-to={data}/sealed", f"--backup-key-file={data}/backup.key"]),
    ):
        with Member(programs, data / name, *flags) as member:
            fill(member)
            expected[name] = member.contents()
            member.stop(how)
    expected["history"] = history(programs, data, work)
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "--owner=0", "--group=0", "-czSf", folder / "stored.tar.gz", "-C", data, "."], check=True)
    (folder / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
    (folder / "interface.txt").write_text("\n".join(sorted(interface(programs, work))) + "\n")


def history(programs, data, work):
    shutil.copytree(data / "stopped", work / "history")
    with Member(programs, work / "history") as member:
        return json.loads(member.ctl("history", "/app/1", f"--access-log={data}/access.log", "-w", "json"))


def includes(new, old):
    """Whether `new` has everything of `old`; it may have further fields."""
    if isinstance(old, dict):
        return isinstance(new, dict) and all(includes(new.get(key), value) for key, value in old.items())
    if isinstance(old, list):
        return isinstance(new, list) and len(new) == len(old) and all(map(includes, new, old))
    return new == old


def check(programs, folder, work):
    data, expected, wrong = work / "data", json.loads((folder / "expected.json").read_text()), []
    with tarfile.open(folder / "stored.tar.gz") as archive:
        archive.extractall(data)
    if not includes(history(programs, data, work), expected["history"]):
        wrong.append("access log")
    for source, name, flags in (("backup", "stopped", []), ("sealed", "killed", [f"--backup-key-file={data}/backup.key"])):
        run(programs, "etcdutl", "snapshot", "restore", f"--from={data}/{source}", f"--data-dir={work}/{source}", *flags)
        for what, directory in ((name, data / name), (source, work / source)):
            with Member(programs, directory, f"--client-limits={data}/limits.yaml") as member:
                if not includes(member.contents(), expected[name]):
                    wrong.append(what)
    # Only the last release has this file.
    offered = {line for path in folder.glob("interface.txt") for line in path.read_text().splitlines()}
    offered -= {line for path in folder.glob("removed.txt") for line in path.read_text().splitlines() if not line.startswith("#")}
    missing = sorted(offered - interface(programs, work)) if offered else []
    print(f"{folder.name}: {5 - len(wrong)} of 5 stores open whole {wrong or ''}; "
          f"{len(offered) - len(missing)} of {len(offered)} commands, flags and metrics {missing[:3] or ''}")
    sys.exit(1 if wrong or missing else 0)


if __name__ == "__main__":
    if len(sys.argv) != 4 or sys.argv[1] not in ("record", "check"):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        {"record": record, "check": check}[sys.argv[1]](os.path.abspath(sys.argv[2]), Path(sys.argv[3]).resolve(), Path(temporary))
