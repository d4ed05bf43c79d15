"""What a case of compare.py is: its options, and what it needs of the machine."""

import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ratios import Row


@dataclass(frozen=True)
class Options:
    ours: Path
    # The program to compare with.
    peer: Path
    load: Path
    directory: Path
    kubernetes: Path
    bucket: str
    # Each case has its own defaults for these sizes.
    rounds: int = 0
    seconds: float = 0
    gigabytes: float = 0
    count: int = 0
    # A regular expression that selects kinds of request.
    kinds: str = ""

    @property
    def programs(self) -> tuple[Path, Path]:
        return self.ours, self.peer


# Returns what is missing, or an empty text.
Need = Callable[[Options], str]


@dataclass(frozen=True)
class Case:
    title: str
    # Prints its results. A case that can be published also returns them.
    run: Callable[[Options], Row | None]
    sizes: Mapping[str, float] = field(default_factory=dict)
    needs: Sequence[Need] = ()
    # The head of a table that it shares with its neighbours.
    head: str = ""

    def missing(self, options: Options) -> str:
        """The first need that is not met. A later one may rely on the earlier ones."""
        return next((text for need in self.needs if (text := need(options))), "")


def is_program(path: Path) -> bool:
    return path.is_file() and os.access(path, os.X_OK)


def needs_peer(options: Options) -> str:
    return "" if is_program(options.peer) else "--baseline, or the folder of Go's etcd in ETCD_GO_PROGRAMS"


def needs_root(_: Options) -> str:
    return "root" if os.geteuid() else ""


def needs_tools(*names: str) -> Need:
    return lambda _: " and ".join(name for name in names if not shutil.which(name))


def needs_our(name: str) -> Need:
    return lambda options: "" if is_program(options.ours.with_name(name)) else f"{name} beside {options.ours}"


def needs_their(name: str) -> Need:
    return lambda options: "" if is_program(options.peer.with_name(name)) else f"{name} beside {options.peer}"
