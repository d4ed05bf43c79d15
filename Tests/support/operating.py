"""What an operator does with the tools and with members that run with `auto`."""

import contextlib
import shutil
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


def restore_members(cluster, file, *flags, program=None):
    """Replaces all members with the command in the manuals of etcd and Kubernetes. They are not started."""
    for member in cluster.members:
        member.kill()
    for member in cluster.members:
        shutil.rmtree(member.directory)
        words = [
            "snapshot", "restore", file, f"--name={member.name}", f"--data-dir={member.directory}", f"--initial-cluster={member.initial}",
            f"--initial-advertise-peer-urls={member.peer_url}", *flags]
        done = subprocess.run([program or Path(harness.OURS).with_name("etcdutl"), *words], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr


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
