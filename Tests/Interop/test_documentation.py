"""Runs the commands of the documents as a reader would paste them. A code block runs if the line `<!-- tested -->` is above it."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import harness

ROOT = Path(__file__).parents[2]
PROGRAMS = {"etcd": harness.OURS, "etcdctl": os.environ.get("CTL_UNDER_TEST"), "etcdutl": os.environ.get("UTL_UNDER_TEST")}
MARK = re.compile(r"^<!-- tested -->$", re.M)
BLOCK = re.compile(r"^<!-- tested -->\n```\w*\n(.*?)^```$", re.M | re.S)
# For pages whose commands read `m1.etcd`, the directory of a stopped member, and do not make it.
STOPPED_MEMBER = """etcdctl snapshot save m1.db
etcdutl snapshot restore m1.db --name=m1 --data-dir=m1.etcd --initial-cluster=m1=http://m1:2380 --initial-advertise-peer-urls=http://m1:2380
"""


def marked():
    """The pages with such blocks, and their texts."""
    texts = {path: path.read_text() for path in sorted([*ROOT.glob("*.md"), *ROOT.glob("Documentation/**/*.md")])}
    return {str(path.relative_to(ROOT)): text for path, text in texts.items() if MARK.search(text)}


@pytest.mark.skipif(not all(PROGRAMS.values()), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")
@pytest.mark.parametrize("page", marked())
def test_marked_code_blocks_work_when_pasted(page, tmp_path):
    """One shell runs all marked blocks of a page, against a new member. It stops at the first command that fails."""
    text = marked()[page]
    blocks = BLOCK.findall(text)
    assert len(blocks) == len(MARK.findall(text)), "a mark without a code block on the next line"
    (tmp_path / "bin").mkdir()
    for name, program in PROGRAMS.items():
        (tmp_path / "bin" / name).symlink_to(program)
    with harness.Member(tmp_path / "data") as member:
        commands = "".join(blocks).replace("localhost:2379", member.endpoint).replace("127.0.0.1:2379", member.endpoint)
        for port in ("2379", "2380"):
            commands = re.sub(rf"(127\.0\.0\.1(?:\d|\$n)):{port}", rf"\1:{harness.free_port()}", commands)
        if "m1.etcd" in commands and "--data-dir=m1.etcd" not in commands:
            commands = STOPPED_MEMBER + commands
        if "restore backup.db" in commands and "save backup.db" not in commands:
            commands = "etcdctl snapshot save backup.db\n" + commands
        kept = {key: value for key, value in harness.clean_environment().items() if not key.startswith("ETCDCTL_")}
        settings = {**kept, "ETCDCTL_ENDPOINTS": member.endpoint, "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
        with open(tmp_path / "output", "w") as output:
            shell = subprocess.Popen(
                ["bash", "-euxo", "pipefail", "-c", commands], cwd=tmp_path, env=settings, stdin=subprocess.DEVNULL, stdout=output,
                stderr=output, start_new_session=True)
        try:
            shell.wait(300)
        finally:
            # The commands of a page may start members.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
    assert shell.returncode == 0, (tmp_path / "output").read_text(errors="replace")


@pytest.mark.skipif(not all(PROGRAMS.values()), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")
def test_the_references_are_those_of_the_code(tmp_path):
    for name, program in PROGRAMS.items():
        (tmp_path / name).symlink_to(Path(program).absolute())
    run = subprocess.run([sys.executable, ROOT / "dev/references.py", tmp_path, "--check"], capture_output=True, text=True, timeout=300)
    assert run.returncode == 0, run.stderr


def test_the_reference_has_every_metric_of_a_member(tmp_path):
    with harness.Member(tmp_path / "data", extra=[f"--access-log={tmp_path}/access.log", f"--backup-to={tmp_path}/backup"]) as member:
        served = set(re.findall(r"(?m)^# TYPE (\S+)", member.get("/metrics")[1]["text"]))
    listed = set(re.findall(r"(?m)^\| `(\w+)`", (ROOT / "Documentation/Reference/Metrics.md").read_text()))
    assert len(served) > 50 and served - listed == set()


def test_every_alert_has_a_remedy():
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "container/monitoring/alerts.yaml").read_text())
    page = (ROOT / "Documentation/Operations/Monitoring.md").read_text()
    assert alerts and [alert for alert in alerts if f"`{alert}`" not in page] == []
