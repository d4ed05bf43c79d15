"""What an operator does with the tools and with members that run with `auto`."""

import contextlib
import subprocess
from pathlib import Path

import harness
from cluster import retry
from support.members import RIGHT, wait_served
from test_auto import listed, start, whole


def tool(name, *words):
    command = [Path(harness.OURS).with_name(name), *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, env=harness.clean_environment(), check=False)


def save(member, path):
    harness.etcdctl(member, "snapshot", "save", str(path))
    return path


def refusal(member):
    """The last line of a start that fails."""
    start(member)
    assert member.process.wait(60) != 0
    return member.log().splitlines()[-1]


@contextlib.contextmanager
def running(folder):
    """Three voters with `auto` that have the key."""
    with listed(folder) as cluster:
        start(*cluster.members)
        whole(cluster)
        retry(lambda: cluster.members[0].put("k", RIGHT))
        wait_served(*cluster.members)
        yield cluster
