"""The commands that check a cluster, replace members and recover from a lost majority, with members of both kinds. Each test uses
one cluster for all its steps, because starts take most of the time."""

import json
import os
import re
import shutil
import subprocess
import threading
from concurrent import futures

import grpc
import pytest

import boltfile
import harness
from support import tls
from cluster import NO_REPAIR, Cluster, retry
from harness import b64
from processes import Faults
from support.members import overwrite
from test_cluster_care import corrupt

CTL, UTL = os.environ.get("CTL_UNDER_TEST", ""), os.environ.get("UTL_UNDER_TEST", "")
pytestmark = pytest.mark.skipif(not (CTL and UTL), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")


def run(*words, fails=False, timeout=120):
    environment = {key: value for key, value in harness.clean_environment().items() if not key.startswith("ETCDCTL_")}
    got = subprocess.run([str(word) for word in words], capture_output=True, text=True, env=environment, timeout=timeout)
    assert got.returncode == (1 if fails else 0), got.stdout + got.stderr
    return got.stdout


def ctl(cluster, *words, **more):
    return run(CTL, "--endpoints", ",".join(member.endpoint for member in cluster.members), *words, **more)


def failed(output):
    """The checks that failed, with their repairs."""
    report = json.loads(output)
    found = {check["check"]: check["repair"] for check in report["checks"] if check["result"] == "FAIL"}
    assert report["passed"] == (not found)
    return found


ELECTION = re.compile("etcdserver: (no leader|leader changed|request timed out)")


def replace(cluster, old, kind):
    """Starts the new member after the command was killed, and repeats the command. An election may interrupt the command, too."""
    Faults.injected = True
    new = cluster.make(kind)
    new.name, new.state = old.name, "existing"
    words = ["member", "replace", old.name, f"--peer-urls={new.peer_url}"]
    endpoints = ",".join(member.endpoint for member in cluster.members)

    def settings():
        with subprocess.Popen([CTL, "--endpoints", endpoints, *words], stdout=subprocess.PIPE, text=True) as command:
            for line in command.stdout:
                if line.startswith("ETCD_INITIAL_CLUSTER="):
                    command.kill()
                    return line.split("=", 1)[1].strip().strip('"')
        raise AssertionError("the command has printed no settings")

    new.initial = retry(settings)
    assert new.initial.count("=") == len(cluster.members) + (old.process.poll() is None)
    new.start(wait=False)
    output = ""
    while "Nothing is left to do" not in output:
        done = subprocess.run([CTL, "--endpoints", endpoints, *words], capture_output=True, text=True, timeout=120)
        output += done.stdout + done.stderr
        assert done.returncode == 0 or ELECTION.search(done.stderr), output
    assert "has a vote now" in output and "Nothing is left to do" in output
    cluster.members[cluster.members.index(old)] = new
    assert "has a vote now" not in ctl(cluster, *words), "a further repetition changes nothing"
    return new


def field(number, value):
    """A field of a protobuf message: an integer, or bytes with their length."""
    def varint(value):
        return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)
    return varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value


class ScriptedCluster:
    """Three members that respond to the requests of the last steps of a replacement. The old one is number 0. After its removal, it
    accepts requests without ever responding, as real members do until they end. The new one is a learner if the cluster first refuses
    to promote it."""

    def __init__(self, refusals=0):
        self.names, self.removed, self.ended = ["m1", "m2", "m1"], False, threading.Event()
        self.refusals, self.is_learner = refusals, refusals > 0
        self.servers = [grpc.server(futures.ThreadPoolExecutor(4)) for _ in self.names]
        self.endpoints = [f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}" for server in self.servers]
        for number, server in enumerate(self.servers):
            for service, methods in (("Cluster", ("MemberList", "MemberPromote", "MemberRemove")), ("Maintenance", ("Status",))):
                handlers = {name: grpc.unary_unary_rpc_method_handler(self.handler(number, name)) for name in methods}
                server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"etcdserverpb.{service}", handlers)])

    def __enter__(self):
        for server in self.servers:
            server.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        for server in self.servers:
            server.stop(None)

    def handler(self, number, method):
        def respond(_request, context):
            if method == "MemberPromote":
                self.refusals, self.is_learner = self.refusals - 1, self.refusals > 0
                if self.is_learner:
                    context.abort(
                        grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: can only promote a learner member which is in sync with leader")
            self.removed = self.removed or method == "MemberRemove"
            if self.removed and number == 0:
                self.ended.wait(20)
            if method == "Status":
                return field(1, field(2, number + 1)) + field(4, 2)
            members = list(enumerate(zip(self.names, self.endpoints)))[self.removed:]
            return b"".join(
                field(2, field(1, index + 1) + field(2, name.encode()) + field(3, b"http://p%d:80" % index)
                      + field(4, b"http://" + endpoint.encode()) + field(5, int(self.is_learner and index == 2)))
                for index, (name, endpoint) in members)
        return respond


@pytest.mark.parametrize("first", range(3))
def test_a_removed_member_gets_no_further_requests(first):
    """The last request used to reach the removed member, and the command failed although everything was done."""
    with ScriptedCluster() as cluster:
        endpoints = cluster.endpoints[first:] + cluster.endpoints[:first]
        words = ["--endpoints", ",".join(endpoints), "member", "replace", "m1", "--peer-urls=http://p2:80"]
        output = run(CTL, "--command-timeout=15s", *words)
        assert "Removed member 1." in output and "Nothing is left to do" in output
        # A repetition can still reach the removed member, and then asks the others.
        output = retry(lambda: run(CTL, "--command-timeout=2s", *words))
        assert "Removed" not in output and "Nothing is left to do" in output


def test_waiting_for_a_learner_logs_nothing():
    with ScriptedCluster(refusals=2) as cluster:
        words = [CTL, "--endpoints", ",".join(cluster.endpoints), "--command-timeout=15s", "member", "replace", "m1", "--peer-urls=http://p2:80"]
        result = subprocess.run(words, capture_output=True, text=True, timeout=120)
        assert (result.returncode, result.stderr) == (0, "")
        assert "has a vote now" in result.stdout


def test_the_old_member_stays_if_the_new_one_has_ended():
    with ScriptedCluster() as cluster:
        cluster.servers[2].stop(None).wait()
        words = ["--endpoints", ",".join(cluster.endpoints[:2]), "--command-timeout=2s", "member", "replace", "m1", "--peer-urls=http://p2:80"]

        def refused():
            result = subprocess.run([CTL, *words], capture_output=True, text=True, timeout=120)
            assert result.returncode == 1 and "has a vote, but does not respond" in result.stderr

        retry(refused)
        assert not cluster.removed


def test_certificates(tmp_path):
    with tls.SecureMember(tmp_path / "data", extra=["--auto-tls"]) as member:
        words = [CTL, "--endpoints", f"https://{member.endpoint}", "--insecure-skip-tls-verify", "check", "upgrade", "--to", "3.7"]
        assert re.search("PASS  certificates: the first ends in 36[45] days\n", run(*words))
        assert "certificates" in failed(run(*words, "--certificate-validity", "9000h", "-w", "json", fails=True))


def test_checks_and_replacements(tmp_path):
    current = f"3.{harness.go_version()[1]}"
    with Cluster(tmp_path, kinds=("ours", "go", "ours")) as cluster:
        def repairs(version):
            return failed(ctl(cluster, "check", "upgrade", "--to", version, "-w", "json", fails=True))

        cluster.members[0].put("a", "1")
        retry(lambda: ctl(cluster, "check", "upgrade", "--to", current))
        assert "versions" in retry(lambda: repairs("3.9"))
        refused = command(cluster.members[0], "check", "upgrade", "--to", "1.0.0")
        assert refused.returncode == 128 and "is --to 3.7" in refused.stderr

        def alarm_fails_the_check():
            alarm = {"action": "ACTIVATE", "memberID": str(cluster.id(cluster.members[0])), "alarm": "NOSPACE"}
            cluster.members[0].post("/v3/maintenance/alarm", alarm)
            found = repairs(current)
            assert list(found) == ["alarms"] and found["alarms"].endswith("etcdctl alarm disarm")

        retry(alarm_fails_the_check)
        retry(lambda: ctl(cluster, "alarm", "disarm"))

        # First a member that runs, then one that is away. The cluster takes no new member while one is away.
        replace(cluster, cluster.members[0], "ours")
        away = cluster.members[1]
        away.fail()
        assert "responses" in retry(lambda: repairs(current))
        replace(cluster, away, "go")
        cluster.wait_equal()
        assert len(retry(cluster.members[0].all_keys)) == 1


def command(at, *words):
    return subprocess.run([CTL, "--endpoints", at.endpoint, *words], capture_output=True, text=True, timeout=120)


def test_damage_is_not_copied_and_a_member_keeps_its_address(tmp_path):
    with Cluster(tmp_path, ("ours",) * 3, ceiling=False) as cluster:
        victim, sound, other = cluster.members
        revision = sound.put("key", "sound-value")
        assert sound.post("/v3/kv/compaction", {"revision": str(revision), "physical": True})[0] == 200
        cluster.wait_equal()
        # After a restart, a member has forgotten the hash that the others remember from the compaction.
        victim.stop()
        victim.start()
        retry(lambda: ctl(cluster, "check", "upgrade", "--to", "3.7"))
        victim.stop()
        corrupt(victim)
        victim.start()

        refused = command(sound, "member", "replace", other.name, "--peer-urls=http://127.0.0.1:1")
        assert refused.returncode == 1 and re.search(f"{victim.name} (has other keys than the majority|reports damage)", refused.stderr)
        refused = command(sound, "member", "replace", "m7", "--peer-urls=http://127.0.0.1:1")
        assert refused.returncode == 1 and 'no member is named m7: there are "m0", "m1", "m2"' in refused.stderr
        assert len(sound.post("/v3/cluster/member/list", {})[1]["members"]) == 3

        Faults.injected = True
        words = ["member", "replace", victim.name, f"--peer-urls={victim.peer_url}"]
        with subprocess.Popen([CTL, "--endpoints", sound.endpoint, *words], stdout=subprocess.PIPE, text=True) as first:
            assert any(line.startswith("Removed member") for line in first.stdout)
            first.kill()
        victim.kill()
        shutil.rmtree(victim.directory)
        with subprocess.Popen([CTL, "--endpoints", sound.endpoint, *words], stdout=subprocess.PIPE, text=True) as second:
            for line in second.stdout:
                if line.startswith("ETCD_INITIAL_CLUSTER="):
                    victim.initial, victim.state = line.split('"')[1], "existing"
                    victim.start(wait=False)
        assert second.returncode == 0
        again = command(sound, *words)
        assert again.returncode == 0 and "Nothing is left to do" in again.stdout and "Removed" not in again.stdout
        assert retry(victim.all_keys) == retry(sound.all_keys)


def test_a_removal_by_the_command_is_told_from_a_wrong_name(tmp_path):
    """With two members, and with the one that is left of them, their number shows nothing."""
    with Cluster(tmp_path, ("ours",) * 2, ceiling=False) as cluster:
        old, other = cluster.members
        words = ["member", "replace", old.name, f"--peer-urls={old.peer_url}"]

        def check_wrong_name():
            refused = command(other, "member", "replace", "m7", "--peer-urls=http://127.0.0.1:1")
            assert refused.returncode == 1 and "no member is named m7" in refused.stderr

        check_wrong_name()
        for number in range(100, 300):
            other.put(f"k{number}", "x" * 500)
        cluster.wait_equal()
        old.stop()
        boltfile.damage(old.directory, b"k150")
        old.environment = {"ETCD_AUTO_REPAIR": "false"}
        old.start()
        harness.wait_for(lambda: "damaged" in str(cluster.status(old, timeout=30).get("errors")), 120)
        cluster.lead(other)
        with subprocess.Popen([CTL, "--endpoints", other.endpoint, *words], stdout=subprocess.PIPE, text=True) as stopped:
            assert any(line.startswith("Removed member") for line in stopped.stdout)
            stopped.kill()
        old.process.wait(60)

        check_wrong_name()
        with subprocess.Popen([CTL, "--endpoints", other.endpoint, *words], stdout=subprocess.PIPE, text=True) as repeated:
            assert any(line.startswith("ETCD_NAME") for line in repeated.stdout)
            repeated.kill()
        assert "leases" not in other.post("/v3/lease/leases", {})[1]


def test_a_member_that_returns_during_its_replacement_is_not_advised_away(tmp_path):
    with Cluster(tmp_path) as cluster:
        other, old, _ = cluster.members
        cluster.lead(other)
        old.kill()
        words = [CTL, "--endpoints", other.endpoint, "member", "replace", old.name, f"--peer-urls={old.peer_url}"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as replacement:
            assert any("Trying again" in line for line in replacement.stdout)
            old.start()
            error = replacement.communicate(timeout=60)[1]
        assert replacement.returncode == 1 and "responds again" in error and "member remove" not in error, error


def test_a_go_leader_survives_a_replacement_at_the_same_address(tmp_path):
    """The old member refuses messages for the new one with status 403, which Go etcd takes for its own removal."""
    with Cluster(tmp_path, ("ours", "go")) as cluster:
        old, other = cluster.members
        other.put("k", "sound-value")
        cluster.wait_equal()
        old.stop()
        overwrite(boltfile.database(old.directory))
        old.start()
        harness.wait_for(lambda: "damaged" in str(cluster.status(old, timeout=30).get("errors")), 120)
        cluster.lead(other)
        words = [CTL, "--endpoints", other.endpoint, "member", "replace", old.name, f"--peer-urls={old.peer_url}"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as replacement:
            assert any(line.startswith("Added learner") for line in replacement.stdout)
            replacement.kill()
        assert old.process.poll() is not None and "mismatch member" not in old.log()
        other.put("later", "v")


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_a_damaged_database_is_saved_only_knowingly(tmp_path, kind):
    with Cluster(tmp_path, (kind,)) as cluster:
        member, file = cluster.members[0], tmp_path / "saved.db"
        own = cluster.id(member)

        def alarm(action, number, name):
            assert member.post("/v3/maintenance/alarm", {"action": action, "memberID": str(number), "alarm": name})[0] == 200

        alarm("ACTIVATE", own, "NOSPACE")
        alarm("ACTIVATE", own + 1, "CORRUPT")
        saved = command(member, "snapshot", "save", file)
        assert saved.returncode == 0 and "Warning" not in saved.stderr
        # The member has hashed nothing for this.
        assert not re.search(r'grpc_server_started_total\{grpc_method="HashKV".* [1-9]', member.get("/metrics")[1]["text"])
        for number in (own, 0):
            file.unlink()
            alarm("ACTIVATE", number, "CORRUPT")
            refused = command(member, "snapshot", "save", file)
            assert refused.returncode == 5 and "CORRUPT" in refused.stderr and "--allow-damaged" in refused.stderr and not file.exists()
            saved = command(member, "snapshot", "save", file, "--allow-damaged")
            assert saved.returncode == 0 and "may have wrong data" in saved.stderr and file.exists()
            alarm("DEACTIVATE", number, "CORRUPT")


def test_endpoint_status_shows_a_backup_that_cannot_be_written(tmp_path):
    (tmp_path / "file").touch()
    with harness.Member(tmp_path / "data", extra=["--backup-to", str(tmp_path / "file" / "backup")]) as member:
        words = [CTL, "--endpoints", member.endpoint, "endpoint", "status"]
        harness.wait_for(lambda: ", the backup " in run(*words))
        got = subprocess.run([*words, "-w", "json"], capture_output=True, text=True, timeout=120)
        assert "the backup " in got.stderr and "errors" not in json.loads(got.stdout)[0]["Status"]


def refuses_reads(member):
    for serializable in (False, True):
        status, body = member.post("/v3/kv/range", {"key": b64("key"), "serializable": serializable})
        assert status == 503 and body["message"] == "etcdserver: unhealthy cluster"
    status, body = member.get("/readyz")
    assert status == 503 and "[-]data_corruption failed" in body["text"] and "etcdctl member replace" in body["text"]


@pytest.mark.parametrize("kinds", [
    ("ours",) * 3,
    pytest.param(("ours", "go", "go"), marks=pytest.mark.skipif(harness.go_version() < (3, 6), reason="3.5 computes other hashes"))])
def test_a_corrupt_member_serves_no_reads_until_it_is_replaced(tmp_path, kinds):
    """No flag is needed for this, and no alarm stops the writes of the whole cluster."""
    with Cluster(tmp_path, kinds, ceiling=False) as cluster:
        victim, others = cluster.members[0], cluster.members[1:]
        victim.put("key", "sound-value")
        cluster.wait_equal()
        victim.stop()
        corrupt(victim)
        victim.start()
        if cluster.leader() is not victim:
            retry(lambda: cluster.move_leader(victim))
        revision = retry(lambda: victim.put("other", "1"))

        def compact():
            status, body = victim.post("/v3/kv/compaction", {"revision": str(revision)})
            assert status == 200 or "has been compacted" in body["message"], body

        retry(compact)
        retry(lambda: refuses_reads(victim))
        # `/livez` still succeeds, because a restart would not help.
        assert victim.get("/livez")[0] == 200 and victim.get("/health")[0] == 503
        assert "\netcd_server_is_corrupt 1\n" in victim.get("/metrics")[1]["text"]
        harness.wait_for(lambda: f"etcdctl member replace {victim.name}" in victim.log())
        harness.wait_for(lambda: cluster.leader() is not victim, 60)
        retry(lambda: victim.put("more", "1"))
        for member in others:
            assert len(retry(member.all_keys)) == 3
        assert retry(lambda: ctl(cluster, "alarm", "list")) == ""
        # The member is still corrupt after a restart, although nothing is compacted.
        victim.kill()
        victim.start(wait=False)
        retry(lambda: refuses_reads(victim))
        victim.kill()
        new = replace(cluster, victim, "ours")
        assert len(retry(new.all_keys)) == 3
        harness.wait_for(lambda: new.get("/readyz")[0] == 200)


def test_a_leader_with_a_damaged_database_can_be_replaced(tmp_path):
    """It used to send the damaged pages to the new member, which then ended."""
    extra = ["--snapshot-count", "50", "--snapshot-catchup-entries", "5"]
    with Cluster(tmp_path, extra=extra, ceiling=False) as cluster:
        victim = cluster.members[0]
        for number in range(100, 300):
            victim.put(f"k{number}", "x" * 500)
        cluster.wait_equal()
        victim.stop()
        boltfile.damage(victim.directory, b"k150")
        victim.extra += NO_REPAIR
        victim.start()
        retry(lambda: cluster.move_leader(victim))
        # The check has a low priority.
        harness.wait_for(lambda: "found a problem in the database" in victim.log(), 120)
        harness.wait_for(lambda: cluster.leader() is not victim, 60)
        assert len(retry(replace(cluster, victim, "ours").all_keys)) == 200


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_a_leader_sends_no_damaged_snapshot_before_its_first_check(tmp_path, kind):
    """The damage is found when the lagging member needs a snapshot, which then comes from the next leader."""
    def flags(kind):
        return ["--snapshot-count", "50", "--snapshot-catchup-entries", "5"] if kind == "ours" else []

    with Cluster(tmp_path, ("ours", "ours", kind), extra=flags) as cluster:
        victim, _, lagging = cluster.members
        lagging.stop()
        for number in range(100, 300):
            victim.put(f"k{number}", "x" * 500)
        size = int(cluster.status(victim)["dbSize"])
        victim.stop()
        boltfile.damage(victim.directory, b"k150")
        victim.extra += NO_REPAIR
        # The check after the start waits while little of the quota is left.
        victim.extra += ["--quota-backend-bytes", str(size * 11 // 10)]
        victim.start()
        retry(lambda: cluster.move_leader(victim))
        lagging.start(wait=False)
        harness.wait_for(lambda: "sent no snapshot, because the database has a problem" in victim.log(), 60)
        harness.wait_for(lambda: cluster.leader() is not victim, 60)
        lagging.wait_ready(60)
        assert len(retry(lagging.all_keys)) == 200
        assert "found a problem in the database" not in victim.log()


@pytest.mark.parametrize("kinds", [("ours", "go", "ours"), ("go", "ours", "go")])
def test_recovery_from_one_survivor(tmp_path, kinds):
    with Cluster(tmp_path, kinds=kinds) as cluster:
        survivor = cluster.members[0]
        for number in range(20):
            survivor.put(f"k{number}", str(number))
        in_use = subprocess.run(
            [UTL, "--timeout=100ms", "check", "data-dir", str(survivor.directory)], capture_output=True, text=True)
        assert in_use.returncode == 1 and "a member uses" in in_use.stderr
        cluster.wait_equal()
        # A member that is killed now has the last writes only in its log.
        for number in range(20, 30):
            revision = survivor.put(f"k{number}", str(number))
        for member in cluster.members:
            member.fail()
    assert failed(run(UTL, "check", "data-dir", survivor.directory, "-w", "json")) == {}

    words = ["recover", f"--survivors={survivor.directory}"]
    files = {path: path.read_bytes() for path in survivor.directory.rglob("*") if path.is_file()}
    report = json.loads(run(UTL, *words, "--dry-run", "-w", "json"))
    assert len(report["missingMembers"]) == 2 and not report["hasMajority"] and report["revision"] == revision >= 31
    both = run(UTL, "recover", f"--survivors={survivor.directory},{cluster.members[1].directory}", "--dry-run")
    assert "lost: nothing" in both

    for kind in ("ours", "go"):
        new = Cluster(tmp_path / kind, kinds=(kind,)).members[0]
        peers = [f"--initial-cluster={new.name}={new.peer_url}", f"--initial-advertise-peer-urls={new.peer_url}"]
        run(UTL, *words, f"--data-dir={new.directory}", f"--name={new.name}", *peers)
        with new:
            assert {harness.b64(f"k{number}") for number in range(30)} == {pair["key"] for pair in new.all_keys()}
            after = new.put("after", "1")
            assert after == revision + 1 if kind == "go" else after > 10**12
    assert files == {path: path.read_bytes() for path in files}, "the survivor's files stay as they are"
