"""`etcdutl snapshot status` and `restore` with files as people bring them."""

import bz2
import gzip
import io
import lzma
import random
import tarfile
import zipfile

import pytest

import harness
from harness import wait_for
from support.backups import restored_keys
from support.operating import save, tool

KEYS = {b"account": b"BALANCE=1000", b"large": random.Random(1).randbytes(700_000).hex().encode()}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Has a plain snapshot, and encrypted backups of the same keys."""
    folder = tmp_path_factory.mktemp("snapshots")
    (folder / "key").write_bytes(bytes(range(32)))
    with harness.Member(folder / "data") as member:
        for key, value in KEYS.items():
            member.put(key.decode(), value.decode())
        save(member, folder / "plain.db")
        member.stop()
        member.extra = [*member.extra, f"--backup-to={folder / 'backup'}", f"--backup-key-file={folder / 'key'}"]
        member.start()
        wait_for(lambda: "saved full backup" in member.log())
    return folder


class Pipe(io.BytesIO):
    """Makes `zipfile` write the sizes after the data, as Go's library does."""

    def seek(self, *_):
        raise OSError


def zipped(files, method=zipfile.ZIP_DEFLATED, is_wide=False):
    output = Pipe()
    with pytest.MonkeyPatch.context() as patch:
        if is_wide:
            patch.setattr(zipfile, "ZIP64_LIMIT", 100)
        with zipfile.ZipFile(output, "w", method) as archive:
            archive.comment = b"a comment"
            for name, content in files.items():
                archive.writestr(name, content)
    return output.getvalue()


def tarred(data):
    output, entry = io.BytesIO(), tarfile.TarInfo("snapshot.db")
    entry.size = len(data)
    with tarfile.open(fileobj=output, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(data))
    return output.getvalue()


def changed(data):
    return data.replace(b"BALANCE=1000", b"BALANCE=9000")


def flipped(data):
    return data[:5000] + bytes([data[5000] ^ 1]) + data[5001:]


SOUND = {
    "gzip": gzip.compress,
    "gzip in two streams": lambda data: gzip.compress(data[:-7]) + gzip.compress(data[-7:]),
    "gzip from a tape": lambda data: gzip.compress(data) + bytes(2 << 20),
    "k3s": lambda data: zipped({"on-demand-server-1700000000": data}),
    "rke": lambda data: zipped({"backup/": "", "etc/kubernetes/a.rkestate": "{}", "backup/a": data, "__MACOSX/._a": "x" * 99}),
    "stored": lambda data: zipped({"a": data}, zipfile.ZIP_STORED),
    "zip64": lambda data: zipped({"first": "x" * 999, "a": data}, zipfile.ZIP_STORED, is_wide=True),
}
BAD = {
    "changed": (changed, "expected sha256"),
    "cut in the hash": (lambda data: data[:-1], "cut off"),
    "with a line feed": (lambda data: data + b"\n", "bytes were added"),
    "changed before gzip": (lambda data: gzip.compress(changed(data)), "expected sha256"),
    "gzip cut": (lambda data: gzip.compress(data)[:-3], "cut off"),
    "gzip damaged": (lambda data: flipped(gzip.compress(data)), "is damaged"),
    "zip cut": (lambda data: zipped({"a": data})[:-40], "cut off or damaged"),
    "zip damaged": (lambda data: changed(zipped({"a": data[:-32]}, zipfile.ZIP_STORED)), "checksum"),
    "zip without": (lambda _: zipped({"notes": "text"}), 'no plain snapshot: "notes"'),
    "zip with two": (lambda data: zipped({"a": data, "b": data}), 'several snapshots: "a", "b"'),
    "zip with bzip2": (lambda data: zipped({"a": data}, zipfile.ZIP_BZIP2), "another compression"),
    "tar": (tarred, "tar archive"),
    "tar.gz": (lambda data: gzip.compress(tarred(data)), "tar archive"),
    "zstd": (lambda data: bytes.fromhex("28b52ffd") + data, "zstd -d"),
    "xz": (lambda data: lzma.compress(data[:9999]), "xz -d"),
    "bzip2": (lambda data: bz2.compress(data[:9999]), "bzip2 -d"),
}


@pytest.mark.parametrize("kind", SOUND)
def test_a_packed_snapshot_reads_like_the_plain_one(folder, tmp_path, monkeypatch, kind):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    (tmp_path / "file").write_bytes(SOUND[kind]((folder / "plain.db").read_bytes()))
    status = tool("etcdutl", "snapshot", "status", tmp_path / "file")
    assert (status.returncode, status.stdout) == (0, tool("etcdutl", "snapshot", "status", folder / "plain.db").stdout), status.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["file"]
    assert restored_keys(tmp_path, tmp_path / "file") == KEYS


@pytest.mark.parametrize("kind", BAD)
def test_both_commands_name_what_is_wrong_with_a_file(folder, tmp_path, kind):
    make, cause = BAD[kind]
    (tmp_path / "file").write_bytes(make((folder / "plain.db").read_bytes()))
    for words in (["status"], ["restore", f"--data-dir={tmp_path / 'new'}"]):
        done = tool("etcdutl", "snapshot", *words, tmp_path / "file")
        assert (done.returncode, done.stdout) == (1, "") and cause in done.stderr, done.stderr
    assert not (tmp_path / "new/member").exists()


def test_status_passes_a_database_without_a_hash_only_if_it_is_whole(folder, tmp_path):
    data = (folder / "plain.db").read_bytes()
    cases = [(data[:-32], [], 0), (data[: -32 - 512], [], 1), (data[:8192], [], 1), (changed(data), ["--skip-hash-check"], 0)]
    for content, flags, code in cases:
        (tmp_path / "file").write_bytes(content)
        done = tool("etcdutl", "snapshot", "status", tmp_path / "file", *flags)
        assert done.returncode == code, (len(content), done.stderr)


def test_an_encrypted_snapshot_needs_its_key_under_any_name(folder, tmp_path):
    (tmp_path / "file").write_bytes(next(folder.glob("backup/snapshot-*.sealed")).read_bytes())
    (tmp_path / "other").write_bytes(bytes(32))
    key = f"--backup-key-file={folder / 'key'}"
    assert tool("etcdutl", "snapshot", "status", tmp_path / "file", key).returncode == 0
    assert restored_keys(tmp_path, tmp_path / "file", key) == KEYS
    assert "needs --backup-key-file" in tool("etcdutl", "snapshot", "status", tmp_path / "file").stderr
    assert "another key" in tool("etcdutl", "snapshot", "status", tmp_path / "file", f"--backup-key-file={tmp_path / 'other'}").stderr


@pytest.mark.parametrize("words", [
    "etcdutl backup validate folder", "etcdutl check datadir folder", "etcdutl wal show", "etcdctl check clustre", "etcdctl kubernetes x"])
def test_a_mistyped_subcommand_fails(words):
    done = tool(*words.split())
    assert (done.returncode, done.stdout) == (1, "") and f'unknown command "{words.split()[2]}"' in done.stderr


def test_a_flag_is_never_the_value_of_another_in_a_command_that_changes_data(folder, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for words in (
        ["etcdutl", "snapshot", "restore", f"--from={folder / 'backup'}", f"--backup-key-file={folder / 'key'}", "--data-dir"],
        ["etcdutl", "repair-keys", "--from"], ["etcdctl", "undo", "4", "--from"], ["etcdctl", "undo", "4", "-w"],
    ):
        done = tool(*words, "--dry-run")
        assert done.returncode == 1 and "flag needs an argument" in done.stderr
    assert not list(tmp_path.iterdir())


def test_an_archive_ends_where_no_database_can_be(folder, tmp_path):
    zeros = gzip.compress(bytes(1 << 20))
    for start, words in ((b"", "holds no database"), (gzip.compress((folder / "plain.db").read_bytes()), "unpacks to far more")):
        (tmp_path / "file").write_bytes(start + zeros * 1100)
        done = tool("etcdutl", "snapshot", "status", tmp_path / "file")
        assert done.returncode != 0 and words in done.stderr, done.stderr
