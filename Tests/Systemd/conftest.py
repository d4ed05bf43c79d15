"""Gives each test a sandbox, in which it can boot machines, and the package that `make deb` has built."""

import shutil
import subprocess
from pathlib import Path

import pytest
import roots
from machines import Machine

from support import ROOT

SANDBOX = ROOT / "Tests/support/sandbox.sh"


@pytest.fixture(scope="session", autouse=True)
def requirements():
    has_cgroups = all(Path("/sys/fs/cgroup", name).is_dir() for name in ["systemd", "unified"])
    if subprocess.check_output([SANDBOX, "--missing"]) or not has_cgroups or not shutil.which("mmdebstrap"):
        pytest.skip("needs root, cgroup v1 beside v2, iproute2 and mmdebstrap")


@pytest.fixture(scope="session")
def package():
    found = list(roots.recipe.RELEASE.glob(f"swift-etcd_*_{roots.recipe.ARCHITECTURE}.deb"))
    assert len(found) == 1, "no Debian package: run `make deb` first"
    return found[0].resolve()


@pytest.fixture
def boot(package):
    """Boots a machine that has our package as a file in /root."""
    command = [SANDBOX, ROOT / "Tests/Systemd/network.sh", "sh", "-c", 'echo "$SANDBOX"; cat']
    machines = []
    # The sandbox ends when its input is closed.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as sandbox:
        folder = sandbox.stdout.readline().strip()
        assert folder, "the sandbox has not started"

        def start(debian, name="m1", address="10.0.0.11"):
            machines.append(Machine(Path(folder), name, address, debian))
            machines[-1].receive(package)
            return machines[-1]

        yield start
    for machine in machines:
        machine.process.wait()
