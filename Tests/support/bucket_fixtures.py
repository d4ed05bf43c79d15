"""The fixtures of tests with buckets, for `pytest_plugins`."""

import os

import pytest

import namespaces
from support.buckets import PROGRAMS, Proxy, Server


@pytest.fixture
def use(tmp_path, monkeypatch):
    """Puts the test into a network namespace. Returns a function that gives later programs these variables of AWS, and no others."""

    def choose(variables):
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name, value in variables.items():
            monkeypatch.setenv(name, str(value))

    reason = namespaces.missing() or ("" if (PROGRAMS / "weed").exists() else "no rclone and SeaweedFS: run dev/install-bucket-servers.sh")
    if reason:
        pytest.skip(reason)
    with namespaces.Hosts(0):
        choose({})
        monkeypatch.setenv("HOME", str(tmp_path))
        yield choose


@pytest.fixture(params=["rclone", "seaweedfs"])
def server(request, tmp_path, use):
    with Server(request.param, tmp_path) as running:
        use(running.variables)
        yield running


@pytest.fixture
def proxy(tmp_path, use):
    with Server("rclone", tmp_path) as behind, Proxy(behind) as running:
        use(running.variables)
        yield running
