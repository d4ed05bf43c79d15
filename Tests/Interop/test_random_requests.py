"""Sends random requests to every RPC, with extreme numbers. The member must answer each of them and stay alive."""

import os
import pathlib
import random
import re

import grpc
import harness
from support.rpc import field

SEED = int(os.environ.get("ETCD_RANDOM_REQUESTS_SEED", "1"))
COUNT = int(os.environ.get("ETCD_RANDOM_REQUESTS", "800"))
PROTOS = pathlib.Path(__file__).parents[2] / "Protos/etcd"
FILES = [
    "api/mvccpb/kv.proto", "api/authpb/auth.proto", "api/etcdserverpb/rpc.proto",
    "server/etcdserver/api/v3lock/v3lockpb/v3lock.proto", "server/etcdserver/api/v3election/v3electionpb/v3election.proto",
]
# With authentication, an alarm or more members, nearly all later requests would only be refused.
SKIPPED = {"AuthEnable", "Alarm", "MemberAdd", "MemberRemove"}
LARGEST = (1 << 63) - 1
NUMBERS = [0, 1, 2, 3, 5, -1, -2, LARGEST, LARGEST - 1, -LARGEST, -LARGEST - 1, 1 << 31, 1 << 32, 1 << 62, 9_000_000_000, 9_223_372_036]
TEXTS = [b"", b"\0", b"a", b"b", b"c", b"root", b"/a/b/", b"x" * 300]


def schema():
    """The fields of each message as (number, type, is repeated), and all methods as (path, takes a stream, request)."""
    messages, methods = {}, []
    for name in FILES:
        package, opened = "", []
        for line in (PROTOS / name).read_text().splitlines():
            line = line.split("//")[0].strip()
            if found := re.match(r"package ([\w.]+);", line):
                package = found[1]
            elif found := re.match(r"(message|enum|oneof|service) (\w+) \{", line):
                opened.append((found[1], found[2]))
                if found[1] == "message":
                    messages[found[2]] = []
            elif found := re.match(r"rpc (\w+)\((stream )?([\w.]+)\)", line):
                if found[1] not in SKIPPED:
                    methods.append((f"/{package}.{opened[-1][1]}/{found[1]}", bool(found[2]), found[3].split(".")[-1]))
            elif found := re.match(r"(repeated )?([\w.]+) \w+ = (\d+)", line):
                owner = [name for kind, name in opened if kind == "message"][-1]
                messages[owner].append((int(found[3]), found[2].split(".")[-1], bool(found[1])))
            if line.endswith("}") and opened:
                opened.pop()
    return messages, methods


def message(messages, name, rng, depth=0):
    encoded = b""
    for number, kind, is_repeated in messages[name]:
        if rng.random() < (0.35 if depth < 3 else 0.75):
            continue
        for _ in range(rng.randrange(4) if is_repeated else 1):
            if kind in messages:
                encoded += field(number, message(messages, kind, rng, depth + 1)) if depth < 6 else b""
            elif kind in ("string", "bytes"):
                encoded += field(number, rng.choice(TEXTS))
            else:
                # An enum or a bool, if it is none of the numeric types.
                encoded += field(number, rng.choice(NUMBERS if "int" in kind else range(6)) & (1 << 64) - 1)
    return encoded


def test_the_member_survives(tmp_path):
    messages, methods = schema()
    assert len(messages) > 90 and len(methods) > 40
    rng = random.Random(SEED)
    with harness.Member(tmp_path / "data") as member, grpc.insecure_channel(member.endpoint) as channel:
        for step in range(COUNT):
            path, is_stream, request = rng.choice(methods)
            bodies = [message(messages, request, rng) for _ in range(3 if is_stream else 1)]
            call = channel.stream_stream if is_stream else channel.unary_stream
            try:
                # Watches, locks and elections wait until the timeout.
                for _ in call(path)(iter(bodies) if is_stream else bodies[0], timeout=0.05):
                    pass
            except grpc.RpcError as error:
                described = f"seed {SEED}, request {step}: {path} {[body.hex() for body in bodies]}"
                assert error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL), f"{described}: {error.details()}"
        assert member.process.poll() is None
        member.put("a", "1")
