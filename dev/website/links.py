"""Checks the links in the finished site."""

import os
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        # What a browser loads without a click.
        self.resources: set[str] = set()
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value for name, value in attrs if value}
        if "id" in values:
            self.anchors.add(values["id"])
        if target := values.get("href") or values.get("src"):
            is_link = tag == "a" or values.get("rel") == "canonical"
            (self.links if is_link else self.resources).add(target)


def problems(site: Path, pages: list[str]) -> Iterator[str]:
    parsed = {site / page: Page(site / page) for page in pages}
    for path, page in parsed.items():
        name = path.relative_to(site)
        for link in sorted(page.links | page.resources):
            parts = urlsplit(link)
            if parts.scheme or parts.netloc:
                if parts.netloc and link in page.resources:
                    yield f"{name}: {link} would be loaded from another host"
                continue
            target = Path(os.path.normpath(path.parent / unquote(parts.path))) if parts.path else path
            if target.is_dir():
                target /= "index.html"
            if not target.is_file():
                yield f"{name}: {link} leads to no file, or to a page that the navigation in dev/website/settings.toml lacks"
            elif parts.fragment and target in parsed and unquote(parts.fragment) not in parsed[target].anchors:
                yield f"{name}: {link} leads to no heading"
