"""Reads what backups restore."""

import json
import re
import tempfile
from pathlib import Path

from boltfile import stored_keys
from support.operating import tool


def restored_keys(folder, *source):
    directory = Path(tempfile.mkdtemp(dir=folder))
    done = tool("etcdutl", "snapshot", "restore", *source, f"--data-dir={directory}")
    assert done.returncode == 0, done.stderr
    return stored_keys(directory)


def histories(backup, *flags):
    return [history["id"] for history in json.loads(tool("etcdutl", "backup", "list", backup, *flags, "-w", "json").stdout)["histories"]]


def age(member):
    """The age of the newest state that can be restored."""
    return float(re.search(r"(?m)^etcd_backup_age_seconds (\S+)", member.get("/metrics")[1]["text"])[1])


def snapshots_saved(member):
    return member.log().count("saved full backup")
