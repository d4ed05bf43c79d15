"""Draws sequences of writes, kills, empty starts, restores, wrong clocks, full disks, lost files, flipped bytes and an operator's
mistakes, and holds members and tools to one rule: they give the recorded history, or a refusal that names the cause.

A refusal counts only if the sequence has a fault that explains it. The seed fixes the steps, but not the bytes of the files.
"""

import base64
import dataclasses
import http.client
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

import damage
import harness
from boltfile import database
from cluster import QUICK_ELECTIONS, Cluster
from harness import b64, wait_for
from test_backup import metric, stored_keys

CTL, UTL = os.environ.get("CTL_UNDER_TEST", ""), os.environ.get("UTL_UNDER_TEST", "")
pytestmark = pytest.mark.skipif(not (CTL and UTL), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")

# One member, and three members that all write backups.
DEFAULT_SEEDS = "3,5"
STEPS = 8
# So few that `undo` needs one transaction.
KEYS = [b"/k%d" % number for number in range(6)]

# What a refusal must say after each kind of fault.
FULL = "(?i)no space left"
BACKUP_CAUSES = {
    "flip": r"damaged|is missing|no full snapshot",
    "loss": r"missing|no full snapshot|ends before|oldest full snapshot|no history|has ended|nothing can be compared",
    # Members take a snapshot when their clock has jumped, and then remove older ones.
    "clock": r"oldest full snapshot",
}
SEVERAL = r"--history"
BAD_SNAPSHOT = r"sha256|missing hash|too few for a snapshot"
BAD_LOG = r"\bwal\b|the log "
BAD_DATABASE = r"snap/db|database"


def seeds():
    ranges = [part.split("-") for part in os.environ.get("ETCD_DAMAGE_SEEDS", DEFAULT_SEEDS).split(",")]
    return [seed for bounds in ranges for seed in range(int(bounds[0]), int(bounds[-1]) + 1)]


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    compiler = shutil.which("cc") or shutil.which("clang")
    if not compiler:
        pytest.skip("no C compiler")
    path = tmp_path_factory.mktemp("faults") / "machine_faults.so"
    subprocess.run([compiler, "-shared", "-fPIC", "-o", path, Path(__file__).with_name("machine_faults.c")], check=True)
    return path


@dataclasses.dataclass(eq=False)
class History:
    """What a cluster has acknowledged since an empty start or a restore."""

    # The keys after each revision.
    states: dict
    # "empty", "backup" or "copy". A copy is a snapshot file or a surviving member.
    origin: str
    compacted: int = 0
    # The first and the last revision that the backup is known to have.
    backed_up: tuple = ()
    # When the request for each revision was sent, by the members' clock.
    sent: dict = dataclasses.field(default_factory=dict)

    @property
    def last(self):
        return max(self.states)

    @property
    def state(self):
        return self.states[self.last]


class Sequence:
    def __init__(self, folder, library, seed):
        self.folder, self.library, self.random = folder, library, random.Random(seed)
        self.backups, self.disk, self.scratch = folder / "backups", folder / "full-disk", folder / "scratch"
        self.cluster = Cluster(folder, ("ours",) * self.random.choice([1, 1, 3]), QUICK_ELECTIONS, ceiling=False)
        self.members = self.cluster.members
        self.writers = self.members[:self.random.choice([1, 3])]
        for member in self.writers:
            member.extra += [f"--backup-to={self.backups}", "--backup-keep=2"]
        self.histories = []
        # The history for each name in the backup.
        self.names = {}
        # Times at which the cluster was stopped, each with its history and revision.
        self.moments = []
        self.clock = self.count = 0
        self.backup_faults = set()
        # The contents of the backup's files that have a flipped byte.
        self.flipped = {}
        # The keys after a write that got no response.
        self.unanswered = None

    @property
    def history(self):
        return self.histories[-1]

    def pick(self, choices):
        """Takes one random number whatever the number of choices, which can depend on timing."""
        return choices[int(self.random.random() * len(choices))]

    # Processes

    def environment(self, room=0):
        return {"LD_PRELOAD": str(self.library), "FAULT_CLOCK": str(self.clock), "FAULT_DISK": str(self.disk), "FAULT_ROOM": str(room)}

    def launch(self, room=0):
        for member in self.members:
            member.environment = self.environment(room)
            member.log_path.unlink(missing_ok=True)
            member.start(wait=False)

    def start(self, room=0):
        self.launch(room)
        self.cluster.wait_ready_all()
        self.check_members()
        for member in self.writers:
            wait_for(lambda member=member: metric(member, "etcd_backup_has_full_snapshot") == 1)

    def stop(self):
        """Stops all members, which completes the backup. A writer stops first, because it needs a majority to record the time."""
        self.check_members()
        leader = self.cluster.leader()
        for member in sorted(self.members, key=lambda member: (member not in self.writers, member is leader)):
            assert member.stop() == -signal.SIGTERM
        self.history.backed_up = (min(self.history.states), self.history.last)
        self.moments.append((time.time() + self.clock, self.history, self.history.last))
        self.listed_names()

    def kill(self):
        for member in self.members:
            member.kill()

    def tool(self, *words, excuse=(), fills=None, room=0, **variables):
        """Runs a tool, and returns its output. Returns None if it has refused, with one of the patterns in `excuse`."""
        if fills:
            self.disk.symlink_to(fills)
            excuse = [*excuse, FULL]
        environment = {**harness.clean_environment(), **self.environment(room), "TMPDIR": str(self.folder), **variables}
        got = subprocess.run(list(map(str, words)), capture_output=True, text=True, errors="replace", env=environment, timeout=120)
        if fills:
            self.disk.unlink()
        output = got.stdout + got.stderr
        print(f"    {Path(words[0]).name} {' '.join(map(str, words[1:]))}: exit code {got.returncode}")
        if got.returncode == 0:
            return output
        if not ("FAULT_KILL" in variables and got.returncode == -signal.SIGKILL):
            # Lines of checks that have passed, and warnings, must not serve as the cause.
            cause = "\n".join(line for line in output.splitlines() if not re.match(r"PASS|Warning|\S+\s+(info|warn)\b", line))
            assert got.returncode > 0 and any(re.search(pattern, cause) for pattern in excuse), f"no cause in {excuse}:\n{output}"
            print("     ", cause[:300].replace("\n", " "))
        return None

    # Writes and reads

    def draw_write(self):
        """A transaction that makes one revision. Each value is unique."""
        self.count += 1
        state, operations = dict(self.history.state), []
        for key in self.random.sample(KEYS, self.random.randint(1, 3)):
            value = b"<%d %s " % (self.count, key) + self.random.randbytes(self.random.choice([10, 600, 3000])).hex().encode()
            if self.random.random() < 0.3 and operations:
                state.pop(key, None)
                operations.append({"request_delete_range": {"key": b64(key)}})
            else:
                state[key] = value
                operations.append({"request_put": {"key": b64(key), "value": b64(value)}})
        return state, operations

    def send(self, member, state, operations):
        self.unanswered = state
        self.history.sent[self.history.last + 1] = time.time() + self.clock
        connection = http.client.HTTPConnection(member.endpoint, timeout=60)
        connection.request("POST", "/v3/kv/txn", json.dumps({"success": operations}))
        return connection

    def write(self, member, state, operations):
        response = self.send(member, state, operations).getresponse()
        body = json.load(response)
        assert response.status == 200, body
        assert int(body["header"]["revision"]) == self.history.last + 1
        self.history.states[self.history.last + 1], self.unanswered = state, None

    def write_some(self):
        for _ in range(self.random.randint(2, 6)):
            self.write(self.random.choice(self.members), *self.draw_write())

    def read(self, member, revision=0):
        """Compares the keys at a member with the record. Returns the member's refusal, or None."""
        status, body = member.post("/v3/kv/range", {"key": "AA==", "range_end": "AA==", "revision": revision})
        if status != 200:
            return body["message"]
        latest = int(body["header"]["revision"])
        if self.unanswered is not None and latest == self.history.last + 1:
            self.history.states[latest] = self.unanswered
        self.unanswered = None
        assert latest == self.history.last, f"{member.name} is at another revision"
        found = {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in body.get("kvs", [])}
        assert_equal(found, self.history.states[revision or latest], f"{member.name} at revision {revision or latest}")
        return None

    def readable(self):
        return [revision for revision in self.history.states if revision >= self.history.compacted]

    def check_members(self):
        for member in self.members:
            assert self.read(member) is None and self.read(member, self.pick(self.readable())) is None

    # New clusters

    def build(self, member, directory, *words, **more):
        """Lets etcdutl write a data directory. After a refusal, there must be none that a member would take for complete."""
        output = self.tool(
            UTL, *words, f"--data-dir={directory}", f"--name={member.name}", f"--initial-cluster={member.initial}",
            f"--initial-advertise-peer-urls={member.peer_url}", **more)
        assert (directory / "member").exists() == (output is not None)
        return output

    def trial(self, *words, excuse=()):
        """Builds a data directory aside, perhaps after a failed attempt. Returns the output and the keys, or None."""
        shutil.rmtree(self.scratch, ignore_errors=True)
        fault, room, output = self.random.choice([None, None, "full", "kill"]), self.random.choice([0, 10_000, 100_000]), None
        if fault:
            variables = {"FAULT_KILL": "1"} if fault == "kill" else {}
            output = self.build(self.members[0], self.scratch, *words, excuse=excuse, fills=self.scratch, room=room, **variables)
            assert room or not output
            if (self.scratch / "restore.tmp").exists():
                early = harness.Member(self.scratch).start(wait=False)
                assert early.process.wait(60) > 0 and "restore" in early.log_tail()
        output = output or self.build(self.members[0], self.scratch, *words, excuse=excuse)
        return output and (output, stored_keys(self.scratch))

    def begin(self, origin, state=None, words=()):
        """Starts a new cluster in place of the stopped one, from the directories that etcdutl builds with `words`."""
        print(f"  new cluster: {origin}")
        self.listed_names()
        for member in self.members:
            if words:
                self.build(member, self.folder / f"new-{member.name}", *words)
        for member in self.members:
            shutil.rmtree(member.directory, ignore_errors=True)
            if words:
                (self.folder / f"new-{member.name}").rename(member.directory)
        self.launch()
        self.cluster.wait_ready_all()
        first = int(self.members[0].post("/v3/kv/range", {"key": "AA=="})[1]["header"]["revision"])
        if origin == "backup" and not self.backup_faults & {"flip", "loss"}:
            assert all(first > history.backed_up[1] for history in self.histories if history.backed_up), "revisions are used again"
        self.histories.append(History({first: state or {}}, origin, compacted=first))
        self.unanswered = None
        self.check_members()
        for member in self.writers:
            wait_for(lambda member=member: metric(member, "etcd_backup_has_full_snapshot") == 1)
        # These rows do not fit into the page of their bucket's name, so that there is a page to damage.
        self.write(self.members[0], {**self.history.state, b"/large": b"%d" % first * 5000}, [
            {"request_put": {"key": b64("/large"), "value": b64(b"%d" % first * 5000)}}])
        self.write_some()

    # Backups

    def excuses(self, *more):
        return [BACKUP_CAUSES[fault] for fault in self.backup_faults] + list(more)

    def listed_names(self):
        """The names of the histories in the backup. New ones belong to the present cluster."""
        if not self.histories:
            return []
        listed = self.tool(UTL, "backup", "list", self.backups, "-w", "json")
        names = [history["id"] for history in json.JSONDecoder().raw_decode(listed)[0]["histories"]]
        for name in names:
            self.names.setdefault(name, self.history)
        return names

    def restore_from_backups(self, kind):
        """Restores to a drawn target, with the cluster stopped. Returns the command's words, the keys and their history, or None."""
        words, meant, wanted, at = ["snapshot", "restore", f"--from={self.backups}"], self.history, None, None
        # A restored cluster has not run for long enough to replace its parent.
        has_loss, may_ask = "loss" in self.backup_faults, len(self.histories) > 1
        if kind == "newest":
            wanted = meant.last
        elif kind == "revision":
            meant = self.pick([history for history in self.histories if history.backed_up])
            wanted = self.pick(range(meant.backed_up[0], meant.backed_up[1] + 1))
            words.append(f"--revision={wanted}")
        else:
            at, meant, wanted = self.pick(self.moments)
            words.append(f"--at={datetime.fromtimestamp(at, UTC).isoformat()}")
        names = [name for name in self.listed_names() if self.names[name] is meant]
        if is_named := self.random.random() < 0.5 and len(names) == 1:
            words.append(f"--history={names[0]}")
        # A member whose files are lost cannot prove that the rest is its own history.
        may_ask = not is_named and (may_ask or self.backup_faults & {"flip", "loss"} or at and "clock" in self.backup_faults)
        result = self.trial(*words, excuse=self.excuses(*["several histories"] * bool(may_ask)))
        if not result:
            return None
        output, keys = result
        revision = int(re.search(r"restored: revision (\d+)", output)[1])
        if at and "clock" in self.backup_faults or has_loss:
            # Nothing shows that the newest files are lost, or which clock was right. The command must say what it has restored.
            sources = [one for one in self.histories if one.states.get(revision) == keys and (one is meant or not is_named)]
            assert sources, f"no history has these keys at revision {revision}:\n{output}"
            assert kind != "revision" or revision == wanted, output
            assert not at or any(one.sent.get(revision, 0) <= at for one in sources), f"a later write is restored:\n{output}"
        else:
            assert revision == wanted, output
            assert_equal(keys, meant.states[wanted], output)
            is_lost = kind == "newest" and meant.origin == "empty" and any(one.backed_up for one in self.histories[:-1])
            assert is_named or not is_lost, f"an empty start has hidden the lost cluster:\n{output}"
        return words, keys, meant

    def check_backups(self):
        may_ask = len(self.histories) > 1 or self.backup_faults & {"flip", "loss"}
        passed = self.tool(UTL, "backup", "verify", self.backups, excuse=self.excuses(*[SEVERAL] * bool(may_ask)))
        assert not (passed and any(path.exists() and path.read_bytes() == bad for path, bad in self.flipped.items())), passed
        assert self.restore_from_backups("newest") or not passed, "verify has passed what does not restore"
        self.restore_from_backups(self.random.choice(["revision", "time"]))

    # Steps. Each begins and ends with a sound cluster that runs.

    def step_kill(self):
        victim, is_alone = self.random.choice(self.members), self.random.random() < 0.5
        connection = self.send(victim, *self.draw_write())
        time.sleep(self.random.choice([0, 0.001, 0.01]))
        for member in [victim] if is_alone else self.members:
            member.kill()
        connection.close()
        for member in [victim] if is_alone else self.members:
            member.start(wait=False)
        self.cluster.wait_ready_all()
        self.check_members()

    def step_empty_start(self):
        self.stop()
        self.begin("empty")
        self.stop()
        self.check_backups()
        self.start()

    def step_restore(self):
        self.stop()
        if result := self.restore_from_backups(self.random.choice(["newest", "revision", "time"])):
            self.begin("backup", result[1], result[0])
        else:
            self.start()

    def step_wrong_clock(self):
        self.stop()
        self.clock = self.random.choice([-400 * 86400, -3600, -30, 3600, 3 * 86400])
        self.backup_faults.add("clock")
        before = int(time.time())
        self.start()
        logged = datetime.fromisoformat(json.loads(self.members[0].log().splitlines()[0])["ts"]).timestamp()
        assert before + self.clock <= logged <= time.time() + self.clock, "the member has the true clock"

    def step_full_disk(self):
        """The disk of the backups must not concern clients. With that of its data, a member may end."""
        victim, is_of_backups = self.random.choice(self.members), self.random.random() < 0.5
        self.kill()
        self.start(room=self.random.choice([0, 3000, 20_000]))
        self.disk.symlink_to(f"{self.backups if is_of_backups else victim.directory}/")
        try:
            for _ in range(8):
                self.write(victim, *self.draw_write())
        except (OSError, AssertionError, ValueError, http.client.HTTPException):
            assert not is_of_backups
            wait_for(lambda: re.search(FULL, victim.log()))
        if is_of_backups:
            # The members try to complete the backup.
            for member in self.writers:
                member.stop()
        self.kill()
        # It may also end while the others are killed.
        victim.process.poll()
        self.disk.unlink()
        self.start()

    def step_damage_backups(self):
        self.stop()
        files = [path for path in self.backups.iterdir() if path.suffix in (".db", ".entries")]
        path = self.pick(sorted(files, key=lambda path: path.stat().st_mtime_ns))
        content, faults, fault = path.read_bytes(), set(self.backup_faults), self.random.choice(["flip", "flip", "loss"])
        self.backup_faults.add(fault)
        if fault == "loss":
            print(f"  lost: {path}")
            path.unlink()
        else:
            print("  flipped:", damage.flip(path, damage.anywhere(path, self.random), self.random))
            self.flipped[path] = path.read_bytes()
        self.check_backups()
        if self.random.random() < 0.6:
            print("  the file is copied back")
            path.write_bytes(content)
            self.backup_faults = faults
        self.start()

    def step_snapshot_file(self):
        path, fault = self.folder / "saved.db", self.random.choice([None, "full", "flip", "flip", "cut"])
        path.unlink(missing_ok=True)
        self.check_members()
        words = [CTL, f"--endpoints={self.random.choice(self.members).endpoint}", "snapshot", "save", path]
        if fault == "full":
            assert not self.tool(*words, fills=path, room=10_000) and not list(self.folder.glob("saved.db*"))
        self.tool(*words)
        state = self.history.state
        if fault == "flip":
            print("  flipped:", damage.flip(path, damage.anywhere(path, self.random), self.random))
        elif fault == "cut":
            os.truncate(path, damage.anywhere(path, self.random))
        words = ["snapshot", "restore", path]
        result = self.trial(*words, excuse=[BAD_SNAPSHOT] * (fault in ("flip", "cut")))
        if result:
            assert_equal(result[1], state, result[0])
            self.stop()
            self.begin("copy", state, words)

    def step_undo(self):
        before, member = self.history.state, self.random.choice(self.members)
        self.write(member, *self.draw_write())
        mistake = self.history.last
        later = {b"/later": b"%d" % self.count}
        self.write(member, self.history.state | later, [{"request_put": {"key": b64("/later"), "value": b64(later[b"/later"])}}])
        assert member.post("/v3/kv/compaction", {"revision": self.history.last, "physical": True})[0] == 200
        self.history.compacted = self.history.last
        self.stop()
        self.start()
        self.history.sent[self.history.last + 1] = time.time() + self.clock
        words = [CTL, f"--endpoints={member.endpoint}", "--command-timeout=60s", "undo", mistake, f"--from={self.backups}"]
        if self.tool(*words, excuse=self.excuses()):
            self.history.states[self.history.last + 1] = before | later
        self.check_members()

    def step_mistake(self):
        """The members run with `auto` meanwhile. The victim must serve the recorded history or nothing, and the others go on."""
        self.stop()
        for member in self.members:
            member.state = "auto"
        self.start()
        kinds = ["move", "restore", "recover", "copy", "old copy", "force"]
        for kind in self.random.sample(kinds, 3) if len(self.members) > 1 else ["move"]:
            victim, *others = self.random.sample(self.members, len(self.members))
            print(f"  {kind} of {victim.name}")
            victim.stop()
            shutil.copytree(victim.directory, self.folder / "old")
            victim.start()
            self.write_some()
            self.check_members()
            victim.stop()
            if kind == "move":
                old, victim.peer = victim.peer_url, harness.free_port()
                for member in self.members:
                    member.initial = member.initial.replace(old, victim.peer_url)
                victim.start()
                wait_for(lambda victim=victim: "moved to the new peer URLs" in victim.log())
            else:
                self.misuse(victim, kind, self.folder / "old", others)
            shutil.rmtree(self.folder / "old")
            self.cluster.wait_ready_all()
            self.check_members()
        self.stop()
        for member in self.members:
            member.state = "new"
        self.start()

    def misuse(self, victim, kind, old, others):
        """Starts a stopped member with wrong data or flags, and then with its own."""
        kept, flags = self.folder / "kept", victim.extra
        # Its backups would be a further history.
        victim.extra = [flag for flag in flags if not flag.startswith("--backup")]
        shutil.copytree(victim.directory, kept)
        if kind != "force":
            shutil.rmtree(victim.directory)
        if kind == "restore":
            self.build(victim, victim.directory, "snapshot", "restore", database(old), "--skip-hash-check")
        elif kind == "recover":
            self.build(victim, victim.directory, "recover", f"--survivors={old}")
        elif kind == "old copy":
            # Without a leader that knows its log, the member catches up.
            for member in others:
                member.kill()
            shutil.copytree(old, victim.directory)
            victim.extra = flags
            self.start()
        elif kind == "copy":
            others[0].stop()
            shutil.copytree(others[0].directory, victim.directory)
            others[0].start()
        else:
            victim.extra.append("--force-new-cluster")
        if kind != "old copy":
            victim.log_path.unlink()
            victim.start(wait=False)
            cause = {"copy": "whose address belongs to", "force": "are a majority"}.get(kind, "another cluster")
            wait_for(lambda: cause in victim.log())
            for member in others:
                member.wait_ready()
            self.write(others[0], *self.draw_write())
            assert all(self.read(member) is None for member in others)
            victim.kill()
            shutil.rmtree(victim.directory)
            shutil.copytree(kept, victim.directory)
        shutil.rmtree(kept)
        victim.kill()
        victim.extra = flags
        victim.start()

    def damage_directory(self, victim, kind):
        """Returns the pattern for the cause; None if the damage must do no harm."""
        file, segment = database(victim.directory), min((victim.directory / "member/wal").glob("*.wal"))
        if kind.startswith("lost"):
            path = {"lost log": segment, "lost database": file, "lost key index": victim.directory / "member/key-index"}[kind]
            path.unlink(missing_ok=True)
        elif kind == "log":
            print("  flipped:", damage.flip(segment, damage.in_log(segment, self.random), self.random))
        elif kind == "value":
            value = self.pick([value for _, value in sorted(self.history.state.items()) if value.startswith(b"<")])
            print("  flipped:", damage.flip(file, damage.in_value(file, value, self.random), self.random))
        else:
            print("  flipped:", damage.flip(file, damage.in_structure(file, self.random), self.random))
        return None if kind == "lost key index" else BAD_LOG if kind.endswith("log") else BAD_DATABASE

    def serves(self, member, cause):
        """Whether a member that may be damaged gives all revisions. If not, it must name the cause."""
        def answers():
            if member.process.poll() is not None:
                return ["ended"]
            try:
                if "errors" in (status := self.cluster.status(member)) and re.search(cause, str(status["errors"])):
                    return [self.read(member), "damaged"]
                return status.get("leader") and [self.read(member, revision) for revision in self.readable()]
            except (OSError, http.client.HTTPException):
                return None

        if not any(wait_for(answers)):
            return True
        assert member.process.poll() is None or member.process.returncode > 0, member.log_tail()
        wait_for(lambda: any('"level":"info"' not in line and re.search(cause, line) for line in member.log().splitlines()), 30)
        return False

    def step_damage_directory(self):
        kinds = ["log", "log", "structure", "lost log", "lost database", "lost key index", "value", "value"]
        victim, kind, is_killed = self.random.choice(self.members), self.random.choice(kinds), self.random.random() < 0.5
        print(f"  {kind} of {victim.name}")
        self.stop()
        # After a kill, the last writes are only in the log.
        if is_killed and kind != "value":
            self.start()
            self.write_some()
            self.check_members()
            self.kill()
        cause = self.damage_directory(victim, kind)
        excuse = [f"(?s)(?=.*{re.escape(str(victim.directory))})(?=.*({cause}))"] if cause else []
        passed = self.tool(UTL, "check", "data-dir", victim.directory, excuse=excuse + ["FAIL +clock"] * (self.clock < 0))
        if self.random.random() < 0.3:
            self.tool(UTL, "defrag", f"--data-dir={victim.directory}", excuse=excuse, fills=victim.directory, room=50_000)
        survivors = ",".join(str(member.directory) for member in self.members)
        words = ["recover", f"--survivors={survivors}"]
        # Two sound members have everything, but only an operator can decide to do without a log.
        recovered = self.trial(*words, excuse=excuse if len(self.members) == 1 or cause == BAD_LOG else [])
        if recovered:
            assert_equal(recovered[1], self.history.state, recovered[0])
            if self.random.random() < 0.3:
                return self.begin("copy", self.history.state, words)

        if not cause:
            return self.start()
        self.launch()
        is_sound = self.serves(victim, cause)
        assert is_sound or not passed, f"check data-dir has passed a member that does not serve:\n{victim.log_tail()}"
        if cause == BAD_DATABASE and len(self.members) > 1:
            wait_for(lambda: self.serves(victim, cause))
        # Damage that has not shown yet would spoil the later steps.
        self.kill()
        self.begin("empty")


def assert_equal(found, recorded, context):
    """Shows only the beginnings of values, which name their writes."""
    wrong = {key: tuple(keys.get(key, b"missing")[:16] for keys in (found, recorded))
             for key in found.keys() | recorded.keys() if found.get(key) != recorded.get(key)}
    assert not wrong, f"found and recorded: {wrong}\n{context}"


@pytest.mark.parametrize("seed", seeds())
def test_the_recorded_history_or_a_refusal(tmp_path, library, seed):
    sequence = Sequence(tmp_path, library, seed)
    print(f"seed {seed}: {len(sequence.members)} members, {len(sequence.writers)} with backups")
    steps = sorted(name for name in vars(Sequence) if name.startswith("step_")) + ["step_damage_backups", "step_damage_directory"]
    try:
        sequence.begin("empty")
        for number, name in enumerate(sequence.random.sample(steps, STEPS)):
            print(name)
            # A step that goes another way, because its files have other bytes, does not change the draws of the next one.
            sequence.random.seed(f"{seed} {number}")
            getattr(sequence, name)()
            sequence.write_some()
        sequence.stop()
        sequence.check_backups()
    finally:
        sequence.kill()
