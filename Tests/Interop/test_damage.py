"""A member without other members has a changed value in its database. It serves no wrong one, and `etcdutl repair-keys` helps."""

import shutil
import subprocess
from pathlib import Path

import pytest

import boltfile
import harness
from harness import b64
from test_data_directories import member as member_of_kind
from test_offline_tools import UTL, replace_bytes, serves, utl

pytestmark = pytest.mark.skipif(not UTL, reason="UTL_UNDER_TEST names no program to test")
OTHERS = {f"k{number}": f"value-{number}-" + "x" * 500 for number in range(100, 130)}
ALL = {**OTHERS, "precious": "sound-value"}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """The directory of a stopped member, a snapshot from before the key `precious`, and backups with everything."""
    folder = tmp_path_factory.mktemp("files")
    with harness.Member(folder / "data", extra=[*harness.ceiling(), f"--backup-to={folder}/backup"]) as member:
        member.put("precious", "first-value")
        for key, value in OTHERS.items():
            member.put(key, value)
        harness.etcdctl(member, "snapshot", "save", str(folder / "early.db"))
        harness.wait_for(lambda: list((folder / "backup").glob("snapshot-*.db")))
        member.put("precious", "sound-value")
        member.stop()
    return folder


@pytest.fixture
def member(files, tmp_path):
    subprocess.run(["cp", "-a", "--sparse=always", files / "data", tmp_path / "data"], check=True)
    return harness.Member(tmp_path / "data")


def metric(member, name):
    return next(line.split()[1] for line in member.get("/metrics")[1]["text"].splitlines() if line.startswith(name + " "))


def refuses_and_names(member, key):
    status, body = member.post("/v3/kv/range", {"key": b64(key)})
    assert status == 503 and "damaged" in body["message"], body
    harness.wait_for(lambda: f'Damaged keys: "{key}"' in " ".join(member.post("/v3/maintenance/status", {})[1].get("errors", [])))
    assert key not in member.get("/health")[1]["reason"].replace("repair-keys", "")
    harness.wait_for(lambda: f'"key":"{key}"' in member.log())
    assert metric(member, "etcd_server_is_corrupt") == "1"


def test_checksums_outlast_go_etcd_and_an_offline_defragmentation(member, tmp_path):
    with member_of_kind("go", member.directory, (member.client, member.peer)) as go:
        assert go.post("/v3/kv/deleterange", {"key": b64("k100")})[0] == 200
        assert go.post("/v3/kv/compaction", {"revision": go.put("from-go", "v"), "physical": True})[0] == 200
        go.stop()
    utl("defrag", f"--data-dir={member.directory}")
    replace_bytes(member.directory, b"sound-value", b"round-value")
    assert 'damaged keys: "precious" at revision 33' in utl("check", "data-dir", member.directory, code=1)
    assert "was not copied" in utl("defrag", f"--data-dir={member.directory}", code=1)
    member.extra = [f"--backup-to={tmp_path}/backup"]
    with member:
        refuses_and_names(member, "precious")
        assert "kvs" not in member.post("/v3/kv/range", {"key": b64("k100")})[1]
        assert member.post("/v3/kv/range", {"key": b64("from-go")})[1]["count"] == "1"
        member.stop()
    assert not list((tmp_path / "backup").glob("snapshot-*.db"))


def test_keys_are_restored_from_backups(files, member):
    replace_bytes(member.directory, b"sound-value", b"round-value")
    boltfile.damage(member.directory, b"k110")
    before = boltfile.database(member.directory).read_bytes()
    words = ["repair-keys", f"--data-dir={member.directory}"]
    refusal = utl(*words, f"--from={files}/early.db", code=1)
    assert '"precious" at revision 33: lost' in refusal and '"k110" at revision 13: can be restored' in refusal
    assert "0 dropped" in utl(*words, f"--from={files}/backup", "--dry-run")
    assert boltfile.database(member.directory).read_bytes() == before
    assert "0 dropped" in utl(*words, f"--from={files}/backup")
    assert "no damage found" in utl(*words)
    serves(member, ALL)


def test_a_dropped_key_does_not_get_its_old_value(member):
    replace_bytes(member.directory, b"sound-value", b"round-value")
    assert "1 dropped, history compacted at revision 33" in utl("repair-keys", f"--data-dir={member.directory}", "--drop")
    with member:
        assert {pair["key"] for pair in member.all_keys()} == set(map(b64, OTHERS))
        assert "compacted" in member.post("/v3/kv/range", {"key": b64("precious"), "revision": 32})[1]["message"]
        assert member.put("precious", "new") == 34
        assert "Stop it first" in utl("repair-keys", f"--data-dir={member.directory}", "--timeout=1ms", code=1)
        member.stop()
    assert "no damage found" in utl("repair-keys", f"--data-dir={member.directory}")
    (member.directory / "member" / "key-index").unlink()
    assert "has no checksums" in utl("repair-keys", f"--data-dir={member.directory}", code=1)


def test_a_recorded_key_index_of_version_2_has_its_checksums(tmp_path):
    """The recorded member got the key `saved`, was stopped and started, got the key `journaled`, and was killed."""
    shutil.unpack_archive(Path(__file__).parents[1] / "Released/key-index-version-2.tar.gz", tmp_path)
    replace_bytes(tmp_path / "data", b"sound-value", b"round-value")
    with harness.Member(tmp_path / "data") as member:
        assert [member.post("/v3/kv/range", {"key": b64(key)})[0] for key in ("saved", "journaled")] == [503, 503]
        assert metric(member, "etcd_server_unconfirmed_rows") == "0"
