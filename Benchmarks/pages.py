"""Presents the results of compare.py: the tables, the chart, and the marked regions of README.md and Benchmarks/README.md."""

import re
import textwrap
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from typing import NamedTuple

from ratios import Row

ROOT = Path(__file__).resolve().parents[1]
README = "README.md"
MANUAL = "Benchmarks/README.md"
CHART = "Benchmarks/comparison.svg"
REGION = re.compile(r"(?s)(?<=<!-- measured -->\n).*?(?=<!-- /measured -->)")
# The fewest rounds that are published.
ROUNDS = 7
FULL_COLUMNS = ["rate", "processor", "p50", "p99", "heap"]
FULL_HEAD = (
    "| Full load | Requests/s | Throughput ÷ Go | Processor time ÷ Go | p50 ÷ Go | p99 ÷ Go | Heap ÷ Go |\n|---|---|---|---|---|---|---|")
ORDINARY_HEAD = "| Ordinary load, 3 members | Measure | Ours | Go | Ours ÷ Go |\n|---|---|---|---|---|"
# The title of a figure, its unit, and the factor that gives this unit.
ORDINARY_FIGURES = {
    "busy": ("processor time in a second", "ms", 1e3),
    "processor": ("processor time for a call", "µs", 1e6),
    "total": ("processor time", "s", 1),
    "p50": ("median latency", "ms", 1e-3),
    "trips": ("median latency", "round trips", 1),
    "device": ("bytes to a member's disk, for a call", "KiB", 1 / 1024),
    "write_bytes": ("a member's `write_bytes`, for a call", "KiB", 1 / 1024),
}
ROW_PIXELS = 26
BAR_PIXELS = 230


def rounded(value: float) -> str:
    """With three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def full_line(row: Row) -> str:
    ratios = " | ".join(str(row.ratio(name)) for name in FULL_COLUMNS)
    return f"| {row.title} | {rounded(row.medians('rate')[0])} | {ratios} |"


def ordinary_lines(row: Row) -> str:
    lines = []
    for name in filter(row.has, ORDINARY_FIGURES):
        title, unit, factor = ORDINARY_FIGURES[name]
        sides = " | ".join(f"{rounded(median * factor)} {unit}" for median in row.medians(name))
        lines.append(f"| {row.title} | {title} | {sides} | {row.ratio(name)} |")
    return "\n".join(lines)


def notes(rows: Sequence[Row], peer: str) -> list[str]:
    found = []
    for row in rows:
        if row.has("light"):
            found.append(f'In "{row.title}", the p95 of the low-rate writers is {row.ratio("light")} times that with {peer}.')
        ours, theirs = row.failed_calls()
        if ours or theirs:
            found.append(f'In "{row.title}", {ours:,} calls failed here, and {theirs:,} with {peer}.')
    return found


class Panel(NamedTuple):
    heading: str
    # A row has at most one of these figures.
    names: Sequence[str]
    better: str = "less"

    def draw(self, rows: Sequence[Row], left: int, top: int) -> list[str]:
        """A bar for each median, a whisker for its spread, and a line where Go etcd is."""
        ratios = {top + ROW_PIXELS * number: row.ratio(name) for number, row in enumerate(rows) for name in filter(row.has, self.names)}
        scale = BAR_PIXELS / max([1, *(ratio.highest for ratio in ratios.values())])
        parts = [f'<text x="{left}" y="{top - 10}"><tspan font-weight="bold">{self.heading}</tspan>: {self.better} is better</text>']
        for y, ratio in ratios.items():
            is_worse = ratio.median < 1 if self.better == "more" else ratio.median > 1
            colour = "#f0a04b" if is_worse else "#64a5e8"
            end = ratio.highest * scale
            # A number that would cross the line goes behind it.
            x = left + (scale if scale - 42 < end < scale else end) + 6
            parts += [
                f'<rect x="{left}" y="{y + 4}" width="{ratio.median * scale:.0f}" height="18" fill="{colour}"/>',
                f'<path d="M{left + ratio.lowest * scale:.0f} {y + 9}v8m0 -4H{left + end:.0f}m0 -4v8" stroke="#222"/>',
                f'<text x="{x:.0f}" y="{y + 17}">{ratio.median:.2f}</text>']
        return [*parts, f'<path d="M{left + scale:.0f} {top}v{ROW_PIXELS * len(rows)}" stroke="#222" stroke-dasharray="4 3"/>']


def chart(ordinary: Sequence[Row], full: Sequence[Row], peer: str) -> str:
    """It has a background, so that it can be read on dark pages."""
    processor = Panel("Processor time", ["busy", "processor", "total"])
    sections = [
        ("Ordinary load, 3 members", ordinary, Panel("Median latency", ["p50", "trips"]), processor),
        ("", ordinary, Panel("Bytes to the disk", ["device"]), Panel("write_bytes in /proc", ["write_bytes"])),
        ("Full load", full, Panel("Requests per second", ["rate"], "more"), processor)]
    parts = []
    top = 36
    for heading, candidates, first, second in sections:
        rows = [row for row in candidates if any(map(row.has, [*first.names, *second.names]))]
        parts.append(f'<text x="300" y="{top - 10}" text-anchor="end" font-weight="bold">{heading}</text>')
        for number, row in enumerate(rows):
            parts.append(f'<text x="300" y="{top + ROW_PIXELS * number + 17}" text-anchor="end">{escape(row.title)}</text>')
        parts += first.draw(rows, 312, top)
        parts += second.draw(rows, 620, top)
        top += ROW_PIXELS * len(rows) + 44
    legend = f"Dashed line: {escape(peer)} = 1. Orange is worse than Go. Whiskers: the lowest and the highest round."
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="910" height="{top}" font-family="sans-serif" font-size="13" fill="#222">',
        f"<title>Ordinary load and full load, as ratios to {escape(peer)}</title>",
        '<rect width="100%" height="100%" fill="#fff"/>',
        *parts,
        f'<text x="455" y="{top - 16}" text-anchor="middle" fill="#666">{legend}</text>',
        "</svg>\n"])


def refusals(peer: str, sizes: Mapping[str, float], is_whole: bool, root: Path = ROOT) -> list[str]:
    """Why a run is not published. `sizes` are those that the command line sets."""
    reasons = []
    if not is_whole:
        reasons.append("not all standard cases run")
    if not peer.startswith("Go etcd 3.7."):
        reasons.append("the other program is not Go etcd 3.7 from ETCD_GO_PROGRAMS")
    if sizes.get("rounds", ROUNDS) < ROUNDS:
        reasons.append(f"there are fewer than {ROUNDS} rounds")
    reasons += [f"--{name} changes the cases" for name in sizes if name != "rounds"]
    for page in (README, MANUAL):
        if len(REGION.findall((root / page).read_text(encoding="utf-8"))) != 1:
            reasons.append(f"{page} needs one region between <!-- measured --> and <!-- /measured -->")
    return reasons


def write(ordinary: Sequence[Row], full: Sequence[Row], peer: str, hardware: str, root: Path = ROOT) -> None:
    def paragraph(*sentences: str) -> str:
        return textwrap.fill(" ".join(sentences), 135, break_on_hyphens=False)

    method = f"Each ratio to {peer} is the median of {len(full[0].ours)} interleaved rounds, with the lowest and the highest."
    legend = "100 × 10 means 100 connections with ten calls in flight on each."
    direction = "Above 1 is better for throughput, and below 1 for the rest."
    below_chart = {
        root / MANUAL: "\n\n".join([
            "\n".join([ORDINARY_HEAD, *map(ordinary_lines, ordinary)]),
            "\n".join([FULL_HEAD, *map(full_line, full)]),
            paragraph(method, direction, legend, *notes([*ordinary, *full], peer), hardware)]),
        root / README: f"{paragraph(method, legend)}\nMembers and load share [one machine]({MANUAL}#beside-go-etcd)."}
    (root / CHART).write_text(chart(ordinary, full, peer), encoding="utf-8")
    for page, text in below_chart.items():
        image = f"![Ordinary load and full load beside {peer}]({(root / CHART).relative_to(page.parent)})"
        before, after = REGION.split(page.read_text(encoding="utf-8"))
        page.write_text(f"{before}\n{image}\n\n{text}\n\n{after}", encoding="utf-8")
