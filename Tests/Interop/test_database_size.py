"""Tests the size of the database file after a compaction. The file hardly grows, and the member reports the free space at once,
because tools use it to decide whether to defragment. A file with much free space becomes smaller by itself."""

import json
import random

import grpc

import harness
from harness import b64

KEYS, ROUNDS, PER_TXN = 1000, 20, 100
VALUE = b64("v" * 1000)


def sizes(member):
    status, answer = member.post("/v3/maintenance/status", {})
    assert status == 200
    return int(answer["dbSize"]), int(answer["dbSizeInUse"])


def reported(member, revision):
    """The fields of the log line about the finished compaction of this revision."""
    for line in member.log().splitlines():
        if "finished scheduled compaction" in line:
            fields = json.loads(line)
            if fields["compact-revision"] == revision:
                return fields
    return None


def test_a_compaction_keeps_the_file_size_and_reports_free_space(tmp_path):
    rng = random.Random(1)
    with harness.Member(tmp_path / "ours") as member:
        for _ in range(ROUNDS):
            keys = [f"key-{number:05}" for number in rng.sample(range(KEYS), KEYS)]
            for start in range(0, KEYS, PER_TXN):
                puts = [{"requestPut": {"key": b64(key), "value": VALUE}} for key in keys[start:start + PER_TXN]]
                status, answer = member.post("/v3/kv/txn", {"success": puts})
                assert status == 200, answer
        revision = int(answer["header"]["revision"])
        # A physical compaction gets its response when everything written so far is in the file.
        assert member.post("/v3/kv/compaction", {"revision": "1", "physical": True})[0] == 200
        before, _ = sizes(member)
        assert member.post("/v3/kv/compaction", {"revision": str(revision), "physical": True})[0] == 200
        after, in_use = sizes(member)
        assert before <= after <= before * 1.05
        harness.wait_for(lambda: reported(member, revision))
        assert reported(member, revision)["current-db-size-in-use-bytes"] == in_use
        assert member.post("/v3/maintenance/defragment", {})[0] == 200
        dense, _ = sizes(member)
        assert dense * 0.9 <= in_use <= dense * 1.2, "nothing was written in between"


def put_large(member, count):
    """Puts megabytes through gRPC, because JSON would take much longer."""
    with grpc.insecure_channel(member.endpoint) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        for number in range(count):
            # A `PutRequest`: the key (field 1) with 7 bytes, and the value (field 2) with 1,000,000, encoded in three bytes.
            put(b"\x0a\x07key-%03d\x12\xc0\x84\x3d" % number + b"x" * 1_000_000, timeout=30)


def test_free_space_returns_to_the_disk_and_go_continues_with_the_file(tmp_path):
    """No client writes while pages are moved. The member is killed before or after the file is cut, and Go etcd uses the result."""
    full = 100_000_000
    # The kill can come at any size, and a start decides anew whether to shrink. With this quota, 20 MB of free space are enough for that,
    # which each size above the bounds below has. With the default of 64 MB, a database of 50 to 72 MB would keep its size.
    extra = harness.ceiling() + ["--auto-shrink-free-percent", "50", "--quota-backend-bytes", str(2 * full)]
    file = tmp_path / "data" / "member" / "snap" / "db"
    with harness.Member(tmp_path / "data", extra=extra) as ours:
        put_large(ours, 100)
        status, answer = ours.post("/v3/kv/deleterange", {"key": b64("key-000"), "range_end": b64("key-095")})
        assert status == 200
        assert ours.post("/v3/kv/compaction", {"revision": answer["header"]["revision"], "physical": True})[0] == 200
        harness.wait_for(lambda: sizes(ours)[0] < full * 0.9, 60)
        ours.kill()
        ours.start()
        # The file keeps up to two steps of 16 MiB more than it needs.
        harness.wait_for(lambda: ours.put("small", "x") and file.stat().st_size < full * 0.6 and sizes(ours)[0] < full / 2, 60)
        expected = ours.hashkv()
        ports = (ours.client, ours.peer)
        ours.stop()
    with harness.Member(tmp_path / "data", program=harness.go_program("etcd"), ports=ports) as go:
        assert go.hashkv() == expected
        put_large(go, 30)
        expected = go.hashkv()
        go.stop()
    with harness.Member(tmp_path / "data", extra=extra, ports=ports) as ours:
        assert ours.hashkv() == expected
