import os
import signal
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

import harness
import readme_features
import verdicts

# The files that `make test` runs, on debug programs, beside the single tests of readme_features.py. The others move much data or wait
# long, and run in `make test-release`.
UNOPTIMISED = {
    "access_log", "addresses", "clients", "cluster", "configuration_files", "differential", "differential_auth", "documentation",
    "etcdctl", "etcdctl_newer", "etcdutl_ours", "harness", "http_fields", "package_graph", "released", "start", "tls", "undo",
}

# A user's own settings would send etcdctl to another cluster, or conflict with its flags.
for name in [name for name in os.environ if name.startswith("ETCDCTL_")]:
    del os.environ[name]

# With several processes, pytest ignores the signal in each, and the programs that tests start would inherit this.
if "PYTEST_XDIST_WORKER" in os.environ:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(pluginmanager):
    pluginmanager.register(verdicts)


@pytest.fixture
def member(tmp_path):
    member = harness.Member(tmp_path / "data")
    member.start()
    yield member
    member.kill()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        is_quick = item.path.stem.removeprefix("test_") in UNOPTIMISED or readme_features.tries_a_feature(item.nodeid)
        if is_quick and not item.get_closest_marker("alone"):
            item.add_marker(pytest.mark.unoptimised)
        if item.get_closest_marker("long") and not os.environ.get("ETCD_LONG_TESTS"):
            item.add_marker(pytest.mark.skip(reason="ETCD_LONG_TESTS is not set"))
    if not harness.OURS:
        for item in items:
            item.add_marker(pytest.mark.skip(reason="ETCD_UNDER_TEST names no member to test"))


golden = pytest.mark.skipif(not harness.GOLDEN, reason="ETCD_GOLDEN names no recordings")
