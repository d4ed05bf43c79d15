"""Tries the proofs of container/vulnerabilities.toml on the programs that were built."""

import re
import subprocess
import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from . import programs, recipe

STATEMENTS = recipe.CONTAINER / "vulnerabilities.toml"
STATUSES = ["not_affected", "affected", "under_investigation"]
C_SUFFIXES = {".c", ".cc", ".cpp", ".h", ".hpp", ".inc"}


@dataclass(frozen=True)
class Statement:
    """An entry of the file, whose first lines explain the fields."""

    ids: list[str]
    source: str
    status: str
    text: str
    no_symbol: str = ""
    no_source: str = ""
    no_file: str = ""

    @property
    def is_about_swift(self) -> bool:
        return "/" in self.source


@dataclass(frozen=True)
class Evidence:
    symbols: list[str]
    # Folders of sources, by the repository of their package.
    sources: dict[str, Path]
    files: list[str]


def read(path: Path = STATEMENTS) -> list[Statement]:
    try:
        found = [Statement(**entry) for entry in tomllib.loads(path.read_text("utf-8-sig"))["statement"]]
    except (ValueError, LookupError, TypeError) as error:
        raise SystemExit(f"{path.name} cannot be read: {error}") from None
    for statement in found:
        if not isinstance(statement.ids, list) or statement.status not in STATUSES:
            raise SystemExit(f"{path.name}: {statement.ids} needs a list of ids, and one of the statuses {', '.join(STATUSES)}")
        if statement.status == "not_affected" and not (statement.no_symbol or statement.no_source):
            raise SystemExit(f"{path.name}: {statement.ids} has the status not_affected, which needs no_symbol or no_source")
    return found


def symbols_of(program: Path) -> list[str]:
    command = ["nm", "--demangle", "--just-symbols", "--no-sort", str(program)]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()


def of_build(files: Iterable[str]) -> Evidence:
    """The evidence of the built programs, and of an image with these files."""
    sources = {recipe.TITLE: programs.SOURCES / "Sources"}
    for pin in programs.linked():
        sources[programs.repository(pin)] = programs.checkout(pin["identity"]) / "Sources"
    evidence = Evidence(symbols_of(programs.SYMBOLS), sources, list(files))
    # Nothing would be found in a list that lacks the imports or the C++ library, or in a folder that has moved.
    if not (first_match(r"^malloc(@|$)", evidence.symbols) and first_match(r"^operator new\(", evidence.symbols)):
        raise SystemExit(f"{programs.SYMBOLS} lacks symbols that the programs have, so it proves nothing")
    if missing := [str(folder) for folder in sources.values() if not folder.is_dir()]:
        raise SystemExit(f"these sources are missing, so they prove nothing: {', '.join(missing)}")
    return evidence


def first_match(pattern: str, texts: Iterable[str]) -> str | None:
    return next(filter(re.compile(pattern).search, texts), None)


def refutation(statement: Statement, evidence: Evidence) -> str | None:
    """What contradicts the statement's proof; None if it holds."""
    if statement.no_symbol and (symbol := first_match(statement.no_symbol, evidence.symbols)):
        return f"the programs have the symbol {symbol}"
    if statement.no_file and (file := first_match(statement.no_file, evidence.files)):
        return f"the image has the file {file}"
    if not statement.no_source:
        return None
    # Only Swift can call a Swift package.
    suffixes = {".swift"} if statement.is_about_swift else {".swift", *C_SUFFIXES}
    for repository, folder in evidence.sources.items():
        if repository == statement.source:
            continue
        for path in sorted(path for path in folder.rglob("*") if path.suffix in suffixes and path.is_file()):
            if found := re.search(statement.no_source, path.read_text(errors="replace")):
                return f"{path.relative_to(folder)} of {repository} names {found[0]}"
    return None


def tried(statements: list[Statement], evidence: Evidence) -> list[Statement]:
    """The statements as they may be published: one whose proof fails claims nothing."""
    result = []
    for statement in statements:
        if reason := refutation(statement, evidence):
            print(f"warning: the proof for {', '.join(statement.ids)} fails: {reason}")
            statement = replace(statement, status="under_investigation", text=f"The code may be in use: {reason}.")
        result.append(statement)
    return result
