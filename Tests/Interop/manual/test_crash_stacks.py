"""A shipped program that crashes prints its stack, and the manual's command names the functions."""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

import harness
from support import ROOT

PROGRAMS = Path(harness.OURS).parent
WITHOUT_CORE = ["prlimit", "--core=0"]


def functions(folder, output):
    page = (ROOT / "Documentation/Operations/Troubleshooting.md").read_text()
    command = re.search(r"## Crashes\n.*?```\n(.*?)```", page, re.S)[1]
    (folder / "crash.log").write_text(output)
    (folder / "etcd.symbols").symlink_to(PROGRAMS / "etcd.symbols")
    return subprocess.check_output(["bash", "-eo", "pipefail", "-c", command], cwd=folder, text=True)


@pytest.mark.expects_crash("the test sends the signal")
@pytest.mark.parametrize("variables", [{}, {"SWIFT_BACKTRACE": "enable=yes"}], ids=["plain", "without Swift's backtracer"])
def test_a_member(tmp_path, variables):
    with harness.Member(tmp_path / "m", wrapper=WITHOUT_CORE, environment=variables) as member:
        member.process.send_signal(signal.SIGILL)
        assert member.process.wait(60) == -signal.SIGILL
    assert "EtcdProgram.runServer" in functions(tmp_path, member.log())


def test_a_tool(tmp_path):
    snapshot = tmp_path / "s.db"
    snapshot.write_bytes(bytes(4096))
    crash = ["strace", "-f", "-qq", "-o", os.devnull, "-P", snapshot, "--inject=pread64:signal=SEGV"]
    command = [*WITHOUT_CORE, *crash, PROGRAMS / "etcdutl", "snapshot", "status", snapshot]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == -signal.SIGSEGV
    assert "POSIXFile.read" in functions(tmp_path, done.stderr)
