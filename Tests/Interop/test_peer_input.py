"""Bad input on the peer port: the member refuses it with etcd's status and message, and keeps running."""

import os
import random
import socket
import struct
import urllib.request

import pytest

import harness

GOOD = {"X-Server-Version": "3.7.1", "X-Min-Cluster-Version": "3.0.0", "X-Server-From": "abc"}


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    """One member for all tests of this file; each test checks that it still runs."""
    with harness.Member(tmp_path_factory.mktemp("peer") / "data") as member:
        with urllib.request.urlopen(f"http://127.0.0.1:{member.peer}/members") as answer:
            member.cluster = answer.headers["X-Etcd-Cluster-ID"]
        member.id = int(member.post("/v3/maintenance/status", {})[1]["header"]["member_id"])
        yield member


def raw(member, data, half=False):
    """Sends bytes and returns the response, up to the end of the connection or of a response with a known length."""
    with socket.create_connection(("127.0.0.1", member.peer), timeout=10) as connection:
        try:
            connection.sendall(data)
            if half:
                connection.shutdown(socket.SHUT_WR)
        except OSError:
            pass
        received = b""
        try:
            while piece := connection.recv(65536):
                received += piece
                head, found, body = received.partition(b"\r\n\r\n")
                for line in head.lower().split(b"\r\n") if found else []:
                    if line.startswith(b"content-length:") and len(body) >= int(line.split(b":")[1]):
                        return received
                if found and head.startswith(b"HTTP/1.1 204"):
                    return received
        except OSError:
            pass
        return received


def ask(member, method, path, headers=(), body=b"", length=None, half=False):
    lines = [f"{method} {path} HTTP/1.1", "Host: peer", f"Content-Length: {len(body) if length is None else length}"]
    lines += [f"{name}: {value}" for name, value in dict(headers).items()]
    received = raw(member, "\r\n".join(lines).encode() + b"\r\n\r\n" + body, half)
    head, _, text = received.partition(b"\r\n\r\n")
    return (int(head.split()[1]) if head else None), text.strip()


def varint(number):
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes(out + bytes([number]))


def message(member, kind=8, to=None, sender=0xabc):
    """A Raft message, by default a heartbeat."""
    return (b"\x08" + varint(kind) + b"\x10" + varint(member.id if to is None else to) + b"\x18" + varint(sender)
            + b"\x20\x01")


ROWS = [
    # name, method, path, changed headers, body, status, words
    ("wrong method", "GET", "/raft", {}, b"", 405, None),
    ("wrong method for streams", "POST", "/raft/stream/message/abc", {}, b"", 405, None),
    ("wrong method for snapshots", "GET", "/raft/snapshot", {}, b"", 405, None),
    ("another cluster's message", "POST", "/raft", {"X-Etcd-Cluster-ID": "1"}, b"x", 412, b"cluster ID mismatch"),
    ("another cluster's stream", "GET", "/raft/stream/message/abc", {"X-Etcd-Cluster-ID": "1"}, b"", 412, b"cluster ID mismatch"),
    ("another cluster's snapshot", "POST", "/raft/snapshot", {"X-Etcd-Cluster-ID": "1"}, b"x", 412, b"cluster ID mismatch"),
    ("no cluster", "POST", "/raft", {"X-Etcd-Cluster-ID": None}, b"x", 412, b"cluster ID mismatch"),
    ("an old version", "POST", "/raft", {"X-Server-Version": "2.0.0"}, b"x", 412, b"incompatible version"),
    ("no version", "POST", "/raft", {"X-Server-Version": None}, b"x", 412, b"incompatible version"),
    ("an invalid version", "POST", "/raft", {"X-Server-Version": "three"}, b"x", 412, b"incompatible version"),
    ("a newer version", "GET", "/raft/stream/msgappv2/abc", {"X-Min-Cluster-Version": "9.0.0"}, b"", 412, b"incompatible version"),
    ("an unknown kind of stream", "GET", "/raft/stream/other/abc", {}, b"", 404, b"invalid path"),
    ("no sender", "GET", "/raft/stream/message/", {}, b"", 404, None),
    ("an invalid sender", "GET", "/raft/stream/message/xyz", {}, b"", 404, b"invalid from"),
    ("a sender of more than 64 bits", "GET", "/raft/stream/message/1" + "0" * 16, {}, b"", 404, b"invalid from"),
    ("an unknown sender", "GET", "/raft/stream/message/abc", {}, b"", 404, b"error sender not found"),
    ("random bytes", "POST", "/raft", {}, b"\xff" * 50, 400, b"error unmarshalling raft message"),
    ("a truncated message", "POST", "/raft", {}, b"\x08\x08\x10", 400, b"error unmarshalling raft message"),
    ("a field longer than the message", "POST", "/raft", {}, b"\x3a\xff\xff\xff\xff\x0f", 400, b"error unmarshalling raft message"),
    ("a snapshot without its message", "POST", "/raft/snapshot", {}, b"\x00" * 3, 400, None),
    ("a snapshot with an enormous message", "POST", "/raft/snapshot", {}, struct.pack(">Q", 1 << 62) + b"x", 400, None),
    ("a snapshot with an invalid message", "POST", "/raft/snapshot", {}, struct.pack(">Q", 4) + b"\xff" * 4, 400, None),
    ("an unknown path", "GET", "/raft/other", {}, b"", 404, None),
    ("promotion of an unknown member", "POST", "/members/promote/7", {}, b"", 404, None),
    ("promotion of an invalid member", "POST", "/members/promote/x", {}, b"", 404, None),
    ("an invalid renewal", "POST", "/leases", {}, b"\xff", 400, b"error unmarshalling request"),
    ("an unknown lease", "POST", "/leases", {}, b"\x08\x07", 404, b"lease not found"),
    ("a long renewal", "POST", "/leases", {}, b"x" * 70000, 413, None),
    ("a very long renewal", "POST", "/leases", {}, b"x" * (2 << 20), 413, None),
    ("hashes with an incomplete request", "GET", "/members/hashkv", {}, b"{", 400, b"error unmarshalling request"),
    ("hashes at a revision in quotes", "GET", "/members/hashkv", {}, b'{"revision":"1"}', 400, b"error unmarshalling request"),
    ("hashes at a fractional revision", "GET", "/members/hashkv", {}, b'{"revision":1.5}', 400, b"error unmarshalling request"),
    ("hashes with a list as the request", "GET", "/members/hashkv", {}, b"[]", 400, b"error unmarshalling request"),
    ("another cluster, incomplete", "GET", "/members/hashkv", {"X-Etcd-Cluster-ID": "1"}, b"{", 412, b"cluster ID mismatch"),
    ("another cluster's hashes", "GET", "/members/hashkv", {"X-Etcd-Cluster-ID": "1"}, b"{}", 412, b"cluster ID mismatch"),
]


@pytest.mark.parametrize("method,path,changed,body,status,words", [row[1:] for row in ROWS], ids=[row[0] for row in ROWS])
def test_invalid_requests_are_refused(target, method, path, changed, body, status, words):
    headers = {**GOOD, "X-Etcd-Cluster-ID": target.cluster, **changed}
    got, text = ask(target, method, path, {name: value for name, value in headers.items() if value is not None}, body)
    assert got == status
    assert words is None or text == words
    assert target.process.poll() is None


def test_misaddressed_and_local_messages_do_not_reach_raft(target):
    headers = {**GOOD, "X-Etcd-Cluster-ID": target.cluster}
    assert ask(target, "POST", "/raft", headers, message(target, to=7)) == (
        403, b'{"message":"cannot process message to mismatch member"}')
    # Messages that only a member's own threads may send are accepted but not passed to Raft.
    before = target.post("/v3/maintenance/status", {})[1]["raftTerm"]
    for kind in (0, 1, 10, 11, 12, 19, 20, 21, 22):
        assert ask(target, "POST", "/raft", headers, message(target, kind=kind))[0] == 204
    target.put("still", "here")
    assert target.post("/v3/maintenance/status", {})[1]["raftTerm"] == before


def test_an_entry_that_cannot_be_applied_is_logged_and_counted(target):
    assert "\netcd_server_skipped_entries_total 0\n" in target.get("/metrics")[1]["text"]
    # A proposal of one entry, whose request to add a role ends within the name.
    data = varint(1200 << 3 | 2) + b"\x03\x0a\x05r"
    entry = b"\x22" + varint(len(data)) + data
    proposal = b"\x08\x02\x10" + varint(target.id) + b"\x18" + varint(0xabc) + b"\x3a" + varint(len(entry)) + entry
    assert ask(target, "POST", "/raft", {**GOOD, "X-Etcd-Cluster-ID": target.cluster}, proposal)[0] == 204
    harness.wait_for(lambda: "\netcd_server_skipped_entries_total 1\n" in target.get("/metrics")[1]["text"], 30)
    harness.wait_for(lambda: "an entry of the log could not be read" in target.log(), 30)
    target.put("still", "served")


def test_incomplete_requests_do_no_harm(target):
    headers = {**GOOD, "X-Etcd-Cluster-ID": target.cluster}
    for path in ("/raft", "/raft/snapshot", "/leases", "/members/hashkv"):
        ask(target, "POST", path, headers, b"\x08", length=1 << 30, half=True)
    # No message may have the announced length, so the member does not wait for the body.
    ask(target, "POST", "/raft", headers, b"\x08", length=1 << 40, half=True)
    for junk in (b"GET", b"GET /raft HTTP/1.1\r\n" + b"a: b\r\n" * 20000 + b"\r\n", b"\x16\x03\x01\x02\x00\x01", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"):
        raw(target, junk, half=True)
    target.put("still", "here")


def test_random_bytes_do_no_harm(target):
    """Random bytes instead of a request, as a message, as a snapshot, and within a valid message."""
    seed = int(os.environ.get("ETCD_FAULT_SEED", "11"))
    generator = random.Random(seed)
    headers = {**GOOD, "X-Etcd-Cluster-ID": target.cluster}
    for _ in range(60):
        data = generator.randbytes(generator.randrange(1, 3000))
        kind = generator.randrange(4)
        if kind == 0:
            with socket.create_connection(("127.0.0.1", target.peer)) as connection:
                connection.sendall(data)
        elif kind == 1:
            status, _ = ask(target, "POST", "/raft", headers, data)
            assert status in (204, 400, 403), f"seed {seed}"
        elif kind == 2:
            status, _ = ask(target, "POST", "/raft/snapshot", headers, struct.pack(">Q", len(data) // 2) + data)
            assert status in (400, 403, 405, 500), f"seed {seed}"
        else:
            # A valid message with one damaged byte.
            whole = bytearray(message(target, kind=generator.choice([3, 4, 8, 9])))
            whole[generator.randrange(len(whole))] = generator.randrange(256)
            ask(target, "POST", "/raft", headers, bytes(whole))
    assert target.process.poll() is None
    # The damage may produce a heartbeat of a later term. The member then follows its sender until the next election, and
    # writes are lost meanwhile.
    put = {"key": harness.b64("still"), "value": harness.b64("here")}
    harness.wait_for(lambda: target.post("/v3/kv/put", put)[0] == 200, seconds=60)


def test_requests_of_another_cluster_take_no_memory(target):
    """The member does not keep the body, here of 200 MB."""
    def resident():
        with open(f"/proc/{target.process.pid}/statm") as file:
            return int(file.read().split()[1]) * 4096

    before = resident()
    with socket.create_connection(("127.0.0.1", target.peer), timeout=10) as connection:
        head = f"POST /raft HTTP/1.1\r\nHost: peer\r\nX-Etcd-Cluster-ID: 1\r\nContent-Length: {200 << 20}\r\n\r\n"
        connection.sendall(head.encode())
        try:
            for _ in range(100):
                connection.sendall(b"x" * (1 << 20))
        except OSError:
            pass
        assert resident() - before < 50 << 20
    target.put("still", "here")
