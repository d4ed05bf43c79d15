"""What a container changes for a member: it is the first process, and its volume may be a tmpfs or lack fallocate."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest

import harness

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")
AS_FIRST_PROCESS = ["prlimit", "--core=0", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]


def first_process(launcher):
    return int(Path(f"/proc/{launcher.pid}/task/{launcher.pid}/children").read_text())


@needs_root
@pytest.mark.expects_crash("the test sends the signal")
def test_a_crash_ends_the_first_process(tmp_path):
    member = harness.Member(tmp_path / "m", wrapper=AS_FIRST_PROCESS).start()
    try:
        os.kill(first_process(member.process), signal.SIGABRT)
        assert member.process.wait(20) == 128 + signal.SIGABRT
    finally:
        member.kill()
    assert "the program has crashed" in member.log()


@needs_root
def test_a_crash_ends_the_first_process_while_nobody_reads_its_output(tmp_path):
    member = harness.Member(tmp_path / "m", extra=[f"--log-outputs={tmp_path}/m.log"])
    reader, writer = os.pipe()
    launcher = subprocess.Popen(AS_FIRST_PROCESS + member.arguments(), stderr=writer, env=harness.clean_environment())
    filler = os.open(f"/proc/self/fd/{writer}", os.O_WRONLY | os.O_NONBLOCK)
    try:
        harness.wait_for(lambda: member.log_path.exists() and "ready to serve client requests" in member.log_path.read_text())
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(filler, b"\n")
        os.kill(first_process(launcher), signal.SIGILL)
        assert launcher.wait(20) == 128 + signal.SIGALRM
    finally:
        launcher.kill()
        for descriptor in [reader, writer, filler]:
            os.close(descriptor)


@needs_root
@pytest.mark.parametrize("kind", ["gateway", "grpc-proxy"])
def test_sigterm_ends_a_proxy_that_is_the_first_process(member, kind):
    proxy = harness.Member(member.directory, ports=(harness.free_port(), 0))
    command = [harness.OURS, kind, "start", f"--endpoints={member.endpoint}", f"--listen-addr={proxy.endpoint}"]
    launcher = subprocess.Popen(AS_FIRST_PROCESS + command, stderr=subprocess.DEVNULL, cwd=member.directory.parent)
    try:
        harness.wait_for(lambda: harness.etcdctl(proxy, "get", "k", check=False).returncode == 0)
        os.kill(first_process(launcher), signal.SIGTERM)
        assert launcher.wait(20) == 2
    finally:
        launcher.kill()


@needs_root
@pytest.mark.parametrize("mount, advice", [
    ('mount -t tmpfs -o uid=7,mode=700 none "$0"', "(in a container: --tmpfs {}:uid=0,gid=0)"),
    # A folder of a machine's /tmp keeps its owner from one container to the next.
    ('mount -t tmpfs none "$0" && install -d -o 7 -m 700 "$0/part" && mount --bind "$0/part" "$0"', "change its owner (chown"),
], ids=["whole", "folder"])
def test_the_advice_for_a_tmpfs_of_another_user(tmp_path, mount, advice):
    folder = tmp_path / "data"
    folder.mkdir()
    rights = "-dac_override,-dac_read_search"
    script = f'{mount} && exec setpriv --bounding-set={rights} --inh-caps={rights} "$@"'
    member = harness.Member(folder, wrapper=["unshare", "--mount", "sh", "-c", script, str(folder)])
    member.start(wait=False)
    assert member.process.wait(20) == 1
    assert advice.format(folder) in member.log()


def test_a_segment_of_the_log_takes_few_writes_without_fallocate(tmp_path):
    trace = tmp_path / "trace"
    strace = ["strace", "-Dfqqy", "-s0", f"-o{trace}", "-etrace=fallocate,pwrite64", "-einject=fallocate:error=EOPNOTSUPP"]
    with harness.Member(tmp_path / "m", wrapper=strace) as member:
        member.put("k", "v")
        assert [path.stat().st_size for path in (member.directory / "member/wal").glob("*.wal")] == [64_000_000]
    calls = trace.read_text()
    assert "(INJECTED)" in calls
    # The C library would write to each of a segment's 15,625 blocks.
    assert calls.count("pwrite64(") < 1000
