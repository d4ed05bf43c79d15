#!/usr/bin/env python3
"""Measures this project's etcd, in most cases beside Go etcd.

    ETCD_GO_PROGRAMS=FOLDER Benchmarks/compare.py --ours .build-image/programs/etcd --load .build/release/load

Without --cases, the standard cases run, for about 25 minutes. If all of them have had seven rounds or more beside Go etcd 3.7, their
results are written into the pages. Any other run only prints.
"""

import argparse
import http.client
import math
import os
import re
import resource
import signal
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import backups
import confinement
import full_load
import kinds
import large_store
import machine
import ordinary_load
import pages
import pauses
import recovery
import replicas
import sickness
import sizing
from cases import Options, is_program
from ratios import Row

GROUPS = {
    "standard cases, ordinary load on three members": ordinary_load.CASES,
    "standard cases, full load": full_load.CASES,
    "more full load": full_load.MORE_CASES,
    "kinds of request": kinds.CASES,
    "large stores": large_store.CASES,
    "sizing": sizing.CASES | replicas.CASES,
    "limits of memory": confinement.CASES,
    "backups and recovery": backups.CASES | recovery.CASES,
    "the pause of writes when the leader": pauses.CASES,
    # These come last, because the process stays in their network namespace.
    "one sick member, for 30 s": sickness.CASES,
}
CASES = {name: case for group in GROUPS.values() for name, case in group.items()}
STANDARD = [*ordinary_load.CASES, *full_load.CASES]
SIZES = ("rounds", "seconds", "gigabytes", "count")


def catalogue() -> str:
    lines = []
    for heading, group in GROUPS.items():
        lines.append(f"\n{heading}:")
        for name, case in group.items():
            sizes = " ".join(f"--{size}={value:g}" for size, value in case.sizes.items())
            lines.append(f"  {name:22}{case.title:72} {sizes}".rstrip())
    return "\n".join(lines).lstrip()


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, epilog=catalogue(), formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ours", required=True, type=Path, help="this project's etcd, optimised")
    parser.add_argument("--load", required=True, type=Path, help="the load generator, from `make load`")
    parser.add_argument("--baseline", type=Path, help="an etcd that takes the place of Go's, such as an earlier build")
    parser.add_argument("--cases", nargs="+", default=[], metavar="NAME", help="see below")
    parser.add_argument("--directory", type=Path, default=Path(), help="an existing folder on a real disk; full load needs 15 GB or more")
    parser.add_argument("--kubernetes", type=Path, default=pages.ROOT / ".build-image/chart/node/bin", help="the folder of its programs")
    parser.add_argument("--bucket", default="", help="an empty s3://BUCKET/PREFIX, whose objects stay; AWS's variables name the server")
    parser.add_argument("--kinds", default="", metavar="PATTERN", help="a regular expression, such as 'pods/watch|metrics'")
    sizes = parser.add_argument_group("sizes, whose defaults are listed with the cases")
    sizes.add_argument("--rounds", type=int)
    sizes.add_argument("--seconds", type=float, help="of each program in a round")
    sizes.add_argument("--gigabytes", type=float, help="of the store")
    sizes.add_argument("--count", type=int, help="of nodes, keys, clients, watchers or MiB")
    return parser


def checked_kinds(parser: argparse.ArgumentParser, given: argparse.Namespace) -> str:
    if given.kinds and not kinds.CASES.keys() & given.cases:
        parser.error("none of these cases takes --kinds")
    if "kinds-growth" in given.cases and given.count is not None and given.count < 10:
        parser.error("kinds-growth needs a --count of at least 10")
    try:
        if not kinds.selected(given.kinds):
            parser.error(f"--kinds: no kind matches {given.kinds!r}. {pages.MANUAL} lists the kinds, such as pods/list")
    except re.error as error:
        parser.error(f"--kinds is no regular expression: {error}")
    return str(given.kinds)


def checked_options(parser: argparse.ArgumentParser, given: argparse.Namespace) -> Options:
    peer = given.baseline
    if not peer and (folder := os.environ.get("ETCD_GO_PROGRAMS")):
        peer = Path(folder, "etcd")
    if not peer and not given.cases:
        parser.error("set ETCD_GO_PROGRAMS to the folder with the programs of Go etcd 3.7, or give --baseline")
    programs = {"--ours": given.ours, "--load": given.load, "--baseline" if given.baseline else "ETCD_GO_PROGRAMS": peer}
    for source, program in programs.items():
        if program and not is_program(program):
            parser.error(f"{source}: {program} is no program")
    if not given.directory.is_dir() or not os.access(given.directory, os.W_OK):
        parser.error(f"--directory: {given.directory} is no writable directory")
    return Options(
        ours=given.ours.absolute(),
        peer=(peer or Path()).absolute(),
        load=given.load.absolute(),
        directory=given.directory.absolute(),
        kubernetes=given.kubernetes.absolute(),
        bucket=given.bucket,
        kinds=checked_kinds(parser, given))


def checked_sizes(parser: argparse.ArgumentParser, given: argparse.Namespace) -> dict[str, float]:
    sizes = {size: getattr(given, size) for size in SIZES if getattr(given, size) is not None}
    for size, value in sizes.items():
        if not 0 < value < math.inf:
            parser.error(f"--{size} must be a number above 0")
        if not any(size in CASES[name].sizes for name in given.cases or STANDARD):
            parser.error(f"none of these cases takes --{size}")
    return sizes


def runnable(parser: argparse.ArgumentParser, named: list[str], options: Options) -> list[str]:
    """A case that cannot run is an error if it was named, and is left out otherwise."""
    names = [name for name in CASES if name in (named or STANDARD)]
    missing = {name: f"{name} needs {text}" for name in names if (text := CASES[name].missing(options))}
    if missing and named:
        parser.error("; ".join(missing.values()))
    for text in missing.values():
        print(f"Left out: {text}.")
    return [name for name in names if name not in missing]


def go_name(program: Path) -> str:
    """Our own program also reports the version 3.7, but names no release of Go."""
    if not is_program(program):
        return ""
    lines = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
    return f"Go etcd {lines.split()[2]}" if "Go Version:" in lines else str(program)


def run(names: list[str], options: Options, sizes: Mapping[str, float], peer: str) -> dict[str, Row | None]:
    """The results of the cases that succeed. One that fails does not cost the others theirs."""
    results = {}
    head = ""
    for name in names:
        case = CASES[name]
        own_sizes: dict[str, Any] = {size: sizes.get(size, default) for size, default in case.sizes.items()}
        if not case.head:
            print(f"\n{name}: {case.title.replace('COUNT', str(own_sizes.get('count')))}\n")
        elif case.head != head:
            print("\n" + (case.head if peer.startswith("Go etcd") else case.head.replace("Go", "baseline")))
        head = case.head
        try:
            results[name] = case.run(replace(options, **own_sizes))
        except (OSError, ValueError, subprocess.SubprocessError, http.client.HTTPException) as error:
            print(f"{name} has failed: {error}", file=sys.stderr)
    return results


def main() -> None:
    parser = make_parser()
    given = parser.parse_args()
    if unknown := [name for name in given.cases if name not in CASES]:
        parser.error(f"there is no case {unknown[0]}; --help lists them")
    sizes = checked_sizes(parser, given)
    options = checked_options(parser, given)
    names = runnable(parser, given.cases, options)
    peer = str(given.baseline or go_name(options.peer))
    refusals = pages.refusals(peer, sizes, is_whole=set(STANDARD) <= set(names))
    print(f"This run only prints: {'; '.join(refusals)}." if refusals else "This run writes its results into the pages.")
    if peer:
        print(f"The other program is {peer}. A ratio is the median of the rounds, with the lowest and the highest.")
    hardware = machine.description(options.directory)
    print(hardware)
    results = run(names, options, sizes, peer)
    rows = {name: row for name, row in results.items() if row}
    for note in pages.notes(list(rows.values()), peer):
        print(f"\n{note}")
    if failed := [name for name in names if name not in results]:
        sys.exit(f"Failed: {', '.join(failed)}. The pages are unchanged.")
    if not refusals:
        pages.write([rows[name] for name in ordinary_load.CASES], [rows[name] for name in full_load.CASES], peer, hardware)
        print(f"\nWrote {pages.README}, {pages.MANUAL} and {pages.CHART}.")


if __name__ == "__main__":
    # A result must appear when its case ends, also in a file or a pipe.
    sys.stdout = open(sys.stdout.fileno(), "w", buffering=1, encoding="utf-8", closefd=False)
    # A thousand connections need more than the usual 1,024 descriptors.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # An exception ends the members and unmounts their disks.
    for ending in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(ending, lambda number, _: sys.exit(128 + number))
    main()
