"""Builds the -dev variant: Debian with a shell and a package manager, and the same programs, user and directories."""

import io
import os
import subprocess
import tarfile

from . import recipe
from .archive import sources
from .rootfs import Tree, add_accounts, add_programs

EXTRA_PACKAGES = ["bash", "ca-certificates", "tzdata", "tzdata-legacy"]

# Files that the installation leaves behind. An image does not need them, and they differ from build to build.
LEFT_OUT = ("var/log/", "var/cache/ldconfig/", "var/lib/apt/lists/", "var/cache/apt/", "dev/")


def base_tar(time):
    """A Debian file system as a tar, with the current packages of the archive."""
    target = recipe.WORK / "debian-base.tar"
    target.unlink(missing_ok=True)
    subprocess.run(
        ["mmdebstrap", "--quiet", "--variant=apt", f"--include={','.join(EXTRA_PACKAGES)}", recipe.DEBIAN_NAME, str(target), "-"],
        input=sources().encode(), check=True, env={**os.environ, "SOURCE_DATE_EPOCH": str(time)})
    return target


def build(time):
    """Returns the layer of the -dev variant as a tar, and its dpkg status file."""
    ours = Tree()
    add_accounts(ours)
    add_programs(ours)
    accounts = {"etc/passwd", "etc/group"}
    replaced = ours.entries.keys() - accounts - {path for path, entry in ours.entries.items() if is_directory(entry)}
    entries, status = {}, ""
    with tarfile.open(base_tar(time)) as archive:
        for header in archive:
            name = header.name.removeprefix("./").rstrip("/")
            if not name or name.startswith(LEFT_OUT) or name in replaced:
                continue
            data = archive.extractfile(header).read() if header.isreg() else None
            if name in accounts:
                data += ours.entries[name].data.split(b"\n", 1)[1]  # the first line is root's, which is there already
                header.size = len(data)
            if name == "var/lib/dpkg/status":
                status = data.decode()
            header.name, header.mtime = name, time
            if header.islnk():
                header.linkname = header.linkname.removeprefix("./")
            header.uname = header.gname = ""
            header.pax_headers = {}
            entries[name] = (header, data)
    for path, entry in ours.entries.items():
        if path not in entries:
            header = tarfile.TarInfo(path)
            header.mode, header.mtime, header.uid, header.gid = entry.mode, time, entry.owner, entry.owner
            header.type = tarfile.DIRTYPE if is_directory(entry) else tarfile.REGTYPE
            if entry.link is not None:
                header.type, header.linkname = tarfile.SYMTYPE, entry.link
            if entry.twin is not None:
                header.type, header.linkname = tarfile.LNKTYPE, entry.twin
            header.size = len(entry.data or b"")
            entries[path] = (header, entry.data)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        # Hard links come after all files, because a link must follow its file in a tar.
        for path in sorted(entries, key=lambda path: (entries[path][0].islnk(), path)):
            header, data = entries[path]
            archive.addfile(header, io.BytesIO(data) if data is not None else None)
    return buffer.getvalue(), status


def is_directory(entry):
    return entry.data is None and entry.link is None and entry.twin is None
