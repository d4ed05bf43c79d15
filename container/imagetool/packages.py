"""Debian packages, pinned by version and sha256 in debian-packages.lock.json, and the files taken from them."""

import functools
import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

from . import archive, recipe

# With a lock file outside the sources, a commit is built with newer packages, and stays that commit.
LOCK = Path(os.environ.get("IMAGE_DEBIAN_LOCK") or recipe.CONTAINER / "debian-packages.lock.json").absolute()
LOCK_TYPE: str = "application/vnd.swift-etcd.debian-lock+json"
CACHE = recipe.WORK / "debian"

# Licences of the packages, from their copyright files, as SPDX expressions.
LICENSES = {
    "base-files": "GPL-2.0-or-later",
    "libc6": "LGPL-2.1-or-later",
    "libgcc-s1": "GPL-3.0-or-later WITH GCC-exception-3.1",
    "gcc-14-base": "GPL-3.0-or-later WITH GCC-exception-3.1",
    "ca-certificates": "MPL-2.0 AND GPL-2.0-or-later",
    "tzdata": "LicenseRef-public-domain",
    "tzdata-legacy": "LicenseRef-public-domain",
    "libnghttp2-dev": "MIT",
    "zlib1g-dev": "Zlib",
    "libcrypt-dev": "LGPL-2.1-or-later",
    "libyaml-dev": "MIT",
    "libstdc++-14-dev": "GPL-3.0-or-later WITH GCC-exception-3.1",
}


def names():
    return [*recipe.RUNTIME_FILES, *recipe.LINKED_ARCHIVES, recipe.GCC_LICENSE_PACKAGE]


def locked(architecture=recipe.ARCHITECTURE):
    try:
        return [pin for pin in json.loads(LOCK.read_bytes())["packages"] if pin["architecture"] in [architecture, "all"]]
    except (OSError, ValueError, LookupError, TypeError) as error:
        raise SystemExit(f"{LOCK} cannot be read as a lock file of Debian packages: {error!r}") from None


def sha256(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def md5(path):
    """Only for dpkg's list of files."""
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "md5").hexdigest()


def download(name, version=None):
    """Downloads a package into CACHE and returns its path; None, after the reason, if the archive does not give it."""
    CACHE.mkdir(parents=True, exist_ok=True)
    if not (debian := current_archive()):
        return None
    try:
        path = debian.download(name, version)
    except SystemExit as failure:
        print(failure, file=sys.stderr)
        return None
    return path.replace(CACHE / path.name)


@functools.cache
def current_archive() -> archive.Archive | None:
    """None if the archive does not answer. It is asked only once, because each try can take minutes."""
    try:
        return archive.Archive(recipe.ARCHITECTURE, archive.sources(), recipe.WORK / "apt")
    except SystemExit as failure:
        print(failure, file=sys.stderr)
        return None


def fetch(wanted=None, must=True):
    """Returns the packages of the lock file, or only those in `wanted`, with the "path" of each file. Fails if the hash of a
    file differs. A package that is not available is left out with a warning, unless `must` is set.

    Debian's archive keeps only the newest versions. With IMAGE_ALLOW_NEWER=1 the current version replaces a locked one that is
    gone, with a warning: for tests of the tools, never for a release."""
    if missing := set(names()) - {pin["name"] for pin in locked()}:
        raise SystemExit(f"{LOCK} does not pin {', '.join(sorted(missing))} for {recipe.ARCHITECTURE}")
    packages = []
    for package in locked():
        if wanted is not None and package["name"] not in wanted:
            continue
        name, version = package["name"], package["version"]
        path = CACHE / f"{name}_{version.replace(':', '%3a')}_{package['architecture']}.deb"
        if not path.exists():
            path = download(name, version)
        if path is None and os.environ.get("IMAGE_ALLOW_NEWER") == "1" and (path := download(name)):
            package = describe(path)
            print(f"warning: {name} {version} is gone from the archive; taking {package['version']}")
        elif path is None and not must:
            print(f"warning: {name} cannot be had")
            continue
        elif path is None and not current_archive():
            raise SystemExit(f"{name} {version} cannot be downloaded, because apt does not reach Debian's archive")
        elif path is None:
            raise SystemExit(f"{name} {version} is not in the archive any more; `make image-update-lock` takes today's")
        if sha256(path) != package["sha256"]:
            raise SystemExit(f"{path.name} is not the file of {LOCK.name}: its sha256 differs")
        packages.append({**package, "path": path})
    return packages


def describe(path):
    """The entry that the lock file would have for a package file."""
    fields, = archive.paragraphs(control({"path": path}).decode())
    return pin_of(archive.Offer(fields["Package"], fields["Version"], fields["Architecture"], *archive.source_of(fields), sha256(path)))


def pin_of(offer):
    # Debian's rebuilds for one architecture have a version of their own.
    rebuilt = {"source_version": offer.source_version} if offer.source_version != offer.version else {}
    return {
        "name": offer.name, "version": offer.version, "architecture": offer.architecture, "source": offer.source, **rebuilt,
        "license": LICENSES[offer.name], "sha256": offer.sha256,
    }


def update_lock():
    """Rewrites the lock file with the newest versions of the archives, for all architectures."""
    offers = []
    for architecture in recipe.ARCHITECTURES:
        newest = archive.Archive(architecture, archive.sources(), recipe.WORK / "apt").newest(names())
        offers += [newest[name] for name in names() if newest[name] not in offers]
    LOCK.parent.mkdir(parents=True, exist_ok=True)
    LOCK.write_text(as_lock([pin_of(offer) for offer in offers]))


def as_lock(pins: list[dict[str, str]]) -> str:
    """The text of a lock file with these pins, or with these fetched packages."""
    return json.dumps({"packages": [{key: pin[key] for key in pin if key != "path"} for pin in pins]}, indent=2) + "\n"


def control(package):
    """The package's control file, for the database that scanners read."""
    return subprocess.run(["dpkg-deb", "-f", str(package["path"])], check=True, capture_output=True).stdout


def content(package):
    """Name -> (tar entry, bytes) of the package's files, directories left out."""
    data = subprocess.run(["dpkg-deb", "--fsys-tarfile", str(package["path"])], check=True, capture_output=True).stdout
    files = {}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for entry in archive:
            if not entry.isdir():
                file = archive.extractfile(entry) if entry.isreg() or entry.islnk() else None
                files[entry.name.removeprefix("./")] = (entry, file.read() if file else b"")
    return files


def copyright_of(package, among):
    """The text of a package's copyright file. GCC's packages share one, which is in another of the packages `among`."""
    owners = [package, *[other for other in among if other["name"] == f"{package['source']}-base"]]
    for owner in owners:
        if data := content(owner).get(f"usr/share/doc/{owner['name']}/copyright", (None, b""))[1]:
            return data
    raise SystemExit(f"{package['name']} has no copyright file")
