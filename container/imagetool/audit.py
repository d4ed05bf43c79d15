"""Finds the published fixes that the pins and the built images lack."""

import gzip
import json
import os
import re
import subprocess
import urllib.parse
from collections.abc import Iterable
from pathlib import Path

from . import archive, packages, programs, recipe, scan
from .archive import Archive
from .release import images


def changelog(debian: Archive, name: str) -> str:
    """Debian's changelog in the newest version of a package; empty if it has none."""
    files = packages.content({"path": debian.download(name)})
    folder = f"usr/share/doc/{name}"
    # Packages of one source can share a folder of documents.
    if folder in files:
        return changelog(debian, os.path.basename(files[folder][0].linkname))
    for file in ["changelog.Debian.gz", "changelog.gz"]:
        if data := files.get(f"{folder}/{file}", (None, b""))[1]:
            return gzip.decompress(data).decode(errors="replace")
    return ""


def fixed_since(version: str, log: str) -> list[str]:
    """The CVEs that a changelog names in its entries after `version`."""
    found: set[str] = set()
    for entry in re.split(r"^(?=\S+ \(\S+\) )", log, flags=re.MULTILINE):
        if heading := re.match(r"\S+ \((\S+)\) ", entry):
            if not archive.is_older(version, heading[1]):
                break
            found.update(re.findall(r"CVE-\d{4}-\d{4,}", entry))
    return sorted(found)


def outdated(debian: Archive, versions: Iterable[tuple[str, str, str]]) -> list[str]:
    """A sentence for each (name, version, version of the source) of which Debian has a newer version."""
    wanted = sorted(set(versions))
    offers = debian.newest(name for name, _, _ in wanted)
    sentences = []
    for name, version, source_version in wanted:
        if archive.is_older(version, offers[name].version):
            fixes = fixed_since(source_version, changelog(debian, name))
            reason = f"which fixes {', '.join(fixes)}" if fixes else "whose changelog names no CVE"
            sentences.append(f"{name} {version} is older than {offers[name].version}, {reason}")
    return sentences


def debian_packages(sbom: Path) -> dict[str, list[tuple[str, str, str]]]:
    """The Debian packages of a CycloneDX document, in the form of `outdated`, under the architecture of its image."""
    found, architectures = [], set()
    for part in json.loads(sbom.read_text())["components"]:
        if part.get("purl", "").startswith("pkg:deb/") and part["name"] != recipe.DISTROLESS_PACKAGE:
            qualifiers = dict(urllib.parse.parse_qsl(part["purl"].partition("?")[2]))
            found.append((part["name"], part["version"], qualifiers.get("upstream", "").partition("@")[2] or part["version"]))
            architectures.add(qualifiers.get("arch", "all"))
    return dict.fromkeys(architectures - {"all"}, found)


def newer_tag(location: str, version: str) -> str | None:
    """The newest release of a Swift package, if it is newer than `version`."""
    tags = subprocess.run(
        ["git", "ls-remote", "--tags", "--refs", location], check=True, capture_output=True, text=True, timeout=120,
        env={**os.environ, "GIT_TERMINAL_PROMPT": "0"}).stdout
    releases = re.findall(r"refs/tags/v?(\d+\.\d+\.\d+)$", tags, re.MULTILINE)
    newest: str = max([version, *releases], key=lambda text: [int(number) for number in re.findall(r"\d+", text)])
    return newest if newest != version else None


def report_swift_packages() -> None:
    """Only reports: a release of a Swift package does not say whether it fixes a vulnerability."""
    for pin in programs.linked():
        try:
            if newest := newer_tag(pin["location"], pin["version"]):
                print(f"note: {pin['identity']} is pinned at {pin['version']}, and {newest} is released")
        except subprocess.SubprocessError:
            print(f"note: {pin['location']} cannot be asked for newer releases")


def scan_findings(folder: Path) -> list[str]:
    """What would stop a push of the images in `folder`. An audit works without trivy's database, and does not download the first one."""
    layouts = images(folder)
    if layouts and scan.find_trivy() and "VulnerabilityDB" in scan.trivy("version"):
        return scan.problems(layouts)
    print("note: no scan has run, because " + ("trivy has no database here" if layouts else "no image is built"))
    return []


def problems(sources: str, folder: Path, release: Path) -> list[str]:
    """Audits the pins of all architectures, and the images in `release`, if there are any."""
    archives = {architecture: Archive(architecture, sources, folder) for architecture in recipe.ARCHITECTURES}
    found = []
    for architecture, debian in archives.items():
        pins = [(pin["name"], pin["version"], pin.get("source_version", pin["version"])) for pin in packages.locked(architecture)]
        if not pins:
            found.append(f"nothing is pinned for {architecture}")
            continue
        found += [f"pinned for {architecture}: {sentence}" for sentence in outdated(debian, pins)]
    sboms = sorted(release.glob("*.cyclonedx.json"))
    for sbom in sboms:
        for architecture, versions in debian_packages(sbom).items():
            found += [f"in {sbom.name.partition('.')[0]}: {sentence}" for sentence in outdated(archives[architecture], versions)]
    return found + scan_findings(release)


def main() -> None:
    report_swift_packages()
    if found := problems(archive.sources(), recipe.WORK / "apt", recipe.RELEASE):
        raise SystemExit("\n".join([*found, "`make image-update-lock` pins the newest versions, and `make image` builds with them"]))
    print("No known fix is missing: all Debian packages are the newest of the security archive and the point updates.")
