#!/usr/bin/env python3
"""Runs a build or tests, and adds their output to a log file.

A terminal shows the newest output in one line. Afterwards, a command that has passed leaves only the closing lines of its test runners.
A command that has failed leaves everything but its progress and its passed tests. With CI=true, all output is printed as it comes.
"""

import argparse
import codecs
import os
import re
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

REDRAW_SECONDS = 0.2
# Colours, cursor movements and links. Some programs also write them into a pipe.
CONTROL = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[\x00-\x08\x0b-\x1f\x7f]")
PYTEST_END = r"^(?:=+ )?(?:\d+ [a-z ]+(?:, \d+ [a-z ]+)*|no tests ran) in [\d.]+s\b.*"
XCTEST_END = r"^(?:Test Suite '(?:All|Selected) tests' (?:passed|failed) .*\n)?[ \t]*Executed \d+ tests?, .*"
SWIFT_TESTING_END = r"^.*\bTest run with \d+ tests?\b.*"
CLOSING = re.compile(f"{PYTEST_END}|{XCTEST_END}|{SWIFT_TESTING_END}", re.MULTILINE)
PYTEST_FAILURES = re.compile(r"=+ (FAILURES|ERRORS) =+$")
PROGRESS = re.compile(
    r"\[\d+ ?/ ?\d+\]|(Fetching|Fetched|Computing version for|Computed|Creating working copy for|Working copy of) \w+://"
    r"|[◇✔➜] (Test|Suite) (?!run with )|Test (Case|Suite) '(?!.*tests' passed).*' (started|passed) ")
# sudo may ask for a password after this line.
INSTALLATION = re.compile(r"^Installing Debian packages:.*", re.MULTILINE)


def shows_everything() -> bool:
    # `make -n` exists to print the commands.
    is_dry_run = re.match(r"[A-Za-z]*n", os.environ.get("MAKEFLAGS", "")) is not None
    return is_dry_run or os.environ.get("CI", "").lower() not in ("", "0", "false")


def output(process: subprocess.Popen[bytes]) -> Iterator[str]:
    """Yields plain text as it comes, and an empty text in pauses. A process that the command leaves behind is not waited for."""
    assert process.stdout
    decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")
    held = ""
    while True:
        has_ended = process.poll() is not None
        if select.select([process.stdout], [], [], 0 if has_ended else REDRAW_SECONDS)[0]:
            if not (data := os.read(process.stdout.fileno(), 1 << 16)):
                break
            text = held + decoder.decode(data)
            # The rest of an escape sequence may come with the next read.
            cut = text.find("\x1b", text.rfind("\n") + 1)
            text, held = (text, "") if cut < 0 else (text[:cut], text[cut:])
            yield CONTROL.sub("", text)
        elif has_ended:
            break
        else:
            yield ""
    yield CONTROL.sub("", held + decoder.decode(b"", final=True))


class ProgressLine:
    def __init__(self) -> None:
        self.is_wanted = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
        self.begun = time.monotonic()
        self.drawn_at = 0.0
        self.shown = ""
        self.recent = ""

    def add(self, text: str) -> None:
        if installation := INSTALLATION.search(text):
            self.draw("")
            print(installation[0], flush=True)
            self.recent = ""
            text = text[installation.end():]
        self.recent = (self.recent + text)[-1000:]
        newest = self.recent.rstrip().rpartition("\n")[2].strip()
        if newest and time.monotonic() > self.drawn_at + REDRAW_SECONDS:
            minutes, seconds = divmod(int(time.monotonic() - self.begun), 60)
            self.draw(f"{minutes}:{seconds:02} {newest}")

    def draw(self, line: str) -> None:
        # A line that wraps cannot be replaced, and characters outside ASCII may be two columns wide.
        line = re.sub(r"[^ -~]", " ", line)[:shutil.get_terminal_size().columns - 1]
        if self.is_wanted and line != self.shown:
            print(f"\r\x1b[K{line}", end="", flush=True)
            self.shown = line
            self.drawn_at = time.monotonic()


def without_progress(text: str) -> Iterator[str]:
    # A failed test of pytest quotes the output of programs, which may look like progress.
    is_quoted = False
    for line in text.removesuffix("\n").split("\n"):
        is_quoted = bool(PYTEST_FAILURES.match(line)) or (is_quoted and not re.match(PYTEST_END, line))
        # An error can continue a line of progress, because the two come through different streams.
        if is_quoted or "error: " in line or not PROGRESS.match(line):
            yield line


def summary(text: str, status: int) -> list[str]:
    # A step passes in spite of a failed test if that test passes its second run.
    if status != 0 or any(PYTEST_FAILURES.match(line) for line in text.split("\n")):
        return list(without_progress(text))
    return CLOSING.findall(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("log", type=Path)
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command:
        parser.error("the command is missing")
    is_verbose = shows_everything()
    progress = ProgressLine()
    pieces = []
    options.log.parent.mkdir(parents=True, exist_ok=True)
    # make shares its number of jobs through open files.
    with (
        options.log.open("a", encoding="utf-8") as log,
        subprocess.Popen(options.command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, close_fds=False) as process,
    ):
        # Ctrl-C reaches the command by itself, and its last words are still wanted.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        for text in output(process):
            print(text, end="", file=log, flush=True)
            if is_verbose:
                print(text, end="", flush=True)
            else:
                pieces.append(text)
                progress.add(text)
    progress.draw("")
    for line in summary("".join(pieces), process.returncode):
        print(line)
    sys.exit(process.returncode if process.returncode >= 0 else 128 - process.returncode)


if __name__ == "__main__":
    main()
