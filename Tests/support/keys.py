"""Runs etcdctl, and makes stores for its commands that read and bring back keys."""

import base64
import json
import os
import subprocess

import pytest

import harness

OURS = os.environ.get("CTL_UNDER_TEST", "")
both = pytest.mark.parametrize("kind", ["ours", "go"])
NAMES = [b"a", b"b", b"c", b"", b"x,y", b"\xff", b"\x1b[2J", "ü".encode(), b"\0", b'"\\\n']
TEXTS = [b"", b"text\r\n\t", "\ufeffé😀\u202e\U0010fe80".encode(), b'{"a":[1]}', b"\xed\xa0\x80", "\ufeff😀".encode()]


def environment(**more):
    """The environment without the variables of these tests, because etcdctl would warn of them."""
    kept = {key: value for key, value in harness.clean_environment().items() if not key.startswith("ETCDCTL_")}
    return {**kept, **more}


def call(program, member, *words, stdin=None, timeout=60, **variables):
    endpoints = [] if "ETCDCTL_ENDPOINTS" in variables else ["--endpoints", member if isinstance(member, str) else member.endpoint]
    return subprocess.run(
        [program, *endpoints, *words], input=stdin if stdin is not None else "", text=True, errors="surrogateescape",
        capture_output=True, timeout=timeout, env=environment(**variables))


def run(member, *words, code=0, stdin=b""):
    """Without a member, the endpoint is a socket that does not exist."""
    endpoint = member.endpoint if member else "unix://no-member:0"
    command = [OURS, f"--endpoints={endpoint}", *map(str, words)]
    got = subprocess.run(command, input=stdin, capture_output=True, timeout=120, env=environment())
    assert got.returncode == code, (words, got.stderr)
    return got


def parsed(member, *words, **more):
    return json.loads(run(member, *words, "-w", "json", **more).stdout)


def start(folder, kind="ours", *flags):
    # A short election timeout lets the member serve sooner.
    extra = ["--heartbeat-interval=10", "--election-timeout=100", *flags]
    return harness.Member(folder / "data", program=None if kind == "ours" else harness.go_program("etcd"), extra=extra)


def encoded(data):
    return base64.b64encode(data).decode()


def write(member, changes, lease=0):
    """Makes one revision and returns it. The value None deletes a key."""
    operations = [
        {"request_delete_range": {"key": encoded(key)}} if value is None
        else {"request_put": {"key": encoded(key), "value": encoded(value), "lease": lease}} for key, value in changes.items()]
    status, body = member.post("/v3/kv/txn", {"success": operations})
    assert status == 200, body
    return int(body["header"]["revision"])


def delete(member, prefix):
    return parsed(member, "del", "--prefix", prefix)["header"]["revision"]


def compact(member, revision):
    assert member.post("/v3/kv/compaction", {"revision": revision, "physical": True})[0] == 200


def state(member):
    return {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in member.all_keys()}


def left(report):
    return {base64.b64decode(line["key"]): line["reason"] for line in report["keys"] if line["action"] == "leave"}


def undo(member, *words, **variables):
    got = call(OURS, member, "undo", "-w", "json", *map(str, words), **variables)
    assert got.stdout, got.stderr
    report = json.loads(got.stdout)
    assert "error" not in report and got.returncode == (1 if left(report) else 0), got.stderr
    assert report["left"] == len(left(report))
    return report


def refusal(member, *words, code=1, **variables):
    got = call(OURS, member, *map(str, words), **variables)
    assert (got.returncode, got.stdout) == (code, ""), got.stderr
    return got.stderr


def fill(member, generator):
    """Puts and deletes keys of any bytes, some with the lease 7. Returns the last revision."""
    member.post("/v3/lease/grant", {"ID": 7, "TTL": 3600})
    for step in range(25):
        keys = [b"/" + b"/".join(generator.choices(NAMES, [9, 9, 3] + [1] * 7, k=generator.randint(1, 3))) for _ in range(6)]
        changes = {key: generator.choice([None, None, generator.randbytes(300), *TEXTS]) for key in keys}
        revision = write(member, changes | {b"step": b"%d" % step}, generator.choice([0, 0, 7]))
    return revision


def message(*fields):
    """Protobuf from pairs of a number and a value, each below 128."""
    return b"".join(
        bytes([number << 3, value]) if isinstance(value, int) else bytes([number << 3 | 2, len(value)]) + value for number, value in fields)


def kubernetes_object(kind, *fields):
    return b"k8s\0" + message((1, message((1, b"v1"), (2, kind))), (2, message(*fields)))
