"""Asks Debian's archives what they offer today, for any architecture. apt does it, with package lists of its own."""

import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from . import recipe

KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


@dataclass(frozen=True)
class Offer:
    """The newest version of a package."""

    name: str
    version: str
    architecture: str
    source: str
    source_version: str
    sha256: str


def mirrors() -> dict[bool, str]:
    """The addresses under which this machine reaches Debian's archives, by whether it is the security archive."""
    listing = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI)\t$(LABEL)", "Created-By: Packages"],
        check=True, capture_output=True, text=True).stdout
    rows = sorted(line.split("\t") for line in listing.splitlines())
    return {label == "Debian-Security": uri for uri, label in rows if label in ["Debian", "Debian-Security"]}


def sources(release: str = recipe.DEBIAN_NAME) -> str:
    """The archives of a release of Debian, as lines for apt. The machine itself may run another release."""
    if len(mirrors()) < 2:
        # A new machine has no package lists yet.
        sudo = [] if os.geteuid() == 0 else ["sudo", "-n"]
        subprocess.run([*sudo, "apt-get", "update", "-qq"], capture_output=True)
    found = mirrors()
    if len(found) < 2:
        raise SystemExit("apt on this machine must know Debian's archive and its security archive: add them, and run apt-get update")
    suites = [(found[False], release), (found[False], f"{release}-updates"), (found[True], f"{release}-security")]
    return "".join(f"deb {uri} {suite} main\n" for uri, suite in suites)


def paragraphs(text: str) -> list[dict[str, str]]:
    """The packages in a text of dpkg's control format, with the first line of each field."""
    found = [dict(re.findall(r"^(\S+): (.*)$", paragraph, re.MULTILINE)) for paragraph in text.split("\n\n")]
    return [fields for fields in found if "Package" in fields]


def source_of(fields: dict[str, str]) -> tuple[str, str]:
    """Name and version of the source package, under which Debian files vulnerabilities."""
    name, _, version = fields.get("Source", fields["Package"]).partition(" ")
    return name, version.strip("()") or fields["Version"]


def is_older(version: str, other: str) -> bool:
    return version != other and subprocess.run(["dpkg", "--compare-versions", version, "lt", other]).returncode == 0


class Archive:
    """Fresh package lists of one architecture. Needs no root, and leaves the machine's own lists alone."""

    def __init__(self, architecture: str, lines: str, folder: Path) -> None:
        # Without the security archive or the point updates, old packages would look current.
        suites = {line.split()[-2] for line in lines.splitlines() if line}
        for suite in [recipe.DEBIAN_NAME, f"{recipe.DEBIAN_NAME}-security"]:
            if suite not in suites:
                raise SystemExit(f"apt on this machine does not know Debian's {suite}: add it, and run apt-get update")
        self.folder = folder / architecture
        for name in ["lists/partial", "cache/archives/partial", "files"]:
            (self.folder / name).mkdir(parents=True, exist_ok=True)
        (self.folder / "sources.list").write_text(re.sub(r"^deb (?!\[)", f"deb [signed-by={KEYRING}] ", lines, flags=re.MULTILINE))
        settings = {
            "APT::Architecture": architecture, "APT::Architectures": architecture, "APT::Sandbox::User": "root",
            "Acquire::Languages": "none", "Dir::Etc::SourceList": self.folder / "sources.list", "Dir::Etc::SourceParts": "/dev/null",
            "Dir::Etc::Preferences": "/dev/null", "Dir::Etc::PreferencesParts": "/dev/null", "Dir::State::status": "/dev/null",
            "Dir::State::Lists": self.folder / "lists", "Dir::Cache": self.folder / "cache", "Dir::Cache::pkgcache": "pkgcache.bin",
        }
        self.options = [f"-o{name}={value}" for name, value in settings.items()]
        self.apt("apt-get", "update", "--error-on=any")

    def apt(self, program: str, *arguments: str) -> str:
        run = subprocess.run([program, *self.options, *arguments], capture_output=True, text=True, cwd=self.folder / "files")
        if run.returncode != 0:
            raise SystemExit(f"{program} {' '.join(arguments)} has failed: {run.stderr.strip()}")
        return run.stdout

    def newest(self, names: Iterable[str]) -> dict[str, Offer]:
        """The offers by name. Fails if the archives lack one of the packages."""
        wanted = sorted(set(names))
        found = {
            fields["Package"]: Offer(fields["Package"], fields["Version"], fields["Architecture"], *source_of(fields), fields["SHA256"])
            for fields in paragraphs(self.apt("apt-cache", "show", "--no-all-versions", *wanted))}
        if missing := [name for name in wanted if name not in found]:
            raise SystemExit(f"Debian's archives do not have {', '.join(missing)}")
        return found

    def download(self, name: str, version: str | None = None) -> Path:
        """The file of a package, by default of its newest version."""
        for old in (self.folder / "files").glob(f"{name}_*.deb"):
            old.unlink()
        self.apt("apt-get", "download", f"{name}={version}" if version else name)
        return next((self.folder / "files").glob(f"{name}_*.deb"))
