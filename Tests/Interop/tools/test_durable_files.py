"""What a command reports as written survives a power failure: the content of each new file is synced, and so is each new name."""

import os
import re
import subprocess
from pathlib import Path

import pytest

import harness

CALL = re.compile(r"(?m)^\d+ +(\w+)\((.*)\) += \d")


def traced(trace, name, *words, options=()):
    strace = ["strace", "-fqqyz", "-s4096", f"-o{trace}", "-etrace=/^(mkdir|rename|open),fsync,fdatasync", *options]
    command = [*strace, Path(harness.OURS).with_name(name), *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, env=harness.clean_environment(), check=False)


def unsynced(trace, folder):
    """The names and the contents in a folder that the command has made, and has not synced afterwards."""
    names, contents = set(), set()
    for call, arguments in CALL.findall(trace.read_text()):
        paths = [Path(path) for path in re.findall('"([^"]*)"', arguments)]
        if call.endswith("sync"):
            synced = Path(re.search("<(.*)>", arguments)[1])
            names = {name for name in names if name.parent != synced}
            contents.discard(synced)
        elif call.startswith("rename"):
            names, contents = ({paths[1] / path.relative_to(paths[0]) if path.is_relative_to(paths[0]) else path for path in each}
                               for each in (names, contents))
            names.add(paths[1])
        elif call.startswith("mkdir") or "O_CREAT" in arguments:
            names.add(paths[0])
            if "O_CREAT" in arguments:
                contents.add(paths[0])
    return {path for path in names | contents if path.is_relative_to(folder) and path.exists()}


def test_each_command_syncs_what_it_writes(member, tmp_path):
    out, trace = tmp_path.resolve() / "out", tmp_path / "trace"
    out.mkdir()
    snapshot, data, certificates = out / "s.db", out / "a/b/data", f"--dir={out}/c/d"
    database = data / "member/snap/db"
    member.put("k", "v")
    commands = [
        ("etcdctl", f"--endpoints={member.endpoint}", "snapshot", "save", snapshot),
        ("etcdutl", "snapshot", "restore", snapshot, f"--data-dir={data}"),
        ("etcdutl", "recover", f"--survivors={data}", f"--data-dir={out}/e/f"),
        ("etcdutl", "defrag", f"--data-dir={data}"),
        ("etcdutl", "bbolt", "compact", database, "-o", out / "compacted"),
        ("etcdutl", "bbolt", "surgery", "revert-meta-page", database, "--output", out / "reverted"),
        ("etcdutl", "cert", "ca", certificates),
        ("etcdutl", "cert", "member", "m1", certificates),
        ("etcdutl", "cert", "member", "m1", certificates, "--overwrite"),
        ("etcdutl", "cert", "client", "root", certificates, f"--out={out}/g/h"),
    ]
    lost = set()
    for words in commands:
        done = traced(trace, *words)
        assert done.returncode == 0 and str(out) in trace.read_text(), (words, done.stderr)
        lost |= unsynced(trace, out)
    assert not lost


@pytest.mark.parametrize("error, is_saved", [("EIO", False), ("EINVAL", True)])
def test_a_snapshot_needs_the_sync_of_its_folder_unless_there_is_none(member, tmp_path, error, is_saved):
    folder = tmp_path.resolve()
    words = [f"--endpoints={member.endpoint}", "snapshot", "save", folder / "s.db"]
    done = traced(os.devnull, "etcdctl", *words, options=[f"-P{folder}", f"-einject=fsync:error={error}"])
    assert (done.returncode == 0, "Snapshot saved" in done.stdout) == (is_saved, is_saved), done.stderr
