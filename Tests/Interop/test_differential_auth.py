"""Sends generated requests about users, roles and many overlapping permissions, and lets Go etcd judge the responses.

`differential_auth.json` has the verdicts of Go etcd 3.7.1. With ETCD_GO_PROGRAMS of 3.6 or newer, that release also judges live, and
the requests go into a mixed cluster. ETCD_DIFFERENTIAL_AUTH_SEEDS is the number of seeds for those runs. To record again, run this
file as a program, with ETCD_GO_PROGRAMS.

Our members refuse some grants that Go accepts. A Go member then proposes the grant, because ours must still apply it as Go does."""

import json
import os
import random
import tempfile
import zlib
from pathlib import Path

import pytest

import harness
from cluster import Cluster
from harness import b64
from test_differential import plain
from test_recovery import CTL, ctl

RECORDING = Path(__file__).with_name("differential_auth.json")
RECORDED_SEEDS = [1, 2]
LIVE_SEEDS = range(3, 3 + int(os.environ.get("ETCD_DIFFERENTIAL_AUTH_SEEDS", "1")))
FLAGS = ["--bcrypt-cost", "4"]
# The last two names look the same, and are different ones.
NAMES = ["a", "b", "", "a b\n", "caf\u00e9", "cafe\u0301"]
INVALID_RANGE = {"key": b64("b"), "range_end": b64("a")}

needs_newer_go = pytest.mark.skipif(harness.go_version() < (3, 6), reason="needs ETCD_GO_PROGRAMS of 3.6 or newer")


def grants(generator, role, count):
    """Fills a role of the user `app`. Its permissions begin at few keys, because the order of those with the same key is what differs."""
    keys = [f"k{number:02d}" for number in range(generator.choice([2, 3, 5, 8, 20]))]
    yield "root", "auth/role/add", {"name": role}
    yield "root", "auth/user/grant", {"user": "app", "role": role}
    for _ in range(count):
        key = generator.choice(keys)
        end = generator.choice(["", "\0", "a", key, "k04"] + [f"{key}/{letter}" for letter in "abcdefghijkl"])
        span = {"key": b64(key), "range_end": b64(end)}
        kind = generator.choice(["READ", "READ", "WRITE", "READWRITE"])
        chance = generator.random()
        if chance < 0.05:
            yield "root", "auth/role/revoke", {"role": role, **span}
        else:
            yield "app" if chance > 0.97 else "root", "auth/role/grant", {"name": role, "perm": {"permType": kind, **span}}
        yield "root", "auth/role/get", {"role": role}
        if generator.random() < 0.2:
            yield "app", generator.choice(["kv/put", "kv/range"]), {"key": b64(generator.choice(keys) + generator.choice(["", "/c", "/x"]))}
    yield "root", "auth/user/revoke", {"name": "app", "role": role}


def management(generator):
    user, role = generator.choice(NAMES), generator.choice(NAMES)
    permission = generator.choice([{}, {"perm": {}}, {"perm": INVALID_RANGE}, {"perm": {"key": b64("k")}}])
    additions = [
        ("auth/user/add", {"name": user, "options": {"no_password": True}}),
        ("auth/role/add", {"name": role}),
        ("auth/user/grant", {"user": user, "role": role}),
    ]
    others = [
        ("auth/user/delete", {"name": user}),
        ("auth/user/revoke", {"name": user, "role": role}),
        ("auth/user/get", {"name": user}),
        ("auth/user/list", {}),
        ("auth/role/delete", {"role": role}),
        ("auth/role/list", {}),
        ("auth/role/grant", {"name": role, **permission}),
    ]
    return "app" if generator.random() < 0.1 else "root", *generator.choice(additions * 2 + others)


def requests(seed):
    """The caller, path and body of each request."""
    generator = random.Random(seed)
    for number, count in enumerate([170, 70, 70]):
        yield from grants(generator, f"role{number}", count)
        for _ in range(25):
            yield management(generator)
    yield "root", "auth/status", {}


class Callers:
    """Enables authentication, and sends requests as `root` or `app`."""

    def __init__(self, members):
        self.tokens = {}
        steps = [("user/add", {"name": name, "password": "pw"}) for name in ("root", "app")]
        for path, body in steps + [("role/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {})]:
            status, answer = members[0].post(f"/v3/auth/{path}", body)
            assert status == 200, answer
        for member in members:
            for name in ("root", "app"):
                self.tokens[member.name, name] = member.post("/v3/auth/authenticate", {"name": name, "password": "pw"})[1]["token"]

    def send(self, member, caller, path, body):
        headers = {"Authorization": self.tokens[member.name, caller]}
        answer = plain(member.request(f"/v3/{path}", json.dumps(body).encode(), headers, timeout=60)[1])
        answer.pop("header", None)
        return answer


def verdict(answer):
    """A checksum, which keeps the recording small."""
    return f"{zlib.crc32(json.dumps(answer, sort_keys=True).encode()) & 0xFFFFFF:x}"


def responses(folder, seed, program):
    with harness.Member(folder, program=program, extra=FLAGS) as member:
        callers = Callers([member])
        return [callers.send(member, *request) for request in requests(seed)]


def keeps_more(role, granted):
    """Whether the role has a permission for the same range that allows more."""
    def span(permission):
        return permission["key"], permission.get("range_end", "")

    kinds = {other.get("permType", "READ") for other in role["perm"] if span(other) == span(granted)}
    return granted["permType"] != "READWRITE" and kinds != {granted["permType"]}


def our_responses(folder, seed):
    answers, refusals = [], 0
    with Cluster(folder, ("ours", "go"), FLAGS) as cluster:
        (ours, go), callers = cluster.members, Callers(cluster.members)
        for caller, path, body in requests(seed):
            answer = callers.send(ours, caller, path, body)
            is_refused = "keeps an earlier permission" in answer.get("message", "")
            if is_refused:
                answer, refusals = callers.send(go, caller, path, body), refusals + 1
            if path == "auth/role/grant" and not answer and "permType" in body["perm"]:
                assert keeps_more(callers.send(ours, "root", "auth/role/get", {"role": body["name"]}), body["perm"]) == is_refused, body
            answers.append(answer)
    assert refusals or seed not in RECORDED_SEEDS
    return answers


@pytest.mark.parametrize("seed", RECORDED_SEEDS)
def test_generated_requests_match_the_recording(tmp_path, seed):
    recorded = json.loads(RECORDING.read_text())["verdicts"][str(seed)].split()
    ours = our_responses(tmp_path, seed)
    for number, (request, answer, expected) in enumerate(zip(requests(seed), ours, recorded, strict=True)):
        assert verdict(answer) == expected, f"request {number}: {request}\nours {answer}"
    assert max(len(answer.get("perm", [])) for answer in ours) >= 100


@needs_newer_go
@pytest.mark.parametrize("seed", LIVE_SEEDS)
def test_generated_requests_match_go(tmp_path, seed):
    ours, theirs = our_responses(tmp_path, seed), responses(tmp_path / "go", seed, harness.go_program("etcd"))
    for number, (request, left, right) in enumerate(zip(requests(seed), ours, theirs, strict=True)):
        assert left == right, f"request {number}: {request}"


@needs_newer_go
@pytest.mark.parametrize("seed", LIVE_SEEDS)
def test_members_of_a_mixed_cluster_stay_equal(tmp_path, seed):
    with Cluster(tmp_path, ("ours", "go", "go"), FLAGS) as cluster:
        callers, choice = Callers(cluster.members), random.Random(seed).choice
        for request in requests(seed):
            callers.send(choice(cluster.members), *request)
        queries = [("auth/status", {}), ("auth/user/list", {}), ("auth/role/list", {})]
        queries += [("auth/role/get", {"role": role}) for role in NAMES + ["role0", "role1", "role2"]]
        queries += [("auth/user/get", {"name": name}) for name in NAMES]
        queries += [("kv/range", {"key": b64("\0"), "range_end": b64("\0")})]
        for query in queries:
            ours, *theirs = (callers.send(member, "root", *query) for member in cluster.members)
            assert theirs == [ours, ours], query
        assert ours["kvs"]
        assert "\netcd_server_skipped_entries_total 0\n" in cluster.members[0].get("/metrics")[1]["text"]


def test_an_invalid_permission_stays_out_of_the_log(tmp_path):
    """Go etcd before 3.5.8 would store it."""
    with Cluster(tmp_path, ("ours", "go")) as cluster:
        ours, go = cluster.members
        assert ours.post("/v3/auth/role/add", {"name": "r"})[0] == 200
        assert ours.post("/v3/auth/role/grant", {"name": "r", "perm": INVALID_RANGE})[1]["message"] == "etcdserver: invalid auth management"
        status, role = go.post("/v3/auth/role/get", {"role": "r"})
        assert status == 200 and "perm" not in role, role


@pytest.mark.skipif(harness.go_version() >= (3, 5, 8) or not CTL, reason="needs Go etcd before 3.5.8, and CTL_UNDER_TEST")
def test_check_upgrade_warns_of_a_stored_invalid_permission(tmp_path):
    with Cluster(tmp_path, ("go",)) as cluster:
        for path, body in ("add", {}), ("grant", {"perm": INVALID_RANGE}):
            assert cluster.members[0].post(f"/v3/auth/role/{path}", {"name": "r", **body})[0] == 200
        output = ctl(cluster, "check", "upgrade", "--to", "3.5")
        assert "WARN  permissions" in output and 'role "r" from "b" to "a"' in output
        ctl(cluster, "role", "revoke-permission", "r", "b", "a")
        assert "PASS  permissions" in ctl(cluster, "check", "upgrade", "--to", "3.5")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        answers = {seed: responses(Path(temporary) / str(seed), seed, harness.go_program("etcd")) for seed in RECORDED_SEEDS}
    verdicts = {seed: " ".join(map(verdict, values)) for seed, values in answers.items()}
    RECORDING.write_text(json.dumps({"etcd": ".".join(map(str, harness.go_version())), "verdicts": verdicts}, indent=1) + "\n")
