"""How etcdutl writes data directories, and what it does with damaged ones. One cluster makes the files for all tests."""

import fcntl
import json
import os
import shutil
import signal
import subprocess

import pytest

import boltfile
import harness
from cluster import Cluster
from harness import b64

UTL = os.environ.get("UTL_UNDER_TEST", "")
pytestmark = pytest.mark.skipif(not UTL, reason="UTL_UNDER_TEST names no program to test")
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
NOBODY = 65534
EARLY = {f"k{number}": f"value-{number}-" + "x" * 500 for number in range(100, 140)}
ALL = {**EARLY, "late": "1"}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A snapshot and a backup with the early keys, and three data directories. `behind` lacks the last write."""
    folder = tmp_path_factory.mktemp("files")
    with Cluster(folder) as cluster:
        leader = cluster.leader()
        behind, other = [member for member in cluster.members if member is not leader]
        for key, value in EARLY.items():
            leader.put(key, value)
        cluster.wait_equal()
        harness.etcdctl(leader, "snapshot", "save", str(folder / "snapshot.db"))
        behind.stop()
        leader.put("late", "1")
        harness.wait_for(lambda: len(other.all_keys()) == len(ALL))
        other.stop()
        leader.stop()
    for name, member in (("newest", leader), ("other", other), ("behind", behind)):
        member.directory.rename(folder / name)
        (folder / f"{name}.name").write_text(member.name)
    with harness.Member(folder / "backed-up", extra=[f"--backup-to={folder}/backup"]) as member:
        harness.wait_for(lambda: "saved full backup" in member.log())
        for key, value in EARLY.items():
            member.put(key, value)
        member.stop()
    return folder


def source(files, kind):
    return files / "snapshot.db" if kind == "file" else f"--from={files}/backup"


def refused_start(member):
    done = subprocess.run(member.arguments(), capture_output=True, text=True, timeout=30, env=harness.clean_environment())
    assert done.returncode == 1, done.stderr
    return done.stderr


def copies(files, tmp_path, *names):
    for name in names:
        subprocess.run(["cp", "-a", "--sparse=always", files / name, tmp_path / name], check=True)
    return [tmp_path / name for name in names]


def utl(*words, code=0):
    done = subprocess.run([UTL, *map(str, words)], capture_output=True, text=True, timeout=120)
    assert done.returncode == code, done.stdout + done.stderr
    assert "\r" not in done.stderr, "progress is only for terminals"
    return done.stdout + done.stderr


def identity(member):
    peer = f"http://127.0.0.1:{member.peer}"
    return [f"--data-dir={member.directory}", f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}"]


def serves(member, expected):
    with member:
        assert {pair["key"]: pair["value"] for pair in member.all_keys()} == {b64(key): b64(value) for key, value in expected.items()}


def replace_bytes(directory, old, new):
    path = boltfile.database(directory)
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, new))


def owners(directory):
    return {(path.stat().st_uid, path.stat().st_gid) for path in [directory, *directory.rglob("*")]}


@pytest.mark.parametrize("kind", ["file", "backup"])
def test_a_restore_works_on_a_volume_and_after_a_failure(files, tmp_path, kind):
    member = harness.Member(tmp_path / "volume")
    (member.directory / "lost+found").mkdir(parents=True)
    (tmp_path / "cut.db").write_bytes((files / "snapshot.db").read_bytes()[:-100])
    assert "missing hash" in utl("snapshot", "restore", tmp_path / "cut.db", *identity(member), code=1)
    (tmp_path / "cut.db").write_bytes(b"")
    assert "0 bytes are too few" in utl("snapshot", "restore", tmp_path / "cut.db", *identity(member), code=1)
    assert os.listdir(member.directory) == ["lost+found"]
    words = ["snapshot", "restore", source(files, kind), *identity(member)]
    descriptor = os.open(member.directory, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    assert "another restore" in utl(*words, code=1)
    os.close(descriptor)
    utl(*words)
    assert sorted(os.listdir(member.directory)) == ["lost+found", "member"]
    assert "not empty" in utl(*words, code=1)
    serves(member, EARLY)


@pytest.mark.skipif(not shutil.which("strace"), reason="strace is not installed")
@pytest.mark.parametrize("kind, wal", [("backup", None), *(("file", wal) for wal in (None, "wal", "data/wal", "data/member/log"))])
def test_a_restore_that_is_killed_before_any_rename_can_be_repeated(files, tmp_path, kind, wal):
    flags = [f"--wal-dir={tmp_path / wal}"] if wal else []
    member = harness.Member(tmp_path / "data", extra=flags)
    words = [UTL, "snapshot", "restore", source(files, kind), *identity(member), *flags]
    leftovers = tmp_path / "leftovers"
    for count in range(1, 10):
        strace = ["strace", "-f", "-o", "/dev/null", "-e", "trace=/^rename", "-e", f"inject=/^rename:signal=KILL:when={count}"]
        done = subprocess.run([*strace, *words], capture_output=True, text=True, timeout=120)
        if done.returncode != -signal.SIGKILL:
            break
        assert not (member.directory / "member").exists()
        assert "has not finished" in utl("check", "data-dir", member.directory, code=1)
        assert "has not finished" in refused_start(member)
        if wal == "wal":
            shutil.copytree(member.directory, leftovers, dirs_exist_ok=True)
    assert done.returncode == 0 and count > 2, done.stderr
    serves(member, EARLY)
    if wal == "wal":
        # The same leftovers must not remove the log once a member has used it.
        shutil.rmtree(member.directory)
        leftovers.rename(member.directory)
        before = sorted(os.listdir(tmp_path / wal))
        assert f'wal-dir "{tmp_path / wal}" exists' in utl(*words[1:], code=1)
        assert sorted(os.listdir(tmp_path / wal)) == before and os.listdir(member.directory) == ["restore.tmp"]


def test_an_old_log_does_not_undo_a_restore(tmp_path):
    """The restore has the same URL, and so the IDs of the old cluster."""
    wal, flags = tmp_path / "wal", [f"--wal-dir={tmp_path}/wal"]
    with harness.Member(tmp_path / "data", extra=flags) as member:
        member.put("k", "saved")
        harness.etcdctl(member, "snapshot", "save", str(tmp_path / "snapshot.db"))
        member.put("k", "the mistake")
    shutil.rmtree(member.directory)
    utl("snapshot", "restore", tmp_path / "snapshot.db", *identity(member))
    assert "would undo the restore" in refused_start(member)
    shutil.rmtree(wal)
    assert "has the log of a restore" in refused_start(member)
    # A copy of the restored log is accepted, also after it has grown.
    shutil.copytree(member.directory / "member/wal", wal, dirs_exist_ok=True)
    for _ in range(2):
        with member:
            assert [pair["value"] for pair in member.all_keys()] == [b64("saved")]
            member.stop()


@as_root
@pytest.mark.parametrize("kind", ["file", "backup"])
def test_root_keeps_the_owner(files, tmp_path, kind):
    home, wal = tmp_path / "home", tmp_path / "wal"
    home.mkdir()
    os.chown(home, NOBODY, NOBODY)
    utl("snapshot", "restore", source(files, kind), f"--data-dir={home}/a/data", f"--wal-dir={wal}")
    assert owners(home) == owners(wal) == {(NOBODY, NOBODY)}
    database = boltfile.database(home / "a" / "data")
    database.chmod(0o660)
    utl("defrag", f"--data-dir={home}/a/data")
    assert owners(home) == {(NOBODY, NOBODY)} and database.stat().st_mode & 0o777 == 0o660


def test_damaged_rows_are_named_and_not_copied(files, tmp_path):
    directory, = copies(files, tmp_path, "newest")
    # The length of the key in a row. The pages stay sound.
    replace_bytes(directory, b"\x0a\x04k120", b"\x0a\x7fk120")
    before = boltfile.database(directory).read_bytes()
    assert "is damaged, and was not copied" in utl("defrag", f"--data-dir={directory}", code=1)
    assert boltfile.database(directory).read_bytes() == before
    for _ in ("opens", "does not open"):
        report = utl("check", "data-dir", directory, code=1)
        assert f"FAIL  database: {directory}" in report and f"member replace {(files / 'newest.name').read_text()} " in report
        boltfile.database(directory).write_bytes(bytes(8192))


@pytest.mark.parametrize("damage", ["missing", "page", "noted"])
def test_recover_applies_the_newest_log_to_another_database(files, tmp_path, damage):
    newest, behind = copies(files, tmp_path, "newest", "behind")
    if damage == "missing":
        boltfile.database(newest).unlink()
    elif damage == "page":
        boltfile.damage(newest, b"k120")
    else:
        (newest / "member" / "corrupt").write_text("5")
    member = harness.Member(tmp_path / "new")
    assert f"{newest}: the database cannot be used" in utl("recover", f"--survivors={newest}", *identity(member), code=1)
    report = utl("recover", f"--survivors={newest},{behind}", *identity(member))
    assert f"newest log: {newest}" in report and f"database: {behind}" in report and "starting them is enough" not in report
    serves(member, ALL)


def test_recover_spreads_no_changed_value(files, tmp_path):
    newest, other, behind = copies(files, tmp_path, "newest", "other", "behind")
    replace_bytes(newest, b"value-120-", b"value-920-")
    assert 'damaged keys: "k120"' in utl("recover", f"--survivors={newest},{behind}", "--dry-run")
    # Without checksums, only the other survivors can tell.
    (newest / "member" / "key-index").unlink()
    member = harness.Member(tmp_path / "new")
    refusal = utl("recover", f"--survivors={newest},{behind}", *identity(member), code=1)
    assert f'{newest} and {behind} differ in the key "k120"' in refusal and not member.directory.exists()
    assert f"--survivors={behind}: keeps revision {len(EARLY) + 1} " in refusal and f"loses the entries of {newest}" in refusal
    words = ["recover", f"--survivors={newest},{other},{behind}"]
    assert json.loads(utl(*words, "--dry-run", "-w", "json"))["database"] != str(newest)
    utl(*words, *identity(member))
    serves(member, ALL)


def test_recover_does_not_pass_over_an_unreadable_log(files, tmp_path):
    newest, behind = copies(files, tmp_path, "newest", "behind")
    shutil.rmtree(newest / "member" / "wal")
    refusal = utl("recover", f"--survivors={newest},{behind}", "--dry-run", code=1)
    assert f"{newest}: the log cannot be used" in refusal and f"any later entries of {newest}" in refusal
    assert f"snapshot restore {boltfile.database(newest)} --skip-hash-check" in refusal
