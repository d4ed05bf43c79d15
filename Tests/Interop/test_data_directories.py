"""Tests data directories and snapshots that move between Go etcd and ours. Each program must continue with the other's data."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import urllib.parse
import urllib.request

import grpc
import pytest

import harness
from boltfile import BoltFile, database
from cluster import Cluster
from harness import b64
from logbook import complaints

OURS = os.environ.get("UTL_UNDER_TEST", "")
# The learner never starts, which causes these log lines.
UNREACHED = ("failed to get version", "failed to reach the peer URL", "prober detected unhealthy status")
SNAPSHOT_COUNT = 40
SEVERAL_SNAPSHOTS = ["--snapshot-count", str(SNAPSHOT_COUNT)]


def ask(member, path, body):
    status, answer = member.request(path, json.dumps(body).encode(), timeout=60)
    assert status == 200, (path, body, answer)
    return answer


def fill(member, seed):
    """Creates keys with a history, large values, leases, users, roles, a removed member, a learner, a compaction and an alarm."""
    generator = random.Random(seed)
    for number in range(60):
        member.put(f"{seed}/k{generator.randrange(20)}", f"v{number}" + "x" * generator.randrange(3000))
    member.put(f"{seed}/large", "x" * 900_000)
    ask(member, "/v3/kv/deleterange", {"key": b64(f"{seed}/k1"), "range_end": b64(f"{seed}/k2")})
    ask(member, "/v3/kv/txn", {"success": [
        {"request_put": {"key": b64(f"{seed}/t{number}"), "value": b64("in one")}} for number in range(5)
    ] + [{"request_delete_range": {"key": b64(f"{seed}/k3")}}]})
    for number, left in enumerate((3600, 86400)):
        lease = ask(member, "/v3/lease/grant", {"TTL": left, "ID": str(1000 * seed + number)})["ID"]
        for key in range(3):
            ask(member, "/v3/kv/put", {"key": b64(f"{seed}/leased{number}{key}"), "value": b64("v"), "lease": lease})
    gone = ask(member, "/v3/lease/grant", {"TTL": 3600})["ID"]
    ask(member, "/v3/kv/put", {"key": b64(f"{seed}/revoked"), "value": b64("v"), "lease": gone})
    ask(member, "/v3/lease/revoke", {"ID": gone})
    ask(member, "/v3/auth/role/add", {"name": f"role{seed}"})
    ask(member, "/v3/auth/role/grant", {"name": f"role{seed}", "perm": {
        "permType": "READWRITE", "key": b64("a"), "range_end": b64("b")}})
    ask(member, "/v3/auth/role/grant", {"name": f"role{seed}", "perm": {"permType": "READ", "key": b64("all"), "range_end": "AA=="}})
    ask(member, "/v3/auth/user/add", {"name": f"user{seed}", "password": "secret"})
    ask(member, "/v3/auth/user/add", {"name": f"nopass{seed}", "options": {"no_password": True}})
    ask(member, "/v3/auth/user/grant", {"user": f"user{seed}", "role": f"role{seed}"})
    learner = change(member, "add", {"peerURLs": [f"http://127.0.0.1:{seed}"], "isLearner": True})["member"]["ID"]
    change(member, "update", {"ID": learner, "peerURLs": [f"http://127.0.0.1:{seed + 1}"]})
    change(member, "remove", {"ID": learner})
    change(member, "add", {"peerURLs": [f"http://127.0.0.1:{seed + 2}"], "isLearner": True})
    revision = int(ask(member, "/v3/kv/range", {"key": b64("none")})["header"]["revision"])
    ask(member, "/v3/kv/compaction", {"revision": revision - 10, "physical": True})
    for number in range(30):
        member.put(f"{seed}/after{number % 7}", f"v{number}")
    # The alarm is that of an unknown member. It stops all writes.
    ask(member, "/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": str(seed), "alarm": "NOSPACE"})


def clear(member):
    """Removes the alarms, which stop all writes, and the learners, because only one is allowed."""
    for alarm in ask(member, "/v3/maintenance/alarm", {"action": "GET"}).get("alarms", []):
        ask(member, "/v3/maintenance/alarm", {"action": "DEACTIVATE", **alarm})
    for listed in ask(member, "/v3/cluster/member/list", {})["members"]:
        if listed.get("isLearner"):
            change(member, "remove", {"ID": listed["ID"]})


def change(member, how, body):
    """Changes the members. Go etcd before 3.6 never responds to a change that directly follows another one,
    so this puts a key before it."""
    member.put("between", how)
    return ask(member, f"/v3/cluster/member/{how}", body)


def state(member, compacted):
    """Everything that clients can read."""
    newest = ask(member, "/v3/kv/range", {"key": b64("none")})
    revision = int(newest["header"]["revision"])
    answers = {"revision": revision, "ids": [newest["header"]["cluster_id"], newest["header"]["member_id"]]}
    # The hash at the compacted revision changes with the restart.
    for at in range(compacted + 1, revision + 1, 15):
        answers[f"keys at {at}"] = ask(member, "/v3/kv/range", {"key": "AA==", "range_end": "AA==", "revision": str(at)})["kvs"]
        answers[f"hash at {at}"] = hash_at(member, at)
    for lease in sorted(one["ID"] for one in ask(member, "/v3/lease/leases", {}).get("leases", [])):
        answer = ask(member, "/v3/lease/timetolive", {"ID": lease, "keys": True})
        answers[f"lease {lease}"] = (answer["grantedTTL"], sorted(answer.get("keys", [])))
    for kind, name in (("user", "users"), ("role", "roles")):
        for one in ask(member, f"/v3/auth/{kind}/list", {}).get(name, []):
            answer = ask(member, f"/v3/auth/{kind}/get", {"name" if kind == "user" else "role": one})
            answers[f"{kind} {one}"] = {key: value for key, value in answer.items() if key != "header"}
    status = ask(member, "/v3/auth/status", {})
    answers["auth"] = (status.get("enabled"), status.get("authRevision"))
    answers["members"] = sorted(json.dumps(one, sort_keys=True) for one in ask(member, "/v3/cluster/member/list", {})["members"])
    answers["alarms"] = sorted(json.dumps(one, sort_keys=True) for one in ask(member, "/v3/maintenance/alarm", {"action": "GET"}).get("alarms", []))
    return answers


def hash_at(member, revision):
    status, answer = member.post("/v3/maintenance/hashkv", {"revision": str(revision)})
    if status == 200:
        return answer["hash"], answer["compact_revision"]
    # 3.5.1 has no path for this request.
    answer = json.loads(harness.etcdctl(member, "endpoint", "hashkv", f"--rev={revision}", "-w", "json").stdout)[0]["HashKV"]
    return answer["hash"], str(answer["compact_revision"])


def compacted(member):
    newest = ask(member, "/v3/kv/range", {"key": b64("none")})
    revision, low = int(newest["header"]["revision"]), 1
    status, answer = member.post("/v3/maintenance/hashkv", {"revision": str(revision)})
    if status == 200:
        return max(1, int(answer.get("compact_revision", 1)))
    return revision - 20


def ours(*arguments):
    done = subprocess.run([OURS, *arguments], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


def member(kind, path, ports=None, extra=()):
    if kind == "go":
        one = harness.Member(path, program=harness.go_program("etcd"), ports=ports, extra=SEVERAL_SNAPSHOTS + list(extra))
    else:
        one = harness.Member(path, ports=ports, extra=harness.ceiling() + SEVERAL_SNAPSHOTS + list(extra))
    one.health = "/health?exclude=NOSPACE"
    return one


def reported(member):
    """The codes of the findings in the member's log, and the lines of all other complaints."""
    return {code[1] if (code := re.search(r'"finding":"([^"]+)"', line)) else line for line in complaints(member, UNREACHED)}


def wait_for_due_snapshot(member):
    """Go etcd 3.5 begins a snapshot after its response to the request that made it due, and warns if a stop comes in between."""
    index = int(ask(member, "/v3/maintenance/status", {})["raftIndex"])
    folder = member.directory / "member/snap"
    harness.wait_for(lambda: any(index - int(path.stem[-16:], 16) <= SNAPSHOT_COUNT for path in folder.glob("*.snap")))


def other(kind):
    return "ours" if kind == "go" else "go"


@pytest.mark.parametrize("how", ["stop", "kill"])
@pytest.mark.parametrize("first", ["go", "ours"])
def test_data_survives_moves_between_go_and_ours(tmp_path, first, how):
    path, ports, kind = tmp_path / "data", None, first
    expected, low = None, 1
    for turn in range(4):
        one = member(kind, path, ports)
        ports = (one.client, one.peer)
        one.log_path = tmp_path / f"{turn}-{kind}.log"
        with one:
            if expected:
                assert state(one, low) == expected
            else:
                change(one, "add", {"peerURLs": [f"http://127.0.0.1:{harness.free_port()}"], "isLearner": True})
            # Each turn begins with a learner that never starts. Ours reports that within ten seconds, so without this wait its log would
            # depend on the length of the turn.
            findings = {"cannot-repair"} if kind == "ours" else set()
            harness.wait_for(lambda: findings <= reported(one))
            clear(one)
            fill(one, turn + 1)
            low = compacted(one)
            expected = state(one, low)
            assert len(expected) > 12
            if (kind, how) == ("go", "stop") and harness.go_version() < (3, 6):
                wait_for_due_snapshot(one)
            # After a kill under load, Go 3.5.1 would skip entries. Here no write is under way.
            getattr(one, how)()
        assert reported(one) == findings
        kind = other(kind)


@pytest.mark.skipif(harness.go_version() < (3, 5, 3), reason="keeps members' attributes elsewhere")
def test_database_rows_match_go(tmp_path):
    """After the same requests, the files of both kinds have the same buckets and rows, except for IDs and times."""
    files = {}
    for kind in ("go", "ours"):
        with member(kind, tmp_path / kind) as one:
            fill(one, 1)
            one.stop()
        files[kind] = BoltFile(database(one.directory)).buckets()
    go, ours = files["go"], files["ours"]
    assert set(go) == set(ours)
    for name in sorted(go):
        if name in ("members", "members_removed"):
            # The keys are member IDs, which depend on the time.
            assert sorted(_shape(row) for row in go[name].values()) == sorted(_shape(row) for row in ours[name].values())
            continue
        assert list(go[name]) == list(ours[name]), name
        for key, row in go[name].items():
            if (name, key) == ("authUsers", b"user1"):
                # The password's hash has a random salt.
                assert len(row) == len(ours[name][key])
            elif (name, key) == ("meta", b"confState"):
                assert list(json.loads(row)) == list(json.loads(ours[name][key]))
            elif (name, key) in (("meta", b"consistent_index"), ("meta", b"term")):
                assert len(row) == len(ours[name][key]) == 8
            elif name == "key" and _leased(row):
                assert _without_lease(row) == _without_lease(ours[name][key])
            else:
                assert row == ours[name][key], (name, key)


def _shape(row):
    try:
        value = json.loads(row)
    except ValueError:
        return row.decode()
    return json.dumps(list(value))


def _leased(row):
    return b"revoked" in row


def _without_lease(row):
    return row[:row.index(b"revoked")]


@pytest.mark.skipif(not OURS, reason="UTL_UNDER_TEST names no etcdutl to test")
@pytest.mark.parametrize("saver", ["go", "ours"])
def test_snapshots_can_be_restored_for_either_program(tmp_path, saver):
    """Saves a snapshot from one kind of member, restores it with both etcdutls, and starts both kinds of members from it."""
    with member(saver, tmp_path / "data") as one:
        fill(one, 1)
        low = compacted(one)
        expected = state(one, low)
        harness.etcdctl(one, "snapshot", "save", str(tmp_path / "saved"))
    for restorer in ("go", "ours"):
        for server in ("go", "ours"):
            again = member(server, tmp_path / f"{restorer}-{server}")
            peer = f"http://127.0.0.1:{again.peer}"
            arguments = ["snapshot", "restore", str(tmp_path / "saved"), "--data-dir", str(again.directory), "--name", "default",
                         "--initial-cluster", f"default={peer}", "--initial-advertise-peer-urls", peer]
            harness.etcdutl(*arguments) if restorer == "go" else ours(*arguments)
            harness.keep_revision(again.directory)
            with again:
                found = state(again, low)
                clear(again)
                again.put("on", "it goes")
            for key in expected:
                if key not in ("ids", "members", "alarms"):
                    assert found[key] == expected[key], (restorer, server, key)
            assert len(found["members"]) == 1
            assert not complaints(again), complaints(again)


@pytest.mark.skipif(not OURS, reason="UTL_UNDER_TEST names no etcdutl to test")
@pytest.mark.parametrize("restorer", ["go", "ours"])
def test_a_snapshot_of_three_members_can_start_one(tmp_path, restorer):
    """The snapshot's database has the configuration of the old cluster, but the new cluster has a single voter."""
    with Cluster(tmp_path) as cluster:
        cluster.members[0].put("k", "v")
        harness.etcdctl(cluster.members[0], "snapshot", "save", str(tmp_path / "saved"))
    restored_from(tmp_path / "saved", tmp_path / "alone", restorer)


def restored_from(source, directory, restorer="ours"):
    """Starts a cluster of one member from a snapshot or a database that has only the key `k`."""
    again = member("ours", directory)
    peer = f"http://127.0.0.1:{again.peer}"
    arguments = ["snapshot", "restore", str(source), "--skip-hash-check", "--data-dir", str(again.directory), "--name", "default",
                 "--initial-cluster", f"default={peer}", "--initial-advertise-peer-urls", peer]
    harness.etcdutl(*arguments) if restorer == "go" else ours(*arguments)
    with again:
        assert len(ask(again, "/v3/cluster/member/list", {})["members"]) == 1
        assert [pair["key"] for pair in again.all_keys()] == [b64("k")]
        again.put("on", "it goes")


@pytest.mark.skipif(not OURS, reason="UTL_UNDER_TEST names no etcdutl to test")
@pytest.mark.parametrize("extra", [[], ["--force-new-cluster"]])
def test_a_member_starts_if_the_log_has_lost_its_end(tmp_path, extra):
    """The database has applied entries that the log lacks. This happens if a disk reports a sync that it has not done, and in a
    copy of a running member's directory."""
    one = member("ours", tmp_path / "data")
    wal = one.directory / "member" / "wal"
    with one:
        one.stop()
        shutil.copytree(wal, tmp_path / "old")
    with one:
        for number in range(50):
            one.put("k", str(number))
        expected = one.all_keys()
        one.stop()
    shutil.rmtree(wal)
    shutil.copytree(tmp_path / "old", wal)
    restored_from(database(one.directory), tmp_path / "restored")
    one.extra += extra
    with one:
        assert one.all_keys() == expected
        assert "the WAL lacks entries that the database has applied" in one.log()
        revision = one.put("after", "v")
        one.kill()
    with one:
        assert one.put("again", "v") == revision + 1


def test_a_start_waits_for_a_locked_directory(tmp_path):
    """During a restart, the old process may still run when the new one starts. The new one waits until the directory is free. After
    a while it logs the reason. It can be stopped while it waits."""
    old, new = (harness.Member(tmp_path / "data") for _ in range(2))
    new.log_path = tmp_path / "new.log"
    with old:
        old.put("k", "v")
        (old.directory / "member" / "snap" / "db.tmp.1").write_text("what the old process is writing")
        new.start(wait=False)
        harness.wait_for(lambda: "starting an etcd server" in new.log())
        assert new.stop() == -signal.SIGTERM
        new.start(wait=False)
        try:
            harness.wait_for(lambda: "db file is flocked by another process" in new.log(), 30)
            assert new.process.poll() is None
            assert (old.directory / "member" / "snap" / "db.tmp.1").exists()
            old.put("k", "last")
            old.stop()
            new.wait_ready()
            assert [pair["value"] for pair in new.all_keys()] == [b64("last")]
        finally:
            new.kill()


def v2_api(one, method, key, **fields):
    """Sends a request to the v2 API, which Go etcd has up to 3.5, and returns the key's node."""
    body = urllib.parse.urlencode(fields).encode() if fields else None
    request = urllib.request.Request(f"http://{one.endpoint}/v2/keys/{key}", data=body, method=method)
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.load(response)["node"]


@pytest.mark.skipif(harness.go_version() >= (3, 6), reason="Go etcd 3.6 has no v2 API")
@pytest.mark.parametrize("entries", [1, 100], ids=["log", "snapshot"])
def test_a_directory_with_v2_keys_is_refused(tmp_path, entries):
    """Ours has no v2 API. A start on a directory with such keys fails and changes nothing. It succeeds when the keys are
    deleted."""
    go = member("go", tmp_path / "data", extra=["--enable-v2"])
    ours = member("ours", go.directory, (go.client, go.peer))
    ours.log_path = tmp_path / "ours.log"
    with go:
        v2_api(go, "PUT", "dir/key", value="v")
        for number in range(entries):
            go.put("k", str(number))
        go.stop()
    ours.start(wait=False)
    try:
        assert ours.process.wait(30) != 0
    finally:
        ours.kill()
    for text in (f"{go.directory} has keys of the v2 API", "/dir/key", "--enable-v2"):
        assert text in ours.log(), ours.log_tail()
    with go:
        assert v2_api(go, "GET", "dir/key")["value"] == "v"
        v2_api(go, "DELETE", "dir?recursive=true")
        go.stop()
    with ours:
        assert [pair["value"] for pair in ours.all_keys()] == [b64(str(entries - 1))]


@pytest.mark.skipif(harness.go_version() >= (3, 6), reason="Go etcd 3.6 has no v2 API")
@pytest.mark.parametrize("way", ["log", "snapshot"])
def test_a_member_can_join_a_cluster_with_v2_keys(tmp_path, way):
    """The member keeps running, because the cluster may need its vote, and logs the name of such a key."""
    def extra(kind):
        return ["--snapshot-count", "10"] + (["--enable-v2"] if kind == "go" else [])

    with Cluster(tmp_path, ["go"], extra) as cluster:
        leader = cluster.members[0]
        v2_api(leader, "PUT", "key", value="v")
        # Go etcd 3.5 keeps the last 5000 entries for members that lag.
        with grpc.insecure_channel(leader.endpoint) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            for response in [put.future(b"\x0a\x01k\x12\x01v") for _ in range(5200 if way == "snapshot" else 40)]:
                response.result(timeout=60)
        joined = cluster.add("ours")
        harness.wait_for(lambda: "the cluster has keys of the v2 API" in joined.log())
        cluster.wait_equal()
        assert ("received and saved database snapshot" in joined.log() or way == "log")
