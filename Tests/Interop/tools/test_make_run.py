"""`make run` says where the member listens only if that is true, and its commands work when pasted."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest

import harness
from support import ROOT


@contextlib.contextmanager
def started(folder, urls, **variables):
    """Runs the second half of `make run` in a checkout with a space in its path. Yields the process, and a reader of its output."""
    checkout = folder / "a checkout"
    shutil.copytree(ROOT / "dev", checkout / "dev")
    (checkout / "programs").symlink_to(Path(harness.OURS).absolute().parent)
    environment = harness.clean_environment() | {
        "ETCD_LISTEN_PEER_URLS": f"http://127.0.0.1:{harness.free_port()}",
        "ETCD_LISTEN_CLIENT_URLS": urls,
        "ETCD_ADVERTISE_CLIENT_URLS": urls,
        **variables,
    }
    log = folder / "output"
    with log.open("w") as output:
        process = subprocess.Popen(
            [checkout / "dev/run.sh", "start", "programs"], env=environment, stdout=output, stderr=output, process_group=0)
    try:
        yield process, log.read_text
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def advice(process, output):
    harness.wait_for(lambda: "Ctrl-C" in output() or process.poll() is not None)
    assert "The member listens on" in output(), output()
    return output().partition("The member listens on ")[2]


def paste(text):
    commands = "\n".join(re.findall(r"(?m)^    (.*)", text))
    # The other terminal may be set up for another cluster.
    environment = os.environ | {"ETCDCTL_ENDPOINTS": "unix://other:0"}
    return subprocess.run(["sh", "-ec", commands], cwd="/", env=environment, stdout=subprocess.PIPE, text=True, timeout=60).stdout


@pytest.mark.parametrize("url, variables", [
    ("http://localhost:{}", {"ETCD_GOLDEN": "/recordings"}),
    ("http://127.0.0.1:{}", {"ETCD_LOG_LEVEL": "error"}),
    ("http://127.0.0.1:0", {}),
    ("https://127.0.0.1:{}", {"ETCD_AUTO_TLS": "true"}),
    ("unix://clients:0", {}),
])
def test_the_commands_work_and_ctrl_c_stops_the_member(tmp_path, url, variables):
    with started(tmp_path, url.format(harness.free_port()), **variables) as (process, output):
        assert paste(advice(process, output)) == "OK\ngreeting\nhello\n", output()
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(60) in (0, -signal.SIGINT)
        assert "unrecognized environment variable" not in output() and "Traceback" not in output()


def test_a_configuration_file_replaces_the_variables(tmp_path):
    url = f"http://127.0.0.1:{harness.free_port()}"
    (tmp_path / "etcd.yaml").write_text(
        f"\ufeff# listen-client-urls: unix://old:0\r\nlisten-client-urls: '{url}' # ours\r\nadvertise-client-urls: {url}\r\n"
        f"listen-peer-urls: http://127.0.0.1:{harness.free_port()}\r\n")
    with started(tmp_path, "unix://ignored:0", ETCD_CONFIG_FILE=str(tmp_path / "etcd.yaml")) as (process, output):
        text = advice(process, output)
        assert text.startswith(f"{url}. ") and paste(text) == "OK\ngreeting\nhello\n"


def test_no_command_is_printed_that_lacks_a_password(tmp_path):
    (tmp_path / "password").write_text("a long secret")
    peer = f"http://127.0.0.1:{harness.free_port()}"
    variables = {
        "ETCD_LISTEN_PEER_URLS": peer,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
        "ETCD_INITIAL_CLUSTER": f"default={peer}",
        "ETCD_INITIAL_CLUSTER_STATE": "auto",
        "ETCD_INITIAL_ROOT_PASSWORD_FILE": str(tmp_path / "password"),
    }
    with started(tmp_path, f"http://127.0.0.1:{harness.free_port()}", **variables) as (process, output):
        text = advice(process, output)
        assert "put greeting" not in text and "--user" in paste(text), text


def test_a_taken_port_gets_no_advice(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        with started(tmp_path, f"http://127.0.0.1:{taken.getsockname()[1]}") as (process, output):
            assert process.wait(60) == 1
            assert "address already in use" in output() and "The member" not in output()
