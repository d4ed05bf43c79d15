"""Sends generated requests with odd names and unknown fields, which only gRPC can carry, and lets Go etcd judge them.

`differential_encodings.json` has the verdicts of Go etcd 3.7.1. With ETCD_GO_PROGRAMS of 3.7, that release also judges live. The mixed
clusters work with every release, and each lets other requests into the log. ETCD_DIFFERENTIAL_AUTH_SEEDS is the number of seeds for
those runs. To record again, run this file as a program, with PYTHONPATH=Tests and ETCD_GO_PROGRAMS.

Left out are clusters with both Go etcd 3.7 and an older release, because each ends at entries that the other proposes."""

import json
import random
import tempfile
from pathlib import Path

import grpc
import pytest

import boltfile
import harness
from cluster import Cluster
from support.rpc import field, fields, varint
from test_differential_auth import FLAGS, LIVE_SEEDS, RECORDED_SEEDS, verdict

RECORDING = Path(__file__).with_name("differential_encodings.json")
# Two look the same. The last three become equal if bytes that are not UTF-8 are replaced.
NAMES = [b"a\0\n", "caf\u00e9".encode(), "cafe\u0301".encode(), "caf\ufffd".encode(), b"caf\xe9", b"caf\xe8"]
QUERIES = [("Auth/AuthStatus", b""), ("Auth/UserList", b""), ("Auth/RoleList", b""), ("KV/Range", field(1, b"\0") + field(2, b"\0"))]
NAMED_QUERIES = [(method, field(1, name)) for method in ("Auth/UserGet", "Auth/RoleGet") for name in NAMES]


def tag(number, wire_type):
    return varint(number << 3 | wire_type)


def groups(depth):
    return tag(99, 3) * depth + tag(99, 4) * depth


def overlong(number):
    """A varint of ten bytes that has bits beyond the 64th."""
    return bytes(number >> shift & 0x7F | 0x80 for shift in range(0, 63, 7)) + b"\x7e"


UNKNOWN_FIELDS = [
    # Every release accepts these.
    field(15, b"\xff"), field(99, 1), tag(99, 1) + bytes(8), tag(2**29 - 1, 5) + bytes(4), groups(20),
    # Only 3.7 accepts known fields of another type.
    tag(1, 5) + bytes(4), tag(2, 1) + bytes(8), tag(1, 3) + tag(1, 4), tag(3, 5) + bytes(4),
    # Only older releases accept these.
    tag(99, 3) + tag(98, 4), tag(99, 3) + field(0, 1) + tag(99, 4), field(2**29, 1), field(2**32 + 99, 1), groups(10_002),
    # None accepts these.
    tag(99, 4), tag(99, 7), field(0, 1),
]
# In rare requests, our members judge these differently from 3.7; see PARITY.md.
EXTREME_FIELDS = [
    groups(10_001), tag(99, 3) + field(2**30, 1) + tag(99, 4), tag(99, 0) + overlong(1), tag(99, 2) + overlong(1) + b"x",
    overlong(99 << 3) + b"\0",
]


def plain_request(generator):
    """A method and its request. A message is a list of field numbers and values. No password is hashed, which can take long on a
    busy machine."""
    user, role, key = generator.choice(NAMES), generator.choice(NAMES), generator.choice([b"a", b"b", b"\xff"])
    put, lease = [(1, key), (2, generator.randbytes(3))], generator.randrange(1, 4)
    additions = [
        ("Auth/UserAdd", [(1, user), (2, b"pw"), (3, [(1, 1)])]),
        ("Auth/RoleAdd", [(1, role)]),
        ("Auth/UserGrantRole", [(1, user), (2, role)]),
        ("Auth/RoleGrantPermission", [(1, role), (2, [(1, generator.randrange(3)), (2, key)])]),
        ("KV/Put", put),
        ("KV/Txn", [(1, [(3, key), (4, 0)]), (2, [(2, put)]), (3, [(4, [(2, [(3, [(1, key)])])])])]),
    ]
    others = [
        ("Auth/UserDelete", [(1, user)]),
        ("Auth/UserChangePassword", [(1, user), (3, generator.choice(NAMES))]),
        ("Auth/UserRevokeRole", [(1, user), (2, role)]),
        ("Auth/UserGet", [(1, user)]),
        ("Auth/RoleDelete", [(1, role)]),
        ("Auth/RoleRevokePermission", [(1, role), (2, key)]),
        ("Auth/RoleGet", [(1, role)]),
        ("KV/DeleteRange", [(1, key)]),
        ("KV/Put", put + [(3, lease)]),
        ("Lease/LeaseGrant", [(1, 100_000), (2, lease)]),
        ("Lease/LeaseRevoke", [(1, lease)]),
    ]
    return generator.choice(additions * 3 + others)


def encode(generator, message, unknown, chance=0.6):
    parts = [field(number, encode(generator, value, unknown, 0.25) if isinstance(value, list) else value) for number, value in message]
    if generator.random() < chance:
        parts.insert(generator.randrange(len(parts) + 1), generator.choice(unknown))
    return b"".join(parts)


def requests(seed, extremes_in="KV/"):
    generator = random.Random(seed)
    for _ in range(400):
        method, message = plain_request(generator)
        yield method, encode(generator, message, UNKNOWN_FIELDS + (EXTREME_FIELDS if method.startswith(extremes_in) else []))
    yield from QUERIES + NAMED_QUERIES


def connect(member):
    return grpc.insecure_channel(member.endpoint, [("grpc.enable_http_proxy", 0)])


def send(channel, method, request, token=None):
    """The revision and the fields of the response, or the text of the error."""
    try:
        response = channel.unary_unary(f"/etcdserverpb.{method}")(request, timeout=60, metadata=[("token", token)] if token else [])
    except grpc.RpcError as error:
        assert error.code() != grpc.StatusCode.DEADLINE_EXCEEDED, method
        return "malformed" if error.code() == grpc.StatusCode.INTERNAL else f"{error.code().name} {error.details()}"
    (_, header), *rest = fields(response)
    return [dict(fields(header)).get(3), *rest]


def verdicts(folder, seed, program=None):
    with harness.Member(folder, program=program, extra=FLAGS) as member, connect(member) as channel:
        return [verdict(repr(send(channel, *request))) for request in requests(seed)]


def compare(folder, seed, expected):
    with harness.Member(folder, extra=FLAGS) as member, connect(member) as channel:
        for number, ((method, request), theirs) in enumerate(zip(requests(seed), expected, strict=True)):
            ours = send(channel, method, request)
            assert verdict(repr(ours)) == theirs, f"request {number}: {method} {request[:200].hex()}, {len(request)} bytes\nours {ours}"


def auth_rows(member):
    """Without the options of users, in which Go etcd keeps unknown fields."""
    buckets = boltfile.BoltFile(boltfile.database(member.directory)).buckets()
    return buckets["authRoles"], {name: [one for one in fields(row) if one[0] != 4] for name, row in buckets["authUsers"].items()}


@pytest.mark.parametrize("seed", RECORDED_SEEDS)
def test_generated_requests_match_the_recording(tmp_path, seed):
    compare(tmp_path / "ours", seed, json.loads(RECORDING.read_text())["verdicts"][str(seed)].split())


@pytest.mark.skipif(harness.go_version() < (3, 7), reason="needs ETCD_GO_PROGRAMS of 3.7")
@pytest.mark.parametrize("seed", LIVE_SEEDS)
def test_generated_requests_match_go(tmp_path, seed):
    compare(tmp_path / "ours", seed, verdicts(tmp_path / "go", seed, harness.go_program("etcd")))


@pytest.mark.parametrize("seed", LIVE_SEEDS)
def test_members_of_a_mixed_cluster_stay_equal(tmp_path, seed):
    with Cluster(tmp_path, ("ours", "go"), FLAGS) as cluster:
        ours, go = cluster.members
        with connect(ours) as left, connect(go) as right:
            choice = random.Random(seed).choice
            for request in requests(seed, extremes_in=""):
                send(choice([left, right, right]), *request)
            for query in QUERIES:
                assert send(left, *query) == send(right, *query), query
        assert "\netcd_server_skipped_entries_total 0\n" in ours.get("/metrics")[1]["text"]
        cluster.wait_equal()
        for member in cluster.members:
            member.stop()
        # Only the rows show the users and roles whose names a client of ours cannot send.
        assert auth_rows(ours) == auth_rows(go) and all(auth_rows(ours))
    with harness.Member(go.directory, extra=["--force-new-cluster"]) as moved, connect(moved) as channel:
        assert [name for _, name in send(channel, "Auth/RoleList", b"")[1:]] == sorted(auth_rows(ours)[0])


def test_users_with_similar_names_keep_their_own_permissions_and_tokens(tmp_path):
    names = NAMES[1:] if harness.go_version() < (3, 7) else NAMES[1:4]
    with Cluster(tmp_path, ("ours", "go"), FLAGS) as cluster, connect(cluster.members[0]) as ours:
        with connect(cluster.members[1]) as go:
            for name in [b"root", *names]:
                send(go, "Auth/UserAdd", field(1, name) + field(2, b"pw"))
                send(go, "Auth/RoleAdd", field(1, name))
                send(go, "Auth/UserGrantRole", field(1, name) + field(2, name))
                send(go, "Auth/RoleGrantPermission", field(1, name) + field(2, field(1, 2) + field(2, name)))
            send(go, "Auth/AuthEnable", b"")
            tokens = {name: send(go, "Auth/Authenticate", field(1, name) + field(2, b"pw"))[1][1].decode() for name in [b"root", *names]}
            send(go, "Auth/UserDelete", field(1, names[0]), tokens[b"root"])
            assert send(ours, *QUERIES[0], tokens[b"root"]) == send(go, *QUERIES[0], tokens[b"root"])
            for channel in go, ours:
                for name in names[1:]:
                    assert [key for key in names if isinstance(send(channel, "KV/Put", field(1, key), tokens[name]), list)] == [name]
            assert send(ours, *QUERIES[-1], tokens[b"root"]) == send(go, *QUERIES[-1], tokens[b"root"])


def test_deep_transactions_of_a_go_member_are_applied(tmp_path):
    with Cluster(tmp_path, ("ours", "go"), ["--max-txn-ops", "5000"]) as cluster, connect(cluster.members[1]) as go:
        for levels in 149, 1500:
            txn = field(2, field(2, field(1, b"%d" % levels)))
            for _ in range(levels):
                txn = field(2, field(4, txn))
            send(go, "KV/Txn", txn)
        ours, theirs = (member.all_keys() for member in cluster.members)
        assert ours == theirs and len(ours) == 2


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        recorded = {seed: " ".join(verdicts(Path(temporary) / str(seed), seed, harness.go_program("etcd"))) for seed in RECORDED_SEEDS}
    RECORDING.write_text(json.dumps({"etcd": ".".join(map(str, harness.go_version())), "verdicts": recorded}, indent=1) + "\n")
