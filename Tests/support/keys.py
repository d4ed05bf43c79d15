"""Runs the commands of etcdctl that read keys from any source, and makes stores for them."""

import json
import subprocess

from test_etcdctl_ours import OURS, environment
from test_undo import write

NAMES = [b"a", b"b", b"c", b"", b"x,y", b"\xff", b"\x1b[2J", "ü".encode(), b"\0", b'"\\\n']
TEXTS = [b"", b"text\r\n\t", "\ufeffé😀\u202e\U0010fe80".encode(), b'{"a":[1]}', b"\xed\xa0\x80", "\ufeff😀".encode()]


def run(member, *words, code=0, stdin=b""):
    """Without a member, the endpoint is a socket that does not exist."""
    endpoint = member.endpoint if member else "unix://no-member:0"
    command = [OURS, f"--endpoints={endpoint}", *map(str, words)]
    got = subprocess.run(command, input=stdin, capture_output=True, timeout=120, env=environment())
    assert got.returncode == code, (words, got.stderr)
    return got


def parsed(member, *words, **more):
    return json.loads(run(member, *words, "-w", "json", **more).stdout)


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
