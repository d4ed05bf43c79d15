"""A command line that would do nothing, or something unexpected, fails or warns, and its advice works."""

import re
import subprocess
from pathlib import Path

import pytest

import harness
from cluster import Cluster
from processes import Process
from support.keys import state
from support.operating import tool


def groups(*path):
    """This command and all below it that have subcommands."""
    name, *words = path
    if "[command] --help" not in tool(*path, "--help").stdout:
        return []
    return [path] + [group for word in tool(name, "__complete", *words, "").stdout.split() for group in groups(*path, word)]


def test_an_unknown_subcommand_fails_in_every_group():
    paths = [*groups("etcdctl"), *groups("etcdutl"), ("etcd", "gateway"), ("etcd", "grpc-proxy")]
    assert {("etcdctl", "auth"), ("etcdutl", "bbolt", "surgery")} < set(paths)
    for path in paths:
        done = tool(*path, "zzz")
        assert (done.returncode, done.stdout) == (1, "") and 'unknown command "zzz"' in done.stderr, path


@pytest.mark.parametrize("flags, key", [([], b"shop/mode"), (["--no-dest-prefix"], b"mode")])
def test_a_resumed_mirror_drops_the_prefix_only_on_request(member, tmp_path, flags, key):
    revision = member.put("shop/mode", "copied")
    with harness.Member(tmp_path / "destination") as destination:
        destination.put("mode", "unrelated")
        command = [Path(harness.OURS).with_name("etcdctl"), f"--endpoints={member.endpoint}", "make-mirror", "--prefix=shop/"]
        mirror = Process([*command, f"--rev={revision}", *flags, destination.endpoint], tmp_path / "log")
        harness.wait_for(lambda: b"copied" in state(destination).values())
        assert state(destination) == {b"mode": b"unrelated", key: b"copied"} and mirror.log_path.read_text() == ""


@pytest.mark.parametrize("flags", ["", "--endpoints={} --hex"])
def test_a_command_that_the_variables_hinder_says_how_it_works(member, tmp_path, flags):
    program = Path(harness.OURS).with_name("etcdctl")
    variables = {**harness.clean_environment(), "ETCDCTL_ENDPOINTS": f"{member.endpoint},localhost:{member.client}", "ETCDCTL_HEX": "true"}

    def run(prefix):
        command = f"{prefix} '{program}' {flags.format(member.endpoint)} snapshot save s.db"
        return subprocess.run(["sh", "-c", command], env=variables, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)

    refused = run("")
    advice = re.search(r"put `(.*)` before the command\n$", refused.stderr)
    assert refused.returncode != 0 and advice, refused.stderr
    assert run(advice[1]).returncode == 0 and (tmp_path / "s.db").exists()


def test_a_mirror_says_why_it_waits_for_its_destination(member, tmp_path):
    command = [Path(harness.OURS).with_name("etcdctl"), f"--endpoints={member.endpoint}", "make-mirror", f"127.0.0.1:{harness.free_port()}"]
    mirror = Process(command, tmp_path / "log")
    harness.wait_for(lambda: re.search("waiting for the destination .*refused", mirror.log_path.read_text()), 30)
    assert mirror.is_running()


def test_a_mirror_says_that_its_destination_has_gone(tmp_path):
    with harness.Member(tmp_path / "source") as source, harness.Member(tmp_path / "destination") as destination:
        source.put("a", "1")
        command = [Path(harness.OURS).with_name("etcdctl"), f"--endpoints={source.endpoint}", "make-mirror", destination.endpoint]
        mirror = Process(command, tmp_path / "log")
        harness.wait_for(destination.all_keys)
        destination.stop()
        source.put("b", "2")
        harness.wait_for(lambda: re.search("waiting for the destination .*refused", mirror.log_path.read_text()), 30)
        destination.start()
        harness.wait_for(lambda: len(destination.all_keys()) == 2)


def test_calls_that_a_command_has_cancelled_are_no_warnings(tmp_path):
    with Cluster(tmp_path) as cluster:
        leader = cluster.leader()
        successor, frozen = [member for member in cluster.members if member is not leader]
        frozen.freeze()
        done = tool("etcdctl", f"--endpoints={leader.endpoint},{frozen.endpoint}", "move-leader", f"{cluster.id(successor):x}")
        assert (done.returncode, done.stderr) == (0, "")
