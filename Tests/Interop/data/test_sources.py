"""Each source of `--from` answers as the live member did, is never changed, and names its damage."""

import base64
import gzip
import json
import random
import shutil
import tarfile
import time
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from cluster import Cluster
from harness import etcdutl, wait_for
from support.keys import OURS, call, compact, fill, parsed, run, start, write

GOLDEN = Path(__file__).resolve().parents[2] / "Golden"
READS = [
    ["--prefix", ""], ["/a/", "/b/c", "--limit=3"], ["/b", "--from-key", "--keys-only"], ["/a/a"], ["/none"], ["/none", "--prefix"],
    ["--prefix", "/", "--sort-by=MODIFY", "--order=DESCEND", "--limit=4"], ["--prefix", "/", "--min-mod-rev=20", "--limit=2"],
]


def files(path):
    return {each: (each.stat().st_mtime_ns, each.is_file() and each.read_bytes()) for each in [path, *path.rglob("*")]}


def answers(member, *flags):
    """Without flags, `get` takes the way of Go's etcdctl."""
    reads = [parsed(member, "get", *words, *flags) | {"header": None} for words in READS]
    # Each source has a database file of its own.
    sizes = parsed(member, "du", *flags) | {"file": None}
    return [*reads, sizes] + [run(member, *words, "-w", "json", *flags).stdout for words in (["ls", "/a/"], ["export"])]


@pytest.mark.parametrize("seed", [1, 2])
def test_every_source_answers_as_the_member_did(tmp_path, seed):
    generator = random.Random(seed)
    backup, snapshot = tmp_path / "backup", tmp_path / "s.db"
    with start(tmp_path, "ours", f"--backup-to={backup}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        compact(member, fill(member, generator) - 5)
        earlier = f"--rev={fill(member, generator) - 7}"
        live = [answers(member), answers(member, earlier)]
        assert live[0] != live[1] and live[0][-3]["total"]["old_revisions"] > 20
        for form in ("simple", "json", "fields", "protobuf"):
            words = ["get", "--prefix", "/", "--limit=9", "-w", form]
            assert run(member, *words, "--match=*").stdout == run(member, *words).stdout
        run(member, "snapshot", "save", snapshot)
        assert b"in use" in run(None, "ls", "--from", member.directory, code=6).stderr
        member.stop()
    sources = [member.directory, snapshot, backup]
    if seed == 2:
        sources = [member.directory / "member", tmp_path / "s.gz", tmp_path / "s.zip"]
        sources[1].write_bytes(gzip.compress(snapshot.read_bytes()))
        with zipfile.ZipFile(sources[2], "w", zipfile.ZIP_DEFLATED) as archive:
            archive.write(snapshot)
    for source in sources:
        before = files(source)
        assert [answers(None, "--from", source), answers(None, "--from", source, earlier)] == live, source
        assert files(source) == before
    assert b"has been compacted" in run(None, "export", "--from", snapshot, "--rev=2", code=1).stderr


@pytest.mark.parametrize("release", ["3.5.1", "3.5.30", "3.6.14", "3.7.1"])
def test_files_of_go_etcd(tmp_path, release):
    expected = json.loads((GOLDEN / release / "expected.json").read_text())["keys"]["kvs"]
    with tarfile.open(GOLDEN / release / "datadir-killed.tar.gz") as archive:
        archive.extractall(tmp_path)
    snapshot, killed = GOLDEN / release / "snapshot.db.gz", next(tmp_path.rglob("member")).parent
    (tmp_path / "s.db").write_bytes(gzip.decompress(snapshot.read_bytes()))
    etcdutl("snapshot", "restore", str(tmp_path / "s.db"), f"--data-dir={tmp_path / 'restored'}")
    for source in (snapshot, killed, tmp_path / "restored"):
        pairs = parsed(None, "get", "--prefix", "", "--from", source)["kvs"]
        assert [{name: str(value) for name, value in pair.items()} for pair in pairs] == expected


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_the_log_of_a_killed_member_is_applied(tmp_path, kind):
    wal = f"--wal-dir={tmp_path / 'wal'}"
    with start(tmp_path, kind, "--backend-batch-interval=1h", wal) as member:
        for number in range(3):
            member.put("a", str(number))
        member.kill()
    assert run(None, "get", "a", "--raw", "--from", member.directory, wal).stdout == b"2"
    assert b"--wal-dir" in run(None, "get", "a", "--from", member.directory, code=6).stderr
    alone = run(None, "get", "a", "--from", member.directory / "member/snap/db")
    assert alone.stdout != b"a\n2\n" and b"may lack the last writes" in alone.stderr


def test_what_is_not_committed_is_left_out(tmp_path):
    with Cluster(tmp_path, extra=["--election-timeout=3000"]) as cluster:
        leader = cluster.leader()
        leader.put("a", "committed")
        for member in cluster.members:
            if member is not leader:
                member.freeze()
        with pytest.raises(OSError):
            leader.request("/v3/kv/put", json.dumps({"key": "YQ==", "value": "bG9zdCEh"}).encode(), timeout=1)
        wait_for(lambda: any(b"lost!!" in path.read_bytes() for path in leader.directory.rglob("*.wal")))
        leader.kill()
        got = run(None, "get", "a", "--raw", "--from", leader.directory)
        assert got.stdout == b"committed" and b"left out" in got.stderr


def test_an_encrypted_backup_at_a_time(tmp_path):
    backup, key = tmp_path / "backup", tmp_path / "key"
    key.write_bytes(bytes(range(32)))
    with start(tmp_path, "ours", f"--backup-to={backup}", f"--backup-key-file={key}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        member.put("a", "old")
        member.stop()
        moment = datetime.now(UTC).isoformat()
        time.sleep(0.01)
        member.start()
        member.put("a", "new")
        member.stop()
    flag = f"--backup-key-file={key}"
    assert parsed(None, "diff", backup, backup, "--at", moment, "--values", flag, code=1)["keys"][0]["lines"] == ["- old", "+ new"]
    first = min(backup.glob("*.db*"))
    assert parsed(None, "ls", "--from", first, flag) == {"revision": 1, "names": []}
    assert b"--backup-key-file" in run(None, "ls", "--from", first, code=6).stderr


def test_damage_is_named(tmp_path):
    snapshot, backup = tmp_path / "s.db", tmp_path / "backup"
    with start(tmp_path, "ours", f"--backup-to={backup}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        write(member, {b"a": b"precious", b"b": b"sound"})
        run(member, "snapshot", "save", snapshot)
        member.stop()
    whole = snapshot.read_bytes()
    shutil.copytree(member.directory, tmp_path / "log")
    for path in [snapshot, member.directory / "member/snap/db", *(tmp_path / "log").rglob("*.wal"), *backup.iterdir()]:
        path.write_bytes(path.read_bytes().replace(b"precious", b"previous"))
    for name, content in {"cut": whole[:-5], "half": whole[:8192], "empty": b"", "text": base64.b64encode(whole)}.items():
        (tmp_path / name).write_bytes(content)
    for name, cause in {
        "s.db": b"hash", "data": b'"a" at revision 2', "log": b"its log", "cut": b"cut off", "half": b"damaged", "empty": b"not a snapshot",
        "text": b"not a snapshot", "none": b"no such file", "backup": b"damaged",
    }.items():
        got = run(None, "export", "--from", tmp_path / name, code=1 if name == "backup" else 6)
        assert got.stdout == b"" and cause in got.stderr, name
    assert run(None, "get", "b", "--raw", "--from", snapshot, "--skip-hash-check").stdout == b"sound"


def test_a_log_must_fit_its_database(member, tmp_path):
    member.put("a", "1")
    shutil.copytree(member.directory / "member/wal", tmp_path / "older")
    member.put("a", "2")
    member.stop()
    (tmp_path / "other").mkdir()
    with start(tmp_path / "other") as other:
        for _ in range(9):
            other.put("a", "foreign")
    # Go etcd has no such file, whose checksums would show both.
    (member.directory / "member/key-index").unlink(missing_ok=True)
    for log, cause in ((tmp_path / "older", b"lacks entry"), (other.directory / "member/wal", b"another cluster")):
        assert cause in run(None, "get", "a", "--from", member.directory, "--wal-dir", log, code=6).stderr


def test_a_damaged_backup_never_passes_for_an_earlier_state(tmp_path):
    backup = tmp_path / "backup"
    with start(tmp_path, "ours", f"--backup-to={backup}") as member:
        wait_for(lambda: "saved full backup" in member.log())
        member.put("a", "1")
        member.stop()
        member.start()
        member.put("a", "2")
        member.stop()
    codes = set()
    for path in backup.iterdir():
        whole = path.read_bytes()
        for place in range(0, len(whole), len(whole) // 8 + 1):
            for content in (whole[:place], whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1:]):
                path.write_bytes(content)
                got = call(OURS, "unix://no-member:0", "get", "a", f"--from={backup}")
                assert got.stdout == ("" if got.returncode else "a\n2\n"), (path, place, got.stderr)
                codes.add(got.returncode)
        path.write_bytes(whole)
    assert 1 in codes
