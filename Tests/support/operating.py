"""What an operator does with the tools and with members that run with `auto`."""

import contextlib
import subprocess
from pathlib import Path

import harness
from cluster import retry
from support.members import RIGHT, automatic, wait_served


def tool(name, *words, variables=None):
    command = [Path(harness.OURS).with_name(name), *map(str, words)]
    environment = {**harness.clean_environment(), **(variables or {})}
    return subprocess.run(command, capture_output=True, text=True, timeout=90, env=environment, check=False)


def save(member, path):
    harness.etcdctl(member, "snapshot", "save", str(path))
    return path


def refusal(member):
    """The last line of a start that fails."""
    member.start(wait=False)
    assert member.process.wait(60) != 0
    return member.log().splitlines()[-1]


@contextlib.contextmanager
def running(folder):
    """Three voters with `auto` that have the key."""
    with automatic(folder) as cluster:
        retry(lambda: cluster.members[0].put("k", RIGHT))
        wait_served(*cluster.members)
        yield cluster
