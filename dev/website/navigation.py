"""Turns the `nav` of settings.toml into a list of pages for Zensical."""

from collections.abc import Iterator
from pathlib import Path
from typing import TypeAlias

Entry: TypeAlias = "str | dict[str, str | list[Entry]]"


def paths(entries: list[Entry]) -> Iterator[str]:
    for entry in entries:
        for value in [entry] if isinstance(entry, str) else entry.values():
            yield from [value] if isinstance(value, str) else paths(value)


def expanded(navigation: list[Entry], root: Path) -> list[Entry]:
    """Replaces each pattern with the pages that match it and have no entry of their own."""
    named = set(paths(navigation))

    def expand(entries: list[Entry]) -> Iterator[Entry]:
        for entry in entries:
            if isinstance(entry, dict):
                yield {title: value if isinstance(value, str) else list(expand(value)) for title, value in entry.items()}
            elif "*" in entry:
                yield from sorted({str(path.relative_to(root)) for path in root.glob(entry)} - named)
            else:
                yield entry

    return list(expand(navigation))
