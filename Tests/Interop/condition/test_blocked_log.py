"""Nobody reads a program's standard error, as when a log collector hangs."""

import contextlib
import os
import re
import signal
import subprocess

import pytest

import harness
from support.members import findings


@contextlib.contextmanager
def blocked(command, is_blocking=True):
    """Yields a process whose standard error is a full pipe from its start, and the pipe's other end."""
    reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"\n" * 4096)
    os.set_blocking(writer, is_blocking)
    with open(reader, "rb") as pipe, subprocess.Popen(command, stderr=writer, env=harness.clean_environment()) as process:
        os.close(writer)
        try:
            yield process, pipe
        finally:
            process.kill()


def metric(member, name, output):
    return float(re.search(f'\n{name}{{output="{re.escape(str(output))}"}} (.*)', member.get("/metrics")[1]["text"])[1])


@pytest.mark.parametrize("is_blocking", [True, False])
def test_a_member_serves_and_its_lines_follow_later(tmp_path, is_blocking):
    member = harness.Member(tmp_path / "data")
    with blocked([*member.arguments(), f"--log-outputs=stderr,{member.log_path}"], is_blocking) as (member.process, pipe):
        member.wait_ready(20)
        assert member.post("/v3/kv/compaction", {"revision": member.put("k", "v"), "physical": True})[0] == 200
        harness.wait_for(lambda: "finished scheduled compaction" in member.log())
        harness.wait_for(lambda: metric(member, "etcd_log_blocked_seconds", "stderr") >= 1 and "log-blocked" in findings(member))
        read, expected = bytearray(), set(member.log().encode().split(b"\n")[:-1])
        harness.wait_for(lambda: read.extend(pipe.read() or b"") or expected <= set(bytes(read).splitlines()))
        harness.wait_for(lambda: metric(member, "etcd_log_blocked_seconds", "stderr") == 0)
        assert metric(member, "etcd_log_lost_lines_total", "stderr") == 0 and "log-blocked" not in findings(member)


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, -signal.SIGTERM), (signal.SIGQUIT, 2)])
def test_a_signal_ends_a_member(tmp_path, number, code):
    member = harness.Member(tmp_path / "data")
    with blocked(member.arguments()) as (member.process, _):
        member.wait_ready(20)
        member.process.send_signal(number)
        assert member.process.wait(30) == code


def test_a_start_that_fails_ends_and_the_other_output_says_why(tmp_path):
    member = harness.Member(tmp_path / "data")
    member.directory.write_text("not a directory")
    with blocked([*member.arguments(), f"--log-outputs=stderr,{member.log_path}"]) as (process, _):
        assert process.wait(20) == 1
    assert '"level":"fatal"' in member.log().splitlines()[-1]


def test_a_proxy_serves(tmp_path):
    proxy = harness.Member(tmp_path / "proxy")
    with harness.Member(tmp_path / "data") as member:
        with blocked([harness.OURS, "gateway", "start", f"--endpoints={member.endpoint}", f"--listen-addr={proxy.endpoint}"]):
            assert harness.etcdctl(proxy, "put", "k", "v").stdout == "OK\n"
