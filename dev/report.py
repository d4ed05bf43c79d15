#!/usr/bin/env python3
"""Prints the times of the steps and of the slowest tests, and fails if a test was skipped that Tests/skips.txt does not list.

It reads the JUnit files that the targets leave in .build/reports. A test that one step skips and another runs is not skipped.
"""

import argparse
import re
import sys
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
SLOWEST_SHOWN = 15


@dataclass(frozen=True)
class Result:
    name: str
    seconds: float
    # None if the test has run.
    skip_reason: str | None


def results(path: Path) -> list[Result]:
    try:
        cases = ElementTree.parse(path).iter("testcase")
    except ElementTree.ParseError as error:
        sys.exit(f"{path} is incomplete, so its tests have not ended: {error}")
    found = []
    for case in cases:
        skip = case.find("skipped")
        reason = None if skip is None else skip.get("message") or skip.text or "no reason given"
        found.append(Result(f"{case.get('classname')}.{case.get('name')}", float(case.get("time", 0)), reason))
    return found


def allowed_skips(path: Path) -> list[tuple[str, str]]:
    """Returns patterns of names, each with the reason that the test must give."""
    found = []
    for number, line in enumerate(path.read_text("utf-8-sig", errors="replace").splitlines(), 1):
        words = re.split(r"\s{2,}|\t", line.strip(), maxsplit=1)
        if not words[0] or words[0].startswith("#"):
            continue
        if len(words) == 1:
            sys.exit(f"{path}:{number}: the reason is missing; it follows the name after two spaces")
        # Brackets enclose a test's parameters, and are no set of characters.
        found.append((words[0].replace("[", "[[]"), words[1]))
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--reports", type=Path, default=ROOT / ".build/reports")
    parser.add_argument("--skips", type=Path, default=ROOT / "Tests/skips.txt")
    options = parser.parse_args()
    allowed = allowed_skips(options.skips)
    files = {path: results(path) for path in sorted(options.reports.glob("*.xml"))}
    tests = [test for found in files.values() for test in found]
    if not tests:
        sys.exit(f"{options.reports} has no results. Run `make test test-release` first; after .ci/run, use `dev/in-cache.sh make report`.")

    # The times of Swift Testing include the wait for a free thread.
    timed = [test for path, found in files.items() if not path.name.startswith("swift-") for test in found]
    print(f"The slowest Python tests; {options.reports} has all times:")
    for test in sorted(timed, key=lambda test: -test.seconds)[:SLOWEST_SHOWN]:
        print(f"{test.seconds:6.0f} s  {test.name}")
    if (steps := options.reports / "steps.txt").exists():
        print(steps.read_text(), end="")

    ran = {test.name for test in tests if test.skip_reason is None}
    skipped = {test.name: test.skip_reason for test in tests if test.name not in ran}
    unlisted = [
        f"{name}  {given}" for name, given in sorted(skipped.items())
        if not any(fnmatchcase(name, pattern) and given == reason for pattern, reason in allowed)]
    print(f"{len(ran)} tests have run, and {len(skipped)} were skipped.", flush=True)
    if unlisted:
        sys.exit("\n".join([f"These tests were skipped, and {options.skips} does not list them with this reason:", *unlisted]))


if __name__ == "__main__":
    main()
