"""Starts the programs under test so that none can crash unnoticed. conftest.py asks for the crashes after each test."""

import contextlib
import glob
import signal
import subprocess
import time
from pathlib import Path

CRASH_SIGNALS = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGTRAP}

# The processes whose end has not been judged yet.
_watched = []


class Faults:
    """Whether the test has disturbed its cluster: it has sent a signal, cut a connection, moved the leader or changed the members.
    Only then may a request fail because of an election, and only then does the harness repeat one."""

    injected = False


class Process(subprocess.Popen):
    """A server that appends its output to a log. With `is_watched`, the test fails if the process dies of a fault of its own, or if
    it has served and then exits with an error that the test does not ask for by `wait` or `poll`."""

    def __init__(self, command, log_path, environment=None, is_watched=True):
        self.log_path = Path(log_path)
        self.has_served = self.is_end_known = False
        with open(log_path, "ab") as log:
            super().__init__(command, stdout=log, stderr=log, env=environment)
        if is_watched:
            _watched.append(self)

    def is_running(self):
        """Unlike `poll`, this does not count as asking for the exit code."""
        return super().poll() is None

    def poll(self):
        self.is_end_known |= not self.is_running()
        return self.returncode

    def wait(self, timeout=None):
        super().wait(timeout)
        return self.poll()

    def send_signal(self, number):
        Faults.injected = True
        if self.is_running():
            super().send_signal(number)

    def crash(self):
        """How the process, which has ended, has crashed; None if it has not."""
        if -self.returncode in CRASH_SIGNALS:
            how = f"died of {signal.Signals(-self.returncode).name}"
        elif self.returncode > 0 and self.has_served and not self.is_end_known:
            how = f"exited with {self.returncode}"
        else:
            return None
        lines = self.log_path.read_text(errors="replace").splitlines() if self.log_path.exists() else []
        return "\n".join([f"the process with the log {self.log_path} {how}:", *lines[-40:]])


def await_log(process):
    """Threads of their own write the log, so a line can follow the response. They sleep when they have written all lines so far."""
    if process is None or process.returncode is not None:
        return
    end = time.monotonic() + 10
    for stat in map(Path, glob.glob(f"/proc/{process.pid}/task/*/stat")):
        # A thread may just have ended.
        with contextlib.suppress(OSError):
            while stat.read_bytes().partition(b"(etcd-logger) ")[2][:1] in (b"R", b"D") and time.monotonic() < end:
                time.sleep(0.001)


def take_crashes():
    """Describes the crashes since the last call."""
    ended = [process for process in _watched if not process.is_running()]
    for process in ended:
        _watched.remove(process)
    return [text for process in ended if (text := process.crash())]


def end_leftovers(folder):
    """Kills the processes that have their logs in a test's folder. They would slow down later tests, and fail without their files."""
    for process in _watched:
        if process.log_path.is_relative_to(folder) and process.is_running():
            subprocess.Popen.send_signal(process, signal.SIGKILL)
            process.wait(60)
