"""A restore begins above the revisions of earlier clusters, or warns and says how to get there."""

import json
import re
import shutil
import tempfile
import time

import pytest

import harness
from support.members import call
from support.operating import save, tool

BY_CLOCK, VARIABLE = "--bump-revision-by-clock", {"ETCDUTL_BUMP_REVISION_BY_CLOCK": "true"}
FIXED = ["--bump-revision=1000", "--mark-compacted"]
TWO = "--initial-cluster=default=http://localhost:2380,other=http://localhost:2381"
USUAL = 1_000_000_000


def clock():
    return int((time.time() - 1_767_225_600) * 100_000)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A snapshot at revision 2, and the stopped member's directory."""
    folder = tmp_path_factory.mktemp("revisions")
    with harness.Member(folder / "data") as member:
        member.put("k", "v")
        save(member, folder / "s.db")
        member.stop()
    return folder


def restore(folder, *words, variables=None):
    """Returns the new revision, and the warnings."""
    directory = tempfile.mkdtemp(dir=folder)
    done = tool("etcdutl", *words, f"--data-dir={directory}", variables=variables)
    assert done.returncode == 0, done.stderr
    status = json.loads(tool("etcdutl", "snapshot", "status", f"{directory}/member/snap/db", "-w", "json").stdout)
    return status["revision"], "".join(re.findall(r"\twarn\t.*\tthe revision is .*\n", done.stderr))


def commands(files):
    return {
        "from": ["snapshot", "restore", f"--from={files}/s.db"], "file": ["snapshot", "restore", files / "s.db"],
        "recover": ["recover", f"--survivors={files}/data"]}


@pytest.mark.parametrize(("kind", "flags", "variables"), [
    ("from", [], None), ("file", [BY_CLOCK], None), ("recover", [BY_CLOCK], None),
    ("from", FIXED, VARIABLE), ("file", FIXED, VARIABLE), ("recover", FIXED, VARIABLE)])
def test_a_cluster_of_one_begins_at_the_clock(files, tmp_path, kind, flags, variables):
    earliest = clock()
    revision, warnings = restore(tmp_path, *commands(files)[kind], *flags, variables=variables)
    assert earliest <= revision <= clock() and not warnings


@pytest.mark.parametrize("kind", ["from", "file", "recover"])
def test_a_chosen_number_stays(files, tmp_path, kind):
    assert restore(tmp_path, *commands(files)[kind], *FIXED, variables=dict.fromkeys(VARIABLE, "false")) == (1002, "")
    for flags, variables, cause in (([*FIXED, BY_CLOCK], None, "exclude each other"), ([], dict.fromkeys(VARIABLE, "ja"), "true or false")):
        done = tool("etcdutl", *commands(files)[kind], *flags, f"--data-dir={tmp_path / 'new'}", variables=variables)
        assert done.returncode != 0 and cause in done.stderr and not (tmp_path / "new").exists(), done.stderr


def test_the_clock_can_be_turned_off(files, tmp_path):
    assert restore(tmp_path, *commands(files)["from"], BY_CLOCK + "=false")[0] == 2 + USUAL


def test_gos_form_keeps_the_revision_and_names_the_flag(files, tmp_path):
    revision, warnings = restore(tmp_path, *commands(files)["file"])
    assert revision == 2 and BY_CLOCK in warnings


def test_a_bump_of_zero_warns(files, tmp_path):
    revision, warnings = restore(tmp_path, *commands(files)["from"], "--bump-revision=0")
    assert revision == 2 and BY_CLOCK in warnings


@pytest.mark.parametrize(("kind", "flags", "bump"), [("from", [], USUAL), ("file", [], 0), ("recover", [BY_CLOCK], USUAL)])
def test_several_members_get_one_safe_number(files, tmp_path, kind, flags, bump):
    earliest = clock()
    revision, warnings = restore(tmp_path, *commands(files)[kind], TWO, *flags)
    assert revision == 2 + bump and "all members, this one too" in warnings
    advice = re.search(r"--bump-revision=\d+ --mark-compacted", warnings)[0].split()
    revision, warnings = restore(tmp_path, *commands(files)[kind], TWO, *advice)
    assert earliest <= revision <= clock() and not warnings


def test_data_and_backups_beyond_the_clock_get_the_fixed_number_and_a_warning(files, tmp_path):
    ahead = clock() + 10 * USUAL
    member = harness.Member(tmp_path / "data", extra=[f"--backup-to={tmp_path}/backup"])
    tool("etcdutl", *commands(files)["file"], f"--bump-revision={ahead - 2}", "--mark-compacted", f"--data-dir={member.directory}")
    with member:
        save(member, tmp_path / "ahead.db")
        harness.wait_for(lambda: "saved full backup" in member.log())
        member.stop()
    for source in ("ahead.db", "backup"):
        revision, warnings = restore(tmp_path, "snapshot", "restore", f"--from={tmp_path / source}")
        assert revision == ahead + USUAL and f"already reached {ahead}" in warnings
    (tmp_path / "settings").write_text(f"backup-to: {tmp_path}/backup\n")
    older = [*commands(files)["from"], f"--config-file={tmp_path}/settings"]
    revision, warnings = restore(tmp_path, *older)
    assert revision == 2 + USUAL and f"up to {ahead} are used again" in warnings
    revision, warnings = restore(tmp_path, *older, *re.search(r"--bump-revision=\d+ --mark-compacted", warnings)[0].split())
    assert revision > ahead and not warnings


def test_a_second_restore_of_a_file_compacts_what_clients_have_seen(files, tmp_path):
    member, seen = harness.Member(tmp_path / "data"), 2
    for _ in range(2):
        shutil.rmtree(member.directory, ignore_errors=True)
        assert tool("etcdutl", *commands(files)["from"], f"--data-dir={member.directory}").returncode == 0
        with member:
            assert int(call(member, "maintenance/status")["header"]["revision"]) > seen
            assert "has been compacted" in tool("etcdctl", f"--endpoints={member.endpoint}", "get", "k", f"--rev={seen}").stderr
            seen = member.put("k", "later")
