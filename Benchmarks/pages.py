"""Writes the results of compare.py: the chart, and the marked regions of README.md and Benchmarks/README.md."""

import re
import sys
import textwrap
from dataclasses import dataclass
from html import escape
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
README, BENCHMARKS, CHART = FOLDER.parent / "README.md", FOLDER / "README.md", FOLDER / "comparison.svg"
REGION = re.compile(r"(?s)(?<=<!-- measured -->\n).*?(?=<!-- /measured -->)")
COLUMNS = ["rate", "processor", "p50", "p99", "heap"]
HEAD = "| Work | Requests/s | Throughput ÷ Go | Processor time ÷ Go | p50 ÷ Go | p99 ÷ Go | Heap ÷ Go |\n|---|---|---|---|---|---|---|"


@dataclass(frozen=True)
class Row:
    title: str
    rate: float
    # Ours divided by Go's.
    ratios: dict[str, float]
    # Ours and Go's, in all rounds.
    failed_calls: tuple[int, int] = (0, 0)

    def line(self) -> str:
        ratios = " | ".join(f"{self.ratios[name]:.2f}" for name in COLUMNS)
        return f"| {self.title} | {float(f'{self.rate:.3g}'):,.0f} | {ratios} |"

    def notes(self, peer: str = "Go etcd") -> list[str]:
        notes = []
        if "light" in self.ratios:
            notes.append(f'In "{self.title}", the p95 of the low-rate writers is {self.ratios["light"]:.2f} times that with {peer}.')
        if any(self.failed_calls):
            notes.append(f'In "{self.title}", {self.failed_calls[0]:,} calls failed here, and {self.failed_calls[1]:,} with {peer}.')
        return notes


def chart(rows: list[Row], peer: str) -> str:
    """Two panels of bars, each with a line where Go etcd is. It has a background, so that it can be read on dark pages."""
    top, step, width = 58, 26, 230
    bottom = top + step * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="910" height="{bottom + 48}" font-family="sans-serif" font-size="13" fill="#222">',
        f"<title>Requests per second and processor time, as ratios to {escape(peer)}</title>",
        '<rect width="100%" height="100%" fill="#fff"/>']
    parts += [f'<text x="300" y="{top + step * n + 17}" text-anchor="end">{escape(row.title)}</text>' for n, row in enumerate(rows)]
    for left, name, heading, better in ((312, "rate", "Requests per second", "more"), (620, "processor", "Processor time", "less")):
        scale = width / max(1, *(row.ratios[name] for row in rows))
        line = f"{left + scale:.0f}"
        parts += [
            f'<text x="{left}" y="24" font-weight="bold">{heading}</text>',
            f'<text x="{left}" y="42" fill="#666">{better} is better; orange is worse than Go</text>',
            f'<text x="{line}" y="{bottom + 22}" text-anchor="middle">{escape(peer)} = 1</text>']
        labels = []
        for number, row in enumerate(rows):
            ratio, y = row.ratios[name], top + step * number
            colour = "#1565c0" if (ratio >= 1 if better == "more" else ratio <= 1) else "#e08214"
            parts.append(f'<rect x="{left}" y="{y + 4}" width="{ratio * scale:.0f}" height="18" fill="{colour}"/>')
            end = ratio * scale
            # A number that would cross the line goes behind it.
            x = left + (scale if scale - 42 < end < scale else end) + 6
            labels.append(f'<text x="{x:.0f}" y="{y + 17}">{ratio:.2f}</text>')
        parts += [f'<path d="M{line} {top - 4}V{bottom + 6}" stroke="#222" stroke-dasharray="4 3"/>', *labels]
    return "\n".join([*parts, "</svg>\n"])


def check_marks() -> None:
    for page in (README, BENCHMARKS):
        if len(REGION.findall(page.read_text(encoding="utf-8"))) != 1:
            sys.exit(f"{page} needs one region between <!-- measured --> and <!-- /measured -->")


def write(rows: list[Row], peer: str, method: str) -> None:
    CHART.write_text(chart(rows, peer), encoding="utf-8")
    legend = "100 × 10 means 100 connections with ten calls in flight on each."
    ratios = f"Ratios to {peer}: above 1 is better for requests per second, below 1 for the rest."
    details = " ".join([ratios, legend, *(note for row in rows for note in row.notes()), method])
    table = "\n".join([HEAD, *(row.line() for row in rows)])
    below_chart = {
        BENCHMARKS: f"{table}\n\n{textwrap.fill(details, 135, break_on_hyphens=False)}",
        README: f"{legend} Members and load share [one machine](Benchmarks/README.md#beside-go-etcd)."}
    for page, text in below_chart.items():
        image = f"![Requests per second and processor time beside {peer}]({CHART.relative_to(page.parent)})"
        before, after = REGION.split(page.read_text(encoding="utf-8"))
        page.write_text(f"{before}\n{image}\n\n{text}\n\n{after}", encoding="utf-8")
