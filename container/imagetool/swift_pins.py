"""Pins Swift packages by version and by a hash of the files that are compiled. A commit would not do: a mirror can have the same
files under another one."""

import hashlib
import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

# An entry of the lock file: identity, location, version, sha256 and license.
Pin = dict[str, str]


def files_hash(checkout: Path) -> str:
    """The SHA-256 of a package's manifests and sources, with their names."""
    files = [*checkout.glob("Package*.swift"), *(checkout / "Sources").rglob("*")]
    plain = {path.resolve() for path in files if path.is_file() and not path.is_symlink()}
    # Some mirrors leave symbolic links out. A link to one of the hashed files brings in no other code, so it does not count.
    files = [path for path in files if (path.resolve() not in plain if path.is_symlink() else path.is_file())]
    total = hashlib.sha256()
    for name, path in sorted((path.relative_to(checkout).as_posix(), path) for path in files):
        data = os.fsencode(os.readlink(path)) if path.is_symlink() else path.read_bytes()
        total.update(f"{hashlib.sha256(data).hexdigest()}  {name}\n".encode())
    return total.hexdigest()


def tag_commit(location: str, version: str) -> str:
    """The commit that a version's tag names in the repository."""
    # A name that ends with ^{} is the commit behind an annotated tag.
    names = [f"refs/tags/{prefix}{version}{suffix}" for prefix in ["", "v"] for suffix in ["^{}", ""]]
    answer = subprocess.run(["git", "ls-remote", location, *names], capture_output=True, text=True, timeout=120)
    commits = {name: commit for commit, name in (line.split() for line in answer.stdout.splitlines())}
    for name in names:
        if name in commits:
            return commits[name]
    raise SystemExit(f"{location}: {answer.stderr.strip() or f'there is no tag for version {version}'}")


def read_resolved(path: Path) -> dict[str, Pin]:
    """The packages in SwiftPM's Package.resolved, by identity, each with location, version and revision."""
    entries = json.loads(path.read_text())["pins"] if path.exists() else []
    return {entry["identity"]: {"location": entry["location"], **entry["state"]} for entry in entries}


def write_resolved(path: Path, pins: list[Pin]) -> None:
    """Makes SwiftPM use the pinned versions. Asks only for the commits that the file lacks, so that a second build needs no network."""
    known = {(entry["location"], entry["version"]): entry["revision"] for entry in read_resolved(path).values()}
    entries = []
    for pin in pins:
        location, version = pin["location"], pin["version"]
        state = {"revision": known.get((location, version)) or tag_commit(location, version), "version": version}
        entries.append({"identity": pin["identity"], "kind": "remoteSourceControl", "location": location, "state": state})
    text = json.dumps({"pins": entries, "version": 2}, indent=2)
    # SwiftPM plans the whole build again whenever this file has been written.
    if not path.exists() or path.read_text() != text:
        path.write_text(text)


def differences(pins: list[Pin], resolved: dict[str, Pin], checkout: Callable[[str], Path]) -> list[str]:
    """A sentence for each package whose version or files are not the pinned ones."""
    pinned = {pin["identity"]: pin for pin in pins}
    found = [f"{identity} is not pinned" for identity in resolved if identity not in pinned]
    for identity, pin in pinned.items():
        if identity not in resolved:
            found.append(f"{identity} is pinned, but not used")
        elif resolved[identity]["version"] != pin["version"]:
            found.append(f"{identity} has version {resolved[identity]['version']} instead of {pin['version']}")
        elif files_hash(checkout(identity)) != pin["sha256"]:
            found.append(f"the files of {identity} {pin['version']} differ from the pinned ones")
    return found
