"""Delays or holds the syncs of a process. Go's programs do not use the C library, so the kernel reports the calls (seccomp_unotify(2)).

This needs Linux 5.19, but no root, and affects no other process."""

import collections
import contextlib
import ctypes
import fcntl
import math
import os
import platform
import select
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

WAL, DATABASE = "WAL", "database"
HANGS = math.inf

Calls = collections.namedtuple("Calls", "seccomp fsync fdatasync")
CALLS = {"x86_64": Calls(317, 74, 75), "aarch64": Calls(277, 82, 83)}[platform.machine()]
PR_SET_NO_NEW_PRIVS = 38
SET_MODE_FILTER = 1
NEW_LISTENER = 8
# Without this, each of the signals with which Go preempts its threads would begin the call anew.
WAIT_KILLABLE = 32
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
RECEIVE, SEND = 0xC0502100, 0xC0182101
CONTINUE = 1
# Of a notification, only its ID, the thread and the call's first argument.
NOTIFICATION = struct.Struct("=QI20xQ40x")
RESPONSE = struct.Struct("=Q12xI")


def report_syncs():
    """Returns a descriptor that gets the syncs of the calling thread, and of the processes that it starts."""
    instructions = [
        (LOAD, 0, 0, 0),
        (JUMP_IF_EQUAL, 1, 0, CALLS.fsync),
        (JUMP_IF_EQUAL, 0, 1, CALLS.fdatasync),
        (RETURN, 0, 0, NOTIFY),
        (RETURN, 0, 0, ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *one) for one in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    library = ctypes.CDLL(None, use_errno=True)
    library.prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    listener = library.syscall(CALLS.seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE, program)
    if listener < 0:
        raise OSError(ctypes.get_errno(), "the kernel does not report syncs")
    return listener


class Disks:
    """A member's two disks: one has the WAL, the other all else. They stay as they are when the member restarts."""

    def __init__(self):
        self.seconds = {WAL: 0, DATABASE: 0}
        self.delayed = collections.Counter()
        self.last_sync = time.monotonic()

    def attach(self, start):
        """Calls `start`, which returns a new process, and gives the disks to this process."""
        # A thread cannot get rid of its filter.
        with ThreadPoolExecutor(1) as thread:
            listener = thread.submit(report_syncs).result()
            process = thread.submit(start).result()
        threading.Thread(target=self.serve, args=(listener, process), daemon=True).start()

    def serve(self, listener, process):
        poll = select.poll()
        poll.register(listener, select.POLLIN)
        waiting = []
        while process.is_running():
            if any(events & select.POLLIN for _, events in poll.poll(10 if waiting else 200)):
                # The process may just have been killed.
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    waiting.append(self.receive(listener))
            for end, number in [one for one in waiting if one[0] <= time.monotonic()]:
                waiting.remove((end, number))
                with contextlib.suppress(FileNotFoundError):
                    fcntl.ioctl(listener, SEND, RESPONSE.pack(number, CONTINUE))
        os.close(listener)

    def receive(self, listener):
        """The time at which the next sync may go on, and its ID."""
        notification = bytearray(NOTIFICATION.size)
        fcntl.ioctl(listener, RECEIVE, notification)
        number, thread, file = NOTIFICATION.unpack(notification)
        disk = WAL if "/member/wal" in os.readlink(f"/proc/{thread}/fd/{file}") else DATABASE
        self.last_sync = time.monotonic()
        if self.seconds[disk]:
            self.delayed[disk] += 1
        return time.monotonic() + self.seconds[disk], number
