"""A line of progress appears only on a terminal, after a second, and with output for people."""

import os
import subprocess
from pathlib import Path

import pytest

import harness
from support.operating import save
from support.terminal import on_terminal

ERASE = "\r\x1b[K"
CTL, UTL = (Path(harness.OURS).parent / name for name in ("etcdctl", "etcdutl"))


def slowly(call, path):
    """A prefix for commands that delays each such system call on the file."""
    return ["strace", "-f", "-qq", "-o", os.devnull, "-P", path, f"--inject={call}:delay_enter=2s"]


@pytest.mark.depends_on_time("a starved command is not quick")
def test_a_quick_command_prints_only_its_result(member, tmp_path):
    assert ERASE not in on_terminal([CTL, f"--endpoints={member.endpoint}", "snapshot", "save", tmp_path / "s.db"])
    command = [UTL, "snapshot", "status", tmp_path / "s.db"]
    assert on_terminal(command) == subprocess.check_output(command, text=True)


def test_etcdctl_shows_a_slow_step(member, tmp_path):
    command = [*slowly("write", tmp_path / "s.db.part"), CTL, f"--endpoints={member.endpoint}", "snapshot", "save", tmp_path / "s.db"]
    _, first, *_, rest = on_terminal(command).split(ERASE)
    assert first.startswith("0 B of 0 B, ") and not first.endswith(" 0s")
    assert rest.startswith("{") and "Snapshot saved" in rest
    assert ERASE not in on_terminal(command, ETCDCTL_WRITE_OUT="json")
    assert b"\r" not in subprocess.check_output(command, stderr=subprocess.STDOUT)


@pytest.mark.parametrize("form, is_shown", [("table", True), ("json", False)])
def test_etcdutl_shows_a_slow_step(member, tmp_path, form, is_shown):
    snapshot = save(member, tmp_path / "s.db")
    command = [UTL, "snapshot", "status", snapshot, "-w", form]
    *lines, result = on_terminal([*slowly("pread64", snapshot), *command]).split(ERASE)
    assert result == subprocess.check_output(command, text=True)
    assert "checking the hash: 0 %" in lines if is_shown else lines == []


def test_etcdctl_shows_the_reading_of_a_source(member, tmp_path):
    member.put("a", "1")
    snapshot = save(member, tmp_path / "s.db")
    *lines, result = on_terminal([*slowly("pread64", snapshot), CTL, "get", "a", "--from", snapshot]).split(ERASE)
    assert result == "a\n1\n" and "checking the hash: 0 %" in lines
