"""The components of the image: one list for the SBOMs, the provenance and components.tsv."""

import hashlib
import json
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, quote

from . import archive, packages, programs, recipe

SWIFT_LICENSE = "Apache-2.0 WITH Swift-exception"


@dataclass
class Component:
    """A package with its version, and those of its files that are in the image."""

    name: str
    version: str
    license: str
    purl: str
    kind: str  # "program", "swift", "bundled" (by a Swift package), "debian", "debian-linked" or "distroless"
    sha256: str | None = None  # of the Debian package file
    revision: str | None = None  # of the Swift package
    location: str | None = None
    files: list = field(default_factory=list)  # (path, bytes)

    @property
    def repository(self) -> str | None:
        """The name under which advisories know a Swift package."""
        return self.purl.removeprefix("pkg:swift/").partition("@")[0] if self.purl.startswith("pkg:swift/") else None

    @property
    def upstream(self) -> tuple[str, str] | None:
        """Name and version of Debian's source package."""
        name, _, version = dict(parse_qsl(self.purl.partition("?")[2])).get("upstream", "").partition("@")
        return (name, version or self.version) if name else None


def collect(tree, debian):
    """The components of the distroless image `tree`; the first is this project's programs."""
    own = Component(
        recipe.TITLE, recipe.PROJECT_VERSION, recipe.LICENSES, f"pkg:generic/{recipe.TITLE}@{recipe.PROJECT_VERSION}", "program",
        revision=programs.revision())
    found = [own]
    for pin in programs.linked():
        found.append(Component(
            pin["identity"], pin["version"], pin["license"], f"pkg:swift/{programs.repository(pin)}@{pin['version']}", "swift",
            revision=programs.commit(pin["identity"]), location=pin["location"]))
    for name, version, license, purl in programs.bundled():
        found.append(Component(name, version, license, purl, "bundled"))
    version = programs.swift_version()
    found.append(Component("swift-runtime", version, SWIFT_LICENSE, f"pkg:generic/swift-runtime@{version}", "swift"))
    for package in debian:
        if package["name"] == recipe.GCC_LICENSE_PACKAGE:
            continue
        kind = "debian" if package["name"] in recipe.RUNTIME_FILES else "debian-linked"
        found.append(Component(
            package["name"], package["version"], package["license"],
            debian_url(package["name"], package["version"], package["architecture"], package["source"], package.get("source_version")),
            kind, sha256=package["sha256"]))
    name, version = recipe.DISTROLESS_PACKAGE, recipe.DPKG_VERSION
    found.append(Component(name, version, recipe.LICENSES, debian_url(name, version, recipe.ARCHITECTURE, name, None), "distroless"))
    by_name = {component.name: component for component in found}
    for path, entry in sorted(tree.entries.items()):
        file = tree.entries[entry.twin] if entry.twin else entry
        if file.data is not None:
            by_name[file.package or recipe.TITLE].files.append((path, file.data))
    return found


def installed(tree, debian_status):
    """The Debian packages of the -dev variant, from dpkg's status file."""
    found = []
    for fields in archive.paragraphs(debian_status):
        name, version = fields["Package"], fields["Version"]
        url = debian_url(name, version, fields["Architecture"], *archive.source_of(fields))
        found.append(Component(name, version, "NOASSERTION", url, "debian"))
    return found


def debian_url(name, version, architecture, source, source_version):
    """The package URL. Debian files vulnerabilities by source package, which scanners take from `upstream`."""
    upstream = source if source_version in [None, version] else f"{source}@{source_version}"
    return f"pkg:deb/debian/{name}@{quote(version)}?arch={architecture}&distro=debian-{recipe.DEBIAN_NUMBER}&upstream={quote(upstream)}"


def hashes(data):
    return hashlib.sha1(data).hexdigest(), hashlib.sha256(data).hexdigest()


def as_table(found):
    """The components as a table with tabs."""
    return "".join(f"{part.name}\t{part.version}\t{part.license}\t{part.kind}\n" for part in found)


def as_json(value):
    return (json.dumps(value, indent=1, sort_keys=True) + "\n").encode()
