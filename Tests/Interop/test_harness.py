"""Tests that the harness hides no fault: crashes fail their tests, only marked tests run again, and requests are repeated only after
an injected fault."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from cluster import Cluster
from harness import wait_for
from processes import Faults

SAMPLES = '''
import pathlib, sys, time
import pytest
from processes import Process

def ended(folder, code):
    process = Process([sys.executable, "-c", code], folder / "log")
    process.has_served = True
    while process.is_running():
        time.sleep(0.01)
    return process

def fails_once(name):
    path = pathlib.Path(name)
    is_first = not path.exists()
    path.touch()
    assert not is_first, "too late"

ABORT = "import os, resource; resource.setrlimit(resource.RLIMIT_CORE, (0, 0)); os.abort()"

@pytest.mark.depends_on_time("a reason")
def test_crash(tmp_path): ended(tmp_path, ABORT).wait()

@pytest.mark.expects_crash("a reason")
def test_expected_crash(tmp_path): ended(tmp_path, ABORT)

def test_unnoticed_exit(tmp_path): ended(tmp_path, "exit(1)")

def test_awaited_exit(tmp_path): assert ended(tmp_path, "exit(1)").wait() == 1

def test_unmarked(): fails_once("unmarked")

@pytest.mark.depends_on_time("the machine is busy", only=["too late"])
def test_marked(): fails_once("marked")

@pytest.mark.depends_on_time("a reason", only=["too early"])
def test_other_error(): fails_once("other")

@pytest.mark.depends_on_time
def test_no_reason(): pass
'''


def run(folder, *words):
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST_")}
    environment |= {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "verdicts", "-q", "-rp", f"--basetemp={folder / 'tmp'}", *words],
        cwd=folder, env=environment, capture_output=True, text=True, timeout=120)


def test_crashes_fail_and_only_marked_tests_run_again(tmp_path):
    (tmp_path / "pytest.ini").write_text((Path(__file__).parents[1] / "pytest.ini").read_text())
    (tmp_path / "test_samples.py").write_text(SAMPLES)
    (tmp_path / "test_disk.py").write_text('import pytest\n@pytest.mark.depends_on_time("a reason")\ndef test_data(): pass\n')
    first = run(tmp_path, "--list-second-run=again")
    passed = {line.split("::")[1] for line in first.stdout.splitlines() if line.startswith("PASSED")}
    assert (first.returncode, passed) == (1, {"test_expected_crash", "test_awaited_exit"}), first.stdout + first.stderr
    assert "died of SIGABRT" in first.stdout and "exited with 1" in first.stdout
    second = run(tmp_path, "--second-run=again")
    assert second.returncode == 0 and "\n1 passed" in second.stdout, second.stdout
    assert "test_samples.py::test_marked passed: the machine is busy" in second.stdout
    (tmp_path / "marked").unlink()
    assert run(tmp_path, "--list-second-run=again", "test_samples.py::test_marked").returncode == 0


@pytest.mark.parametrize("call", [lambda member: member.put("k", "v"), lambda member: member.all_keys()], ids=["put", "post"])
def test_a_request_is_repeated_only_after_a_fault(tmp_path, call):
    member = Cluster(tmp_path).members[0]
    answers = [(503, {"message": "etcdserver: leader changed"})] * 2 + [(200, {"header": {"revision": "2"}})]
    member.request = lambda *_, **__: answers.pop(0)
    with pytest.raises(AssertionError, match="leader changed"):
        call(member)
    Faults.injected = True
    call(member)
    assert not answers


def test_a_cluster_without_go_members_has_the_version_that_users_have(tmp_path):
    with Cluster(tmp_path, ["ours"]) as cluster:
        wait_for(lambda: cluster.members[0].get("/version")[1]["etcdcluster"] == "3.7.0")
