#!/usr/bin/env python3
"""Writes the pages in Documentation/Reference and the table of queues on the page about overload from the code.

    dev/references.py .build/debug [--check]

Flags and commands come from the help texts of the programs in that folder, all else from the sources.
"""

import argparse
import difflib
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FOLDER = ROOT / "Documentation/Reference"
NOTE = "<!-- Written by dev/references.py. Do not edit. -->"
OVERLOAD = ROOT / "Documentation/Operations/Overload.md"
REST_NOTE = "<!-- The rest is written by dev/references.py. Do not edit. -->"
UNITS = {"Bytes": {1: "B", 1 << 10: "KiB", 1 << 20: "MiB"}, "Nanoseconds": {1: "ns", 1000: "µs", 1000**2: "ms"}, "Seconds": {1: "s"}}

# The writer in AccessLogLine.swift decides which fields exist. A field without a row here is an error, and so is the reverse.
ACCESS_LOG = {
    "time": "when the call has ended, in UTC",
    "caller": "the user of the call's token, or else the common name of the client's certificate",
    "address": "the client's address and port",
    "method": "service and method, such as `etcdserverpb.KV/Put`",
    "keys": "a list with an object for each operation",
    "op": "in `keys`: `get`, `put`, `delete`, `watch`, `lock`, `unlock`, or `grant` and `revoke` for permissions",
    "key": "in `keys`: the key, or the start of a range; at most its first 1,024 bytes",
    "key_size": "in `keys`: the size of a key that was cut",
    "end": "in `keys`: the end of a range",
    "end_size": "in `keys`: the size of an end that was cut",
    "ignore_lease": "in `keys`: true if a put leaves the key's lease as it is",
    "omitted_keys": "how many operations are missing in `keys`, because their text would be too long",
    "user": "the user that the call concerns, such as the one that logs in",
    "role": "the role that the call concerns",
    "member": "the member that the call concerns, in hexadecimal digits",
    "lease": "the lease that the call concerns, in hexadecimal digits; in `keys`, the lease of a put",
    "revision": "that of the change, or else the latest one; for a compaction, the requested one",
    "changed": "true if the call has changed keys",
    "duration_ms": "how long the call took; missing while it runs",
    "code": "gRPC's status code, such as `OK`; missing while the call runs",
}


def source(name: str) -> str:
    return next((ROOT / "Sources").rglob(name)).read_text(encoding="utf-8")


def output(*command: str | Path) -> str:
    return subprocess.run(command, capture_output=True, encoding="utf-8", check=True, timeout=120, env={}).stdout


def table(head: list[str], rows: Iterable[Iterable[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]]) if lines[1:] else ""


def plain(text: str) -> str:
    """A help text, with what Markdown would take for markup escaped."""
    return re.sub(r"([\\*<`\[])", r"\\\1", " ".join(text.split()))


def flag_table(text: str) -> str:
    """The flags in a help text of a command, without those of its parents."""
    found = re.findall(r"(?m)^ +((?:-\w, )?--\S+(?: \S+)?)  +(.*)$", text.partition("\nGlobal Flags:")[0].rpartition("\nFlags:")[2])
    return table(["Flag", "Meaning"], ((f"`{flag}`", plain(meaning)) for flag, meaning in found if not flag.endswith("--help")))


def commands(program: Path, *words: str, summary: str = "") -> list[str]:
    """The sections of a command and of all below it."""
    text = output(program, *words, "--help")
    about, _, usage = text.partition("Usage:\n")
    parts = []
    if words:
        examples = re.search(r"(?s)\nExamples:\n(.*?)\n\n(?:Flags|Available Commands):", usage)
        call = usage.partition("\n")[0].strip() + (f"\n\nExamples:\n{examples[1]}" if examples else "")
        summary = plain(about.partition("\n\n")[0] or summary)
        parts = [f"## {program.name} {' '.join(words)}", summary, f"```\n{call}\n```", flag_table(usage)]
    for section in re.findall(r"(?mi)^[\w -]*commands:?\n((?:  .*\n)+)", usage):
        for word, short in re.findall(r"(?m)^  ([a-z][a-z0-9-]*) (.*)", section):
            if word not in ("help", "options"):
                parts += commands(program, *words, word, summary=short)
    return parts


def flags(program: Path) -> list[str]:
    parts = [
        "# Flags of etcd",
        "`etcd --help` prints these. Each also has a variable: `ETCD_DATA_DIR` for `--data-dir`. For the flags that etcd 3.7 has removed,\n"
        "see [Migration](../MIGRATION.md#settings). `--config-file` [replaces those of Go etcd](../OPERATIONS.md#settings),\n"
        "and `--version` prints the versions."]
    for group, text in re.findall(r"(?m)^(\S.*):\n((?:  --.*\n(?:    .*\n)+)+)", output(program, "--help")):
        found = re.findall(r"(?m)^  (--\S+) '(.*)'\n((?:    .*\n)+)", text)
        rows = ((f"`{name}`", f"`{default}`" if default else "", plain(meaning)) for name, default, meaning in found)
        parts += [f"## {group}", table(["Flag", "Default", "Meaning"], rows)]
    return [*parts, *commands(program, "dev"), *commands(program, "gateway", "start"), *commands(program, "grpc-proxy", "start")]


def tool(program: Path) -> list[str]:
    common = flag_table(output(program, "options") if program.name == "etcdctl" else output(program, "version", "--help").replace(
        "\nGlobal Flags:", "\nFlags:"))
    return [
        f"# Commands of {program.name}", f"`{program.name} COMMAND --help` prints more about each.", "## Flags of all commands", common,
        *commands(program)]


def metrics() -> list[str]:
    found = sorted(re.findall(r'"(\w+)":\s+"((?:[^"\\]|\\.)*)"', source("MetricHelp.swift")))
    return [
        "# Metrics",
        "`curl http://localhost:2379/metrics` prints these, with their types and labels. Some appear only with their flag, or after their\n"
        "first event. [Monitoring](../Operations/Monitoring.md#alerts) says which to watch.",
        table(["Metric", "Meaning"], ((f"`{name}`", plain(text.replace('\\"', '"'))) for name, text in found))]


def access_log() -> list[str]:
    if differing := set(re.findall(r'\\"(\w+)\\":', source("AccessLogLine.swift"))) ^ set(ACCESS_LOG):
        sys.exit(f"ACCESS_LOG and AccessLogLine.swift differ in: {', '.join(sorted(differing))}")
    return [
        "# Fields of the access log",
        "Each line of the [access log](../Operations/WhoDoesWhat.md#access-log) is a JSON object. Empty fields are left out.",
        table(["Field", "Meaning"], ((f"`{name}`", meaning) for name, meaning in ACCESS_LOG.items()))]


def commented(text: str, declaration: str) -> list[tuple[str, ...]]:
    """The comment of each such declaration, and the groups of its pattern. A declaration without a comment is an error."""
    found = re.findall(rf"(?m)((?:^    /// .*\n)*)^    {declaration}$", text)
    if bare := [name for comment, name, *_ in found if not comment]:
        sys.exit(f"These need a comment for the manual: {', '.join(bare)}")
    return [(" ".join(comment.replace("///", "").split()), *groups) for comment, *groups in found]


def quantity(name: str, expression: str) -> str:
    if not (match := re.fullmatch(r"([\d_]+)(?: << (\d+))?", expression)):
        sys.exit(f"Limits.{name} must be a number or a shift, and is: {expression}")
    value = int(match[1]) << int(match[2] or 0)
    units = next((units for word, units in UNITS.items() if word in name), {1: ""})
    size = max(size for size in units if value % size == 0)
    return f"{value // size:,} {units[size]}".strip()


def overload(page: str) -> str:
    """The page, with a new table after its mark."""
    queues = commented(source("Resource.swift"), r"case (\w+)")
    rows = ((f"`{re.sub('([A-Z])', lambda letter: '_' + letter[1].lower(), name)}`", meaning) for meaning, name in queues)
    return "\n\n".join([page.partition(REST_NOTE)[0] + REST_NOTE, "## Queues", table(["Queue", "Meaning"], rows)]) + "\n"


def built_in_limits() -> list[str]:
    """Constants whose comment begins with `Internal:` are left out, and so are sections that have no other constants."""
    parts = [
        "# Built-in limits",
        "These limits are constants in the code. [Overload](../Operations/Overload.md) has the limits that you can set.\n"
        "Each row ends with the name of the constant."]
    for path in sorted((ROOT / "Sources/Core/EtcdAdmission").glob("Limits*.swift"), key=lambda path: path.stem):
        for section in path.read_text(encoding="utf-8").split("// MARK: ")[1:]:
            limits = commented(section, r"package static let (\w+)(?:: \w+)? = (.*)")
            limits = [limit for limit in limits if not limit[0].startswith("Internal:")]
            rows = ((quantity(name, value), f"{reason} (`{name}`)") for reason, name, value in limits)
            if limits:
                parts += ["## " + section.partition("\n")[0], table(["Limit", "What is limited, and what happens at the limit"], rows)]
    return parts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the folder with etcd, etcdctl and etcdutl")
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if a page is stale")
    options = parser.parse_args()
    etcd, etcdctl, etcdutl = programs = [options.programs.absolute() / name for name in ("etcd", "etcdctl", "etcdutl")]
    if missing := [str(program) for program in programs if not program.is_file()]:
        parser.error(f"no such program: {', '.join(missing)}")
    pages = {"Flags": flags(etcd), "Etcdctl": tool(etcdctl), "Etcdutl": tool(etcdutl), "Metrics": metrics(), "AccessLog": access_log()}
    pages["Limits"] = built_in_limits()
    changes: list[str] = []
    texts = {FOLDER / f"{name}.md": "\n\n".join(part for part in [NOTE, *parts] if part) + "\n" for name, parts in pages.items()}
    texts[OVERLOAD] = overload(OVERLOAD.read_text(encoding="utf-8"))
    for path, text in texts.items():
        if options.check:
            old = path.read_text(encoding="utf-8") if path.exists() else ""
            changes += difflib.unified_diff(old.splitlines(True), text.splitlines(True), path.name, "the code", n=0)
        else:
            FOLDER.mkdir(exist_ok=True)
            path.write_text(text, encoding="utf-8")
    if changes:
        sys.exit("".join(changes) + f"The references are stale: run dev/references.py {options.programs}")


if __name__ == "__main__":
    main()
