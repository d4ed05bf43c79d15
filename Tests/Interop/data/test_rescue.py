"""A damaged file gives up the keys that it still has, and a torn last commit is repaired from the member's own log."""

import gzip
import json
import shutil
import struct
import subprocess
import time
from pathlib import Path

import harness
from support.keys import OURS, both, call, compact, run, start, state, write
from support.members import finish, paste

PAGE = 4096


def fill(member):
    """Leaves the rows of deleted keys on free pages. Returns the keys that exist."""
    for part in range(6):
        write(member, {b"/k/%03d" % number: b"first-%03d-" % number + b"x" * 300 for number in range(part * 50, part * 50 + 50)})
    write(member, {b"/k/%03d" % number: None for number in range(100, 200)})
    compact(member, write(member, {b"/k/000": b"second"}))
    write(member, {b"/k/new": b"latest"})
    return state(member)


def without_branches(image):
    image = bytearray(image)
    for start_of_page in range(0, len(image) - PAGE + 1, PAGE):
        if struct.unpack_from("<QH", image, start_of_page) == (start_of_page // PAGE, 1):
            image[start_of_page:start_of_page + PAGE] = bytes(PAGE)
    return image


def exported(got):
    head, *lines, end = map(json.loads, got.stdout.splitlines())
    assert "lost_from" in head and end == {"count": len(lines)}
    return {line["key"].encode(): (line["value"].encode(), line.get("uncertain", False)) for line in lines}


@both
def test_keys_behind_a_damaged_branch_come_back(tmp_path, kind):
    snapshot = tmp_path / "s.db"
    with start(tmp_path, kind) as member:
        live = fill(member)
        run(member, "snapshot", "save", snapshot)
        member.stop()
    assert (b"no checksums" in run(None, "ls", "--from", member.directory, "--skip-damaged").stderr) == (kind == "go")
    assert ("no checksums" in utl("check", "data-dir", member.directory).stdout) == (kind == "go")
    assert run(None, "export", "--from", snapshot, "--skip-damaged").stdout == run(None, "export", "--from", snapshot).stdout
    image = without_branches(snapshot.read_bytes())
    snapshot.write_bytes(image)
    assert b"--skip-damaged" in run(None, "export", "--from", snapshot, code=6).stderr
    got = run(None, "export", "--from", snapshot, "--skip-damaged", code=6)
    rescued = exported(got)
    assert {key: rescued[key][0] for key in live} == live and rescued[b"/k/new"] == (b"latest", False)
    assert all(is_uncertain for key, (_, is_uncertain) in rescued.items() if key not in live)
    assert all(words in got.stderr for words in [b"may be stale", b"no checksums", b"uncertain keys"])
    for words in [["get", "/k/new"], ["ls", "/k/"], ["du"]]:
        assert b"/k/" in run(None, *words, "--from", snapshot, "--skip-damaged", code=6).stdout
    assert snapshot.read_bytes() == image

    (tmp_path / "other").mkdir()
    with start(tmp_path / "other") as other:
        warnings = run(other, "import", "-", stdin=got.stdout).stderr
        assert state(other) == {b"/k/new": b"latest"} and b"may be stale" in warnings and b"--with-uncertain" in warnings
        run(other, "import", "-", "--with-uncertain", stdin=got.stdout)
        assert state(other).items() >= live.items()


def test_a_cut_archive_and_a_changed_value(tmp_path):
    snapshot = tmp_path / "s.gz"
    with start(tmp_path) as member:
        live = fill(member)
        run(member, "snapshot", "save", tmp_path / "s.db")
        assert b"in use" in run(None, "ls", "--from", member.directory, "--skip-damaged", code=6).stderr
        assert b"needs --from" in run(member, "ls", "--skip-damaged", code=128).stderr
        for words in [["diff", "cluster"], ["import", "-"], ["undo", "/k/"]]:
            assert "unknown flag" in call(OURS, member, *words, "--skip-damaged").stderr
        member.stop()
    packed = gzip.compress((tmp_path / "s.db").read_bytes(), compresslevel=0)
    snapshot.write_bytes(packed[:len(packed) * 2 // 3])
    assert exported(run(None, "export", "--from", snapshot, "--skip-damaged", code=6))

    database = member.directory / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"first-250-", b"wrong-250-"))
    got = run(None, "export", "--from", member.directory, "--skip-damaged", code=6)
    del live[b"/k/250"]
    assert exported(got) == {key: (value, False) for key, value in live.items()}
    assert b"writes of revisions 7 to 7 may be lost" in got.stderr and b"no checksums" not in got.stderr


def utl(*words):
    return subprocess.run([Path(harness.OURS).with_name("etcdutl"), *words], capture_output=True, text=True, check=False)


@both
def test_a_torn_last_commit_needs_no_backup(tmp_path, kind):
    with start(tmp_path, kind) as member:
        fill(member)
        member.stop()
        assert "nothing was changed" in utl("revert-commit", f"--data-dir={member.directory}").stdout
        member.start()
        write(member, {b"/k/last": b"torn"})
        live = state(member)
        database = member.directory / "member/snap/db"
        harness.wait_for(lambda: b"torn" in database.read_bytes())
        time.sleep(0.3)
        member.kill()
    image = bytearray(database.read_bytes())
    _, root = max(struct.unpack_from("<Q", image, page * PAGE + 64) + struct.unpack_from("<Q", image, page * PAGE + 32) for page in (0, 1))
    image[root * PAGE:(root + 1) * PAGE] = bytes(PAGE)
    database.write_bytes(image)

    logless = tmp_path / "logless"
    shutil.copytree(member.directory, logless, ignore=shutil.ignore_patterns("wal"))
    # This is how a volume looks that is not mounted.
    (logless / "member/wal").mkdir()
    report = utl("check", "data-dir", logless).stdout
    assert "revert-commit" not in report and "first repeat this check with the member's --wal-dir" in report
    assert b"give --wal-dir" in run(None, "ls", "--from", logless, "--skip-damaged", code=6).stderr
    assert utl("revert-commit", f"--data-dir={logless}").returncode == 1 and (logless / "member/snap/db").read_bytes() == image

    ours = start(tmp_path)
    ours.start(wait=False).process.wait(30)
    hint = json.loads(ours.log().splitlines()[-1])["hint"]
    advice = next(line for line in finish(paste(hint, ours), code=1).splitlines() if "revert-commit" in line)
    assert database.read_bytes() == image
    finish(paste(advice, ours))
    assert (member.directory / "member/db.torn-1").read_bytes() == image
    with member:
        assert state(member) == live
