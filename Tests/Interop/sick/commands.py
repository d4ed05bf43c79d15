"""Runs an operator's commands, with the tools that belong to the cluster's kind."""

import os
import subprocess
import time
from pathlib import Path

import harness

# For what may succeed. Only failures take this long.
COMMAND_SECONDS = 45
# For what has to wait for a disk that hangs. It is etcdctl's default.
HOPELESS_SECONDS = 5
# Ends a command that has no timeout, and hangs.
ENDLESS_SECONDS = 180


def program(name, kind):
    return str(Path(harness.OURS).with_name(name)) if kind == "ours" else harness.go_program(name)


def command_line(kind, members, words):
    return [program("etcdctl", kind), f"--endpoints={','.join(member.endpoint for member in members)}", *map(str, words)]


def environment(seconds):
    limits = {"ETCDCTL_DIAL_TIMEOUT": f"{seconds}s", "ETCDCTL_COMMAND_TIMEOUT": f"{seconds}s"} if seconds else {}
    return {**harness.clean_environment(), **limits}


def run(command, seconds=COMMAND_SECONDS):
    """Returns the error, which is empty after a success. With None, the command keeps its own timeouts."""
    limit = seconds + 30 if seconds else ENDLESS_SECONDS
    try:
        done = subprocess.run(command, env=environment(seconds), stdin=subprocess.DEVNULL, capture_output=True, timeout=limit)
    except subprocess.TimeoutExpired:
        return f"{os.path.basename(command[0])} does not end"
    output = (done.stdout + done.stderr).decode(errors="replace")
    return f"exit code {done.returncode}: {output[-600:]}" if done.returncode else ""


def etcdctl(member, *words, kind=None, seconds=None):
    seconds = seconds or (HOPELESS_SECONDS if member.hangs or member.is_away else COMMAND_SECONDS)
    return run(command_line(kind or member.kind, [member], words), seconds)


def until(attempt, seconds):
    """For the steps at which the manuals say to wait. Returns the last error."""
    end = time.monotonic() + seconds
    while (error := attempt()) and time.monotonic() < end:
        time.sleep(0.5)
    return error
