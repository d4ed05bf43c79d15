"""Runs a command whose output is a terminal."""

import contextlib
import os
import pty
import subprocess


def on_terminal(command, code=0, **variables):
    reader, terminal = pty.openpty()
    text = b""
    with subprocess.Popen(command, stdout=terminal, stderr=terminal, env={**os.environ, **variables}) as process:
        os.close(terminal)
        # Linux reports the end of a terminal as an error.
        with contextlib.suppress(OSError):
            while piece := os.read(reader, 4096):
                text += piece
    os.close(reader)
    assert process.returncode == code, text
    return text.decode().replace("\r\n", "\n")
