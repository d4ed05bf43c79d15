"""Situations in which the obvious advice would fail, or lose data."""

import json
import shlex
import shutil

import pytest

from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import Member, etcdctl, wait_for
from support.members import RIGHT, call, damage_log, finish, overwrite, paste, voters, wait_remedy, wait_served

ANY_TIME = ["--strict-reconfig-check=false"]


def damage_values(*members):
    wait_served(*members)
    for member in members:
        member.stop()
        overwrite(database(member.directory))
    for member in members:
        member.start(wait=False)


def checked(member):
    return json.loads(paste("etcdctl check cluster -w json 2>/dev/null", member).communicate()[0] or '{"findings": []}')["findings"]


def test_no_voter_is_removed_before_its_successor_has_a_place(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS + NO_REPAIR + ANY_TIME) as cluster:
        sound, _, victim = cluster.members
        sound.put("k", RIGHT)
        learner = cluster.add("ours", learner=True)
        damage_values(victim)
        assert learner.name in finish(paste(wait_remedy(victim, "make room"), sound))
        victim.wait_ready()
        refusal = finish(paste(f"etcdctl member replace {victim.name} --peer-urls={victim.peer_url}", sound), 1)
        assert "Nothing was removed; make room" in refusal and len(voters(sound)) == 3
        cluster.remove(learner)
        wait_remedy(victim, "etcdctl member replace")


def test_an_interrupted_replacement_is_repeated(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS + ANY_TIME) as cluster:
        sound, new = cluster.members[0], cluster.make("ours")
        assert call(sound, "cluster/member/add", peerURLs=[new.peer_url], isLearner=True)
        finding = wait_for(lambda: next((one for one in checked(sound) if one["code"] == "member-silent"), None))
        assert "repeat that command" in finding["remedy"] and "unstarted" in finish(paste(*finding["commands"], sound))


def test_damaged_members_without_repairs_know_of_each_other(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS + NO_REPAIR) as cluster:
        cluster.members[0].put("k", RIGHT)
        damage_values(*cluster.members)

        def is_lossless():
            found = [one for one in checked(cluster.members[0]) if one["code"] == "database-damaged"]
            return len(found) == 3 and all("repair-keys" in one["commands"][0] for one in found)

        wait_for(is_lossless, 60)


def test_the_only_member_saves_a_database_that_was_replaced(tmp_path):
    with Cluster(tmp_path, ("ours",), [*QUICK_ELECTIONS, "--snapshot-count=5"]) as cluster:
        (member,) = cluster.members
        for _ in range(7):
            member.put("k", RIGHT)
        member.stop()
        member.start()
        (tmp_path / "other").write_bytes(b"x" * 32768)
        (tmp_path / "other").rename(database(member.directory))
        finish(paste(wait_remedy(member, "do not stop this member yet"), member, tmp_path))
        assert "repair-keys" not in member.log()
        member.stop()
        (tmp_path / "saved.db").rename(database(member.directory))
        wait_served(member.start())


@pytest.mark.parametrize("has_database", [True, False])
def test_the_only_automatic_member_says_that_nobody_will_help(tmp_path, has_database):
    cluster = Cluster(tmp_path, ("ours",), QUICK_ELECTIONS)
    (member,) = cluster.members
    member.state = "auto"
    with cluster:
        revision = member.put("k", RIGHT)
        etcdctl(member, "snapshot", "save", str(tmp_path / "saved.db"))
        member.stop()
        damage_log(member)
        if not has_database:
            database(member.directory).write_bytes(b"x" * 32768)
        member.start(wait=False)
        advice = wait_remedy(member, "restore the database" if has_database else "restore a backup")
        assert "It has no other member" in member.get("/readyz")[1]["text"]
        member.stop()
        finish(paste(advice.replace("BACKUP", shlex.quote(str(tmp_path / "saved.db"))), member))
        member.directory = tmp_path / "m0.restored"
        wait_served(member.start())
        assert member.put("later", "v") > revision + 1000, "caches of clients must not see a revision twice"


@pytest.mark.parametrize("size", [1, 3])
def test_a_missing_database_gets_the_advice_that_fits_the_cluster(tmp_path, size):
    with Cluster(tmp_path, ("ours",) * size, QUICK_ELECTIONS) as cluster:
        member = cluster.members[0]
        member.put("k", RIGHT)
        member.stop()
        shutil.move(database(member.directory), tmp_path)
        report = finish(paste(f"etcdutl check data-dir {shlex.quote(str(member.directory))}", member), 1)
        assert ("repairs itself" in report) == (size > 1) and "rebuilds the database if its WAL is complete" in report
        wait_served(member.start())


@pytest.mark.parametrize("flags", [[], ["--force-new-cluster"]])
def test_the_last_line_of_a_failed_start_has_the_advice(tmp_path, flags):
    with Cluster(tmp_path, ("ours",), QUICK_ELECTIONS) as cluster:
        (member,) = cluster.members
        member.stop()
        damage_log(member)
        member.extra = [*member.extra, *flags]
        member.start(wait=False)
        assert member.process.wait(60) == 1
        last = json.loads(member.log().splitlines()[-1])
        assert last["finding"] == "log-damaged" and "snapshot restore" in last["repair"]
        assert ("member replace" in last["repair"]) == (not flags)


def test_the_database_of_another_cluster_is_not_used(tmp_path):
    own, other = (Member(tmp_path / name, extra=["--snapshot-count=5"]) for name in ("own", "other"))
    for member, count in ((own, 20), (other, 14)):
        with member:
            for _ in range(count):
                member.put("k" if member is own else "foreign", RIGHT)
            member.stop()
    shutil.move(database(own.directory), tmp_path / "own.db")
    shutil.copy(database(other.directory), database(own.directory))
    assert "copied from another cluster" in finish(paste(f"etcdutl check data-dir {shlex.quote(str(own.directory))}", own), 1)
    try:
        for _ in range(2):
            own.start(wait=False)
            assert own.process.wait(60) == 1 and "is of another cluster" in own.log_tail()
            assert "move member/snap/db away" not in own.log(), "the log is not complete"
        shutil.move(tmp_path / "own.db", database(own.directory))
        wait_served(own.start())
    finally:
        own.stop()


def test_a_damaged_database_does_not_hide_a_damaged_log(tmp_path):
    with Member(tmp_path / "m") as member:
        member.put("k", RIGHT)
        for number in range(9):
            member.put(f"other{number}", "v")
        member.stop()
    overwrite(database(member.directory))
    damage_log(member)
    report = finish(paste(f"etcdutl check data-dir {shlex.quote(str(member.directory))}", member), 1)
    assert "FAIL  database" in report and "FAIL  log" in report
