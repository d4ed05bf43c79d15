"""Measures two sides in interleaved rounds, and calculates their ratios."""

import math
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeVar

Figures = dict[str, float]
Side = TypeVar("Side")
Result = TypeVar("Result")


class Ratio(NamedTuple):
    median: float
    lowest: float
    highest: float

    def __str__(self) -> str:
        return f"{self.median:.2f} ({self.lowest:.2f}–{self.highest:.2f})"


@dataclass(frozen=True)
class Row:
    title: str
    # The figures of each round.
    ours: Sequence[Figures]
    theirs: Sequence[Figures]

    def has(self, name: str) -> bool:
        return name in self.ours[0]

    def medians(self, name: str) -> list[float]:
        return [statistics.median(figures[name] for figures in side) for side in (self.ours, self.theirs)]

    def failed_calls(self) -> list[int]:
        return [int(sum(figures.get("failed", 0) for figures in side)) for side in (self.ours, self.theirs)]

    def ratio(self, name: str) -> Ratio:
        """Divides within each round, so that a machine whose speed drifts does not widen the spread."""
        if not all(0 < figures[name] < math.inf for figures in self.theirs):
            raise ValueError(f'a round has no "{name}" to divide by: make the rounds longer')
        rounds = [our[name] / their[name] for our, their in zip(self.ours, self.theirs, strict=True)]
        return Ratio(statistics.median(rounds), min(rounds), max(rounds))


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median, with the lowest and the highest value unless they read the same."""
    median, lowest, highest = (f"{pick(values):,.{digits}f}" for pick in (statistics.median, min, max))
    return median if lowest == highest else f"{median} ({lowest}–{highest})"


def summary(rounds: Sequence[Figures]) -> str:
    """A line for each figure. A round that ended early lacks the last ones."""
    lines = []
    for name in max(rounds, key=len):
        values = [figures[name] for figures in rounds if name in figures]
        gap = f", in only {len(values)} of {len(rounds)} rounds" if len(values) < len(rounds) else ""
        lines.append(f"{name}: {spread(values, 2)}{gap}")
    return "\n".join(lines)


def interleave(sides: Sequence[Side], measure: Callable[[Side], Result], rounds: int) -> tuple[list[Result], list[Result]]:
    results: tuple[list[Result], list[Result]] = ([], [])
    for number in range(rounds):
        # The second of a round may pay for what the first has left on the disk, so they swap places.
        for side in (1, 0) if number % 2 else (0, 1):
            results[side].append(measure(sides[side]))
    return results
