"""The programs go on from the files that each release has left, and obey its notes. record_scenes.py shows how each scene came about.

A member often starts alone at first, so that only its own files can have told it what it knows.
"""

import json
import lzma
import shutil
import subprocess
import urllib.request

import pytest

import harness
from boltfile import database
from harness import wait_for
from support import ROOT
from support.backups import histories, restored_keys
from support.buckets import URL, error
from support.members import RIGHT, WRONG, call, findings, lose, overwrite, start, value, voters, wait_remedy, wait_served
from support.operating import refusal, tool
from support.scenes import BACKUP, Site, contents, own_settings, succeed, switch_command, wait_reason

pytest_plugins = ["support.bucket_fixtures"]

# The keys of all scenes with a bucket, up to the revision at which the histories fork.
SHARED = {b"k": RIGHT.encode(), b"leased": b"x", "é".encode(): b"written", b"shared": b"written"}


@pytest.fixture(scope="module", params=sorted(ROOT.glob("Tests/Released/*/scenes.tar.xz")), ids=lambda path: path.parent.name)
def archive(request):
    return lzma.decompress(request.param.read_bytes())


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as site:
        yield site


@pytest.fixture
def unpack(archive, site):
    """A function that gives the site a scene, or a folder of one, and returns the three members."""

    def extract(name):
        subprocess.run(["tar", "--extract", "--no-same-owner", "--strip-components=1", name], input=archive, cwd=site.folder, check=True)
        return site.members

    return extract


def assert_whole(site, *members):
    """Starts those of the members that do not run yet. Each must serve all that the release has served."""
    start(*(member for member in members if not (member.process and member.process.is_running())))
    wait_served(*members)
    for member in members:
        assert contents(member) == site.recall("contents")


def peer_urls(member):
    return {url for one in call(member, "cluster/member/list", linearizable=True).get("members", []) for url in one["peerURLs"]}


def wait_closed_to_strangers(member):
    wait_for(lambda: "token" in call(member, "auth/authenticate", name="root", password="secret"))
    assert not call(member, "kv/range", key=harness.b64("k"))


def names(folder, pattern):
    return {path.name for path in folder.glob(pattern)}


# Joining


def test_members_keep_their_ids_and_notice_a_new_peer_url(site, unpack):
    first, _, third = unpack("cluster")
    old = third.peer_url
    third.peer = harness.free_port()
    third.initial = third.initial.replace(old, third.peer_url)
    assert_whole(site, *site.members)
    wait_for(lambda: third.peer_url in peer_urls(first))
    assert voters(first) == set(site.recall("ids"))


def test_the_checksums_in_the_key_index_show_a_changed_value(unpack):
    first, _, _ = unpack("cluster")
    # The exit code would also depend on this machine's clock and disk.
    check = ["etcdutl", "check", "data-dir", first.directory]
    assert '"k"' not in tool(*check).stdout
    overwrite(database(first.directory))
    assert '"k"' in tool(*check).stdout


def test_a_new_cluster_waits_for_its_voters_and_for_root(site, unpack):
    first, second, _ = unpack("founding")
    start(first, second)
    wait_reason(first, "when it has 3 voters")
    wait_reason(second, "when it has 3 voters")
    # A shorter list is quicker than a third voter.
    first.kill()
    first.initial = first.initial.rsplit(",", 1)[0]
    first.extra.append(site.password_flag())
    start(first)
    wait_closed_to_strangers(first)


def test_a_learner_without_a_write_counts_as_empty(site, unpack):
    unpack("learner")
    start(*site.members)
    site.replica.start()
    with urllib.request.urlopen(f"{site.replica.peer_url}/members/standing", timeout=30) as response:
        assert json.load(response)["holds"] == "nothing"


def test_the_noted_limit_of_an_absent_replica_leaves_room_for_healing(site, unpack):
    _, _, third = unpack("replica")
    lose(third)
    assert_whole(site, *site.members)
    assert_whole(site, site.replica)


def test_a_joining_member_refuses_the_learner_that_its_cluster_has_refused(site, unpack):
    first, second, third = unpack("joined")
    first.extra.append("--max-learners=1")
    second.extra.append("--max-learners=1")
    assert_whole(site, *site.members)
    assert peer_urls(third) == {member.peer_url for member in site.members}


def test_a_member_is_not_forced_twice(site, unpack):
    first, _, _ = unpack("forced")
    first.extra.append("--force-new-cluster")
    start(first)
    wait_for(lambda: "--force-new-cluster is ignored" in first.log())
    assert_whole(site, *site.members)
    assert len(voters(first)) == 3


# Leaving


def test_a_removed_member_stays_out(site, unpack):
    first, second, third = unpack("removed")
    # The log has the removal, too.
    shutil.rmtree(third.directory / "member/wal")
    start(third)
    wait_reason(third, "was removed, and stays out")
    assert_whole(site, first, second)
    assert len(peer_urls(first)) == 2


def test_a_member_stays_out_until_the_noted_voters_take_their_word_back(site, unpack):
    first, second, third = unpack("said-to-be-removed")
    start(third)
    wait_reason(third, "was removed according to")
    lose(first, second)
    unpack("cluster/m0")
    assert_whole(site, first, third)
    assert site.id(third) in site.recall("ids")


def test_an_evicted_member_sets_its_data_aside_and_looks_for_its_cluster(site, unpack):
    _, _, third = unpack("evicted")
    before = database(third.directory).read_bytes()
    start(third)
    wait_reason(third, "waiting for an answer from")
    assert (third.directory / "member.aside.1/snap/db").read_bytes() == before


# Damage


@pytest.mark.parametrize(("scene", "cause"), [("rolled-back", "is out of range"), ("half-aside", ".wal")])
def test_a_log_that_is_noted_as_damaged_is_kept_but_never_used(site, unpack, scene, cause):
    _, _, third = unpack(scene)
    start(third)
    wait_reason(third, cause)
    assert_whole(site, *site.members)
    assert site.id(third) not in site.recall("ids")
    assert (third.directory / "member.aside.1/snap/db").exists()
    assert names(site.folder, "**/*.aside.1/**/*.wal")


def test_a_log_below_its_vote_floor_waits_for_the_voter_with_the_lost_writes(site, unpack):
    first, second, third = unpack("below-floor")
    start(second, third)
    wait_reason(third, "the log may lack entries")
    assert_whole(site, *site.members)
    assert voters(first) == set(site.recall("ids"))


def test_a_log_that_has_reached_its_vote_floor_needs_only_a_quorum(site, unpack):
    _, second, third = unpack("above-floor")
    floor = third.directory / "member/vote-floor"
    assert floor.exists()
    assert_whole(site, second, third)
    assert not floor.exists()


def test_an_outvoted_member_remembers_the_dispute_and_serves_when_the_others_agree(site, unpack):
    first, second, third = unpack("outvoted")
    start(second)
    wait_remedy(second, "the only correct copy")
    for member in (first, third):
        overwrite(database(member.directory), WRONG, RIGHT)
        (member.directory / "member/key-index").unlink(missing_ok=True)
    assert_whole(site, *site.members)


def test_a_start_completes_a_repair_and_keeps_the_old_database(site, unpack):
    _, _, third = unpack("half-repaired")
    [kept] = third.directory.glob("member/db.damaged-*")
    before = kept.read_bytes()
    checked = site.folder / "checked.db"
    checked.hardlink_to(third.directory / "member/db.repaired")
    assert_whole(site, *site.members)
    assert database(third.directory).samefile(checked)
    assert kept.read_bytes() == before


def test_a_readable_database_ends_the_mark_of_a_failed_read(site, unpack):
    _, _, third = unpack("read-failed")
    mark = third.directory / "member/read-failed"
    assert mark.exists()
    assert_whole(site, *site.members)
    assert not mark.exists()


# Restores and recoveries


def test_a_member_of_another_origin_stays_apart(site, unpack):
    first, second, third = unpack("two-origins")
    start(third)
    assert_whole(site, first, second)
    wait_for(lambda: "two-clusters" in findings(first))
    assert not call(third, "kv/range", key=harness.b64("k"))


def assert_whole_alone(site, member):
    """A restored member whose list names no other opens at once."""
    member.initial = f"{member.name}={member.peer_url}"
    assert_whole(site, member)


@pytest.mark.parametrize("scene", ["restore-copied", "restore-staged", "restore-staged-wal-dir"])
def test_an_unfinished_restore_prevents_a_start_and_can_be_repeated(site, unpack, scene):
    first, _, _ = unpack(scene)
    settings = own_settings(first, "wal-dir" in scene)
    assert "has not finished" in refusal(first)
    succeed("etcdutl", "snapshot", "restore", site.folder / "snapshot.db", settings)
    assert_whole_alone(site, first)


def test_a_restore_that_has_moved_its_files_in_waits_for_a_majority(site, unpack):
    first, second, _ = unpack("restore-moved")
    start(first)
    wait_reason(first, "the restored cluster serves clients when it has 2 voters")
    assert_whole(site, first, second)


def test_a_recovery_that_has_not_touched_the_old_data_can_be_repeated(site, unpack):
    first, _, _ = unpack("recover-staged")
    succeed("etcdutl", "recover", own_settings(first))
    assert_whole_alone(site, first)


def test_a_recovery_that_has_set_the_old_data_aside_prevents_a_start_and_loses_nothing(site, unpack):
    first, _, _ = unpack("recover-aside")
    assert "has not finished" in refusal(first)
    (first.directory / "member.aside.1").rename(first.directory / "member")
    succeed("etcdutl", "recover", own_settings(first))
    assert_whole_alone(site, first)


def test_only_the_copy_from_before_a_recovery_and_the_newest_are_kept(site, unpack):
    first, _, _ = unpack("copies")
    first.extra.append(f"--wal-dir={site.folder / 'wal'}")
    assert len(names(first.directory, "member.aside.*")) == 3
    assert_whole(site, *site.members)
    wait_for(lambda: not (first.directory / "member.aside.2").exists())
    assert names(first.directory, "member.aside.*") == {"member.aside.1", "member.aside.3"}
    assert names(site.folder, "wal/.aside.*") == {".aside.1", ".aside.3"}


@pytest.mark.parametrize(("scene", "kind", "is_done"), [
    ("switch-staged", "restore", False),
    ("switch-aside", "restore", False),
    ("switch-moved", "recovery", True),
])
def test_the_charts_switch_is_completed_and_opens_only_with_a_password(site, unpack, scene, kind, is_done):
    first, _, _ = unpack(scene)
    check = ["etcdctl", "kubernetes", "check-volume", first.directory, f"--record={site.folder}/done.{kind}.1"]
    assert ("is done" in tool(*check).stderr) == is_done
    succeed(*switch_command(first, kind))
    assert "is done" in tool(*check).stderr
    assert (first.directory / "member.aside.1/keep").exists() and not (site.folder / "restored").exists()
    first.initial = f"{first.name}={first.peer_url}"
    first.extra.append(site.password_flag())
    start(first)
    wait_closed_to_strangers(first)
    succeed("etcdctl", f"--endpoints={first.endpoint}", "--user=root:secret", "auth", "disable")
    assert_whole(site, first)


# Backups


def lineage(backup):
    """The histories that each history continues."""
    listing = json.loads(succeed("etcdutl", "backup", "list", backup, "-w", "json"))
    return {history["id"]: history["continues"] for history in listing["histories"]}


@pytest.mark.parametrize("place", ["bucket", "directory"])
def test_both_histories_are_restored_and_the_newer_is_the_default(request, site, unpack, place):
    unpack("two-histories")
    backup = site.folder / "bucket"
    if place == "bucket":
        site.upload(request.getfixturevalue("proxy").server)
        backup = URL
    succeed("etcdutl", "backup", "verify", backup)
    [[], [older]] = sorted(lineage(backup).values())
    fork = site.recall("fork")
    source = [f"--from={backup}", f"--history={older}"]
    assert restored_keys(site.folder, f"--from={backup}") == SHARED | {b"continued": b"written"}
    assert restored_keys(site.folder, *source) == SHARED | {b"left-out": b"written"}
    assert restored_keys(site.folder, *source, f"--revision={fork['revision']}") == SHARED
    assert restored_keys(site.folder, *source, f"--at={fork['time']}") == SHARED


def test_a_restored_member_continues_the_history_in_its_note(site, unpack):
    first, _, _ = unpack("forking")
    backup = site.folder / "bucket"
    [older] = histories(backup)
    first.extra.append(f"--backup-to={backup}")
    assert_whole_alone(site, first)
    wait_for(lambda: "saved full backup" in first.log())
    first.stop()
    assert sorted(lineage(backup).values()) == [[], [older]]
    assert restored_keys(site.folder, f"--from={backup}") == SHARED


def test_an_unfinished_automatic_restore_begins_again_from_the_newer_history(proxy, site, unpack):
    first, _, _ = unpack("superseded")
    site.upload(proxy.server)
    proxy.interfere = proxy.forward_aged
    site.add_flags(BACKUP, "--auto-restore")
    assert_whole(site, *site.members)
    assert "restored the cluster" in first.log()
    assert not names(first.directory, "member.aside.*")


def test_a_cluster_that_has_restored_itself_waits_for_its_first_snapshot(proxy, site, unpack):
    first, _, _ = unpack("restored-itself")
    site.upload(proxy.server)
    proxy.interfere = lambda request: error(403, "AccessDenied") if request.method == "PUT" else proxy.forward(request)
    first.initial = f"{first.name}={first.peer_url}"
    first.extra.append(BACKUP)
    start(first)
    wait_reason(first, "has its first full snapshot")
    assert value(first) is None
    proxy.interfere = None
    assert_whole(site, first)


def uploads(proxy):
    return {request.name for request in proxy.requests if request.method == "PUT"}


def test_spooled_files_reach_the_bucket_and_continue_their_history(proxy, site, unpack):
    first, _, _ = unpack("spool")
    site.upload(proxy.server)
    before = lineage(URL)
    spooled = names(first.directory, ".backup-spool/*.entries")
    assert spooled
    site.add_flags(BACKUP)
    assert_whole(site, *site.members)
    wait_for(lambda: spooled <= uploads(proxy))
    first.stop()
    site.kill()
    assert lineage(URL).keys() <= before.keys()
    assert restored_keys(site.folder, f"--from={URL}") == SHARED | {b"continued": b"written", b"spooled": b"written"}


@pytest.mark.parametrize("scene", ["spool", "earlier-spool"])
def test_the_spooled_files_of_an_earlier_cluster_are_kept_but_not_uploaded(proxy, site, unpack, scene):
    first, _, _ = unpack(scene)
    site.upload(proxy.server)
    spooled = names(first.directory, ".backup-spool/**/*.entries")
    assert spooled
    shutil.rmtree(first.directory / "member")
    succeed("etcdutl", "snapshot", "restore", f"--from={URL}", own_settings(first))
    first.initial = f"{first.name}={first.peer_url}"
    first.extra.append(BACKUP)
    first.start()
    wait_for(lambda: any(name.startswith("snapshot-") for name in uploads(proxy)))
    first.stop()
    assert not spooled & uploads(proxy)
    assert spooled <= names(first.directory, ".backup-spool/cluster-*/*")
