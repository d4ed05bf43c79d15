"""Builds the website, and fails if a page is missing from the navigation or a link is broken."""

import argparse
import json
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from website import ROOT, SiteError, docc, links, navigation, run
from website.pages import Pages, address

HERE = Path(__file__).parent
# Browsers start no worker from a file: URL, but from a blob. So the search also works in a folder that no server shows.
SEARCH_WORKER = """if (location.protocol === "file:") {
    const address = URL.createObjectURL(new Blob([%s]));
    window.Worker = class extends Worker { constructor() { super(address); } };
}
"""


def read_settings(root: Path) -> dict[str, Any]:
    try:
        settings = tomllib.loads((root / "dev/website/settings.toml").read_text("utf-8-sig"))
    except tomllib.TOMLDecodeError as error:
        raise SiteError(f"dev/website/settings.toml: {error}") from error
    settings["nav"] = navigation.expanded(settings["nav"], root)
    present = {str(path.relative_to(root)) for path in root.glob("Documentation/**/*.md")}
    if missing := sorted(present - set(navigation.paths(settings["nav"]))):
        raise SiteError(f"Add these pages to the navigation in dev/website/settings.toml: {', '.join(missing)}")
    return settings


def run_zensical(folder: Path, settings: dict[str, Any]) -> None:
    """Builds `site` from `docs`, both in this folder."""
    assets = folder / "docs/assets"
    assets.mkdir()
    shutil.copy(HERE / "style.css", assets)
    # JSON is YAML, too.
    (folder / "mkdocs.yml").write_text(json.dumps(settings))
    run("Zensical has failed", [sys.executable, "-m", "zensical", "build", "--strict"], folder)
    [worker] = folder.glob("site/assets/javascripts/workers/search.*.js")
    (folder / "site/assets/iframe-worker.js").write_text(SEARCH_WORKER % json.dumps(worker.read_text("utf-8")))


def build(root: Path, folder: Path, url: str, with_docc: bool) -> None:
    settings = read_settings(root)
    pages = Pages(root, folder / "docs")
    for path in navigation.paths(settings["nav"]):
        pages.add(path)
    addresses = [address(str(path.relative_to(pages.folder))) for path in sorted(pages.folder.rglob("*.md"))]
    catalogs = docc.catalogs(root) if with_docc else []
    if catalogs:
        [reference] = [section["Reference"] for section in settings["nav"] if "Reference" in section]
        reference.append({"Swift API (DocC)": [{catalog.stem: docc.front_page(catalog)} for catalog in catalogs]})
    run_zensical(folder, settings | ({"site_url": url} if url else {}))
    for catalog in catalogs:
        docc.build(catalog, folder / "site", urlsplit(url).path.rstrip("/"))
    if found := list(links.problems(folder / "site", addresses)):
        raise SiteError("\n".join(found))


def main() -> None:
    parser = argparse.ArgumentParser(prog="website", description=__doc__)
    parser.add_argument("--root", type=Path, default=ROOT, help="the repository; the site goes to .build/site in it")
    parser.add_argument("--url", default="", help="the address at which the site is published")
    parser.add_argument("--docc", choices=["yes", "no"], default="yes", help="whether to add the libraries' DocC pages")
    options = parser.parse_args()
    if options.url and urlsplit(options.url).scheme not in ("http", "https"):
        parser.error(f"the address of the site must begin with http:// or https://, but is {options.url}")
    site = options.root.resolve() / ".build/site"
    site.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        try:
            build(options.root.resolve(), Path(folder), options.url, options.docc == "yes")
        except SiteError as error:
            sys.exit(str(error))
        shutil.rmtree(site, ignore_errors=True)
        shutil.move(Path(folder) / "site", site)
    print(f"The site is in {site}")


main()
