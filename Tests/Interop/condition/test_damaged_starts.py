"""What a start does with a damaged database, and beside one."""

import re

import pytest

import harness
from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import wait_for
from support.members import RIGHT, automatic, call, findings, overwrite, voters, wait_remedy, wait_served
from test_auto import listed, start, waits, whole

INITIAL_CHECK = ["--feature-gates", "InitialCorruptCheck=true"]


def test_a_flipped_index_without_a_checksum_does_not_replace_the_log(tmp_path):
    with automatic(tmp_path) as cluster:
        sound, _, victim = cluster.members
        sound.put("k", RIGHT)
        wait_served(*cluster.members)
        before = voters(sound)
        victim.stop()
        (victim.directory / "member/key-index").unlink()
        contents = bytearray(database(victim.directory).read_bytes())
        for match in re.finditer(b"consistent_index", bytes(contents)):
            contents[match.end() + 6] ^= 0x10
        database(victim.directory).write_bytes(contents)
        victim.start(wait=False)
        sound.put("later", "1")
        wait_for(lambda: call(victim, "kv/range", key="bGF0ZXI=").get("count") == "1")
        wait_served(victim)
        assert voters(sound) == before and len(list(victim.directory.glob("member/db.damaged-*"))) == 1


def test_a_member_that_only_its_flag_keeps_from_starting_says_so(tmp_path):
    with Cluster(tmp_path, extra=[*QUICK_ELECTIONS, *NO_REPAIR]) as cluster:
        sound, *victims = cluster.members
        sound.put("k", RIGHT)
        wait_served(*cluster.members)
        # Without these two there is no quorum, so neither could be replaced.
        for victim in victims:
            victim.stop()
            with database(victim.directory).open("r+b") as file:
                file.write(b"\xff" * 8192)
            victim.start(wait=False)
            assert victim.process.wait(60) == 1
            flag = re.search(r"without (--[\w=-]+)", wait_remedy(victim, "restart this member"))[1]
            victim.extra = [word for word in victim.extra if word != flag]
        for victim in victims:
            victim.start(wait=False)
        wait_served(*cluster.members)


def test_a_damaged_member_keeps_no_sound_one_from_passing_the_initial_check(tmp_path):
    with Cluster(tmp_path, extra=[*QUICK_ELECTIONS, *NO_REPAIR]) as cluster:
        first, second, victim = cluster.members
        first.put("k", RIGHT)
        wait_served(*cluster.members)
        victim.stop()
        overwrite(database(victim.directory))
        victim.start()
        wait_for(lambda: not call(victim, "kv/range", key="aw==") and "database-damaged" in findings(victim))
        second.stop()
        second.extra = [*second.extra, *INITIAL_CHECK]
        second.start()
        assert "found different hash values" in second.log() and "initial corruption checking passed" in second.log()


def test_the_only_member_is_first_told_what_loses_nothing(tmp_path):
    with Cluster(tmp_path, ("ours",), QUICK_ELECTIONS) as cluster:
        (member,) = cluster.members
        member.put("k", RIGHT)
        member.stop()
        database(member.directory).write_bytes(b"x" * 32768)
        member.start(wait=False)
        assert member.process.wait(60) == 1
        path = re.match(r"first move (\S+) away", wait_remedy(member, "restore a backup"))[1]
        (member.directory / path).rename(tmp_path / "damaged.db")
        member.start()
        wait_served(member)


def test_a_log_in_doubt_waits_for_the_second_of_two_voters(tmp_path):
    """The entries that it has lost may have added a third."""
    with listed(tmp_path, 2) as cluster:
        first, second = cluster.members
        start(first, second)
        before = whole(cluster)
        for member in cluster.members:
            member.kill()
        (first.directory / "member/vote-floor").write_text("")
        start(first)
        waits(first, "the log may lack entries", "waiting for m1")
        start(second)
        assert whole(cluster) == before


@pytest.mark.parametrize(("bucket", "row"), [("lease", "leaseid0"), ("authUsers", "alice\n"), ("authRoles", "admin\n")])
def test_a_row_under_another_key_is_damage(tmp_path, bucket, row):
    with harness.Member(tmp_path / "m") as member:
        assert member.post("/v3/lease/grant", {"TTL": 600, "ID": str(int.from_bytes(b"leaseid0", "big"))})[0] == 200
        for words in (["user", "add", "alice:pw"], ["role", "add", "admin"]):
            harness.etcdctl(member, *words)
        member.stop()
        (member.directory / "member/key-index").unlink()
        overwrite(member.directory / "member/snap/db", row, "b" + row[1:])
        member.start(wait=False)
        assert member.process.wait(60) != 0
        assert bucket in member.log().splitlines()[-1]
