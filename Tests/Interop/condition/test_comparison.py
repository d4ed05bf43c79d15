"""Members compare their keys, revisions, users and leases, and end the alarms whose cause is gone."""

import json
import shutil
import urllib.error
import urllib.request

import pytest

from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import Member, b64, etcdctl, wait_for
from support.members import RIGHT, WRONG, automatic, call, findings, finish, overwrite, paste, value, voters, wait_remedy, wait_served

ROOT = "--user=root:secret"
AGREED = "the keys of this member are those of a majority"
FLAGS = [*QUICK_ELECTIONS, "--bcrypt-cost=4", "--enable-status-page"]


def forget_checksums(member, old=None, new=None):
    member.stop()
    (member.directory / "member/key-index").unlink()
    if old:
        path = database(member.directory)
        assert old in path.read_bytes()
        path.write_bytes(path.read_bytes().replace(old, new))


def alarms(member):
    return call(member, "maintenance/alarm").get("alarms", [])


def enable_authentication(cluster):
    cluster.leader().put("k", RIGHT)
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        etcdctl(cluster.leader(), *words.split())
    for member in cluster.members:
        wait_for(lambda member=member: value(member) is None and reads_as_root(member))


def reads_as_root(member):
    return RIGHT in etcdctl(member, ROOT, "--command-timeout=2s", "--dial-timeout=2s", "get", "k", check=False).stdout


def test_a_member_whose_authentication_is_off_repairs_itself(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        victim = cluster.members[2]
        enable_authentication(cluster)
        forget_checksums(victim, b"authEnabled\x01", b"authEnabled\x00")
        victim.start(wait=False)
        while "repaired the database" not in victim.log():
            assert value(victim) is None, "a stranger reads"
        wait_for(lambda: reads_as_root(victim))
        assert "its users and roles differ" in victim.log() and value(victim) is None
        assert list((victim.directory / "member").glob("db.damaged-*"))


def test_unconfirmed_users_are_not_copied_without_a_majority(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        sound, damaged, doubtful = cluster.members
        enable_authentication(cluster)
        sound.stop()
        damaged.stop()
        forget_checksums(doubtful, b"authEnabled\x01", b"authEnabled\x00")
        overwrite(database(damaged.directory))
        damaged.start(wait=False)
        doubtful.start(wait=False)
        assert "unhealthy" in finish(paste(wait_remedy(doubtful, "Do not remove a member that is running"), doubtful), 1)
        # The damaged member has confirmed the keys from its checksums.
        assert findings(doubtful) == ["data-unconfirmed", "data-undecided"]
        wait_for(lambda: '\netcd_server_cluster_finding{code="member-silent"} 1\n' in doubtful.get("/metrics")[1]["text"])
        assert "\netcd_server_unconfirmed_rows 0\n" in doubtful.get("/metrics")[1]["text"]
        wait_for(lambda: f"{doubtful.name} has data that no majority has confirmed" in damaged.log())
        sound.start(wait=False)
        for member in (damaged, doubtful):
            wait_for(lambda member=member: "repaired the database" in member.log() and reads_as_root(member), 60)
            assert value(member) is None
            wait_for(lambda member=member: findings(member) == [])


@pytest.mark.parametrize("is_proved", [True, False], ids=["since its start", "before its start"])
def test_a_member_with_another_revision_is_repaired_only_if_it_once_had_the_same(tmp_path, is_proved):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        victim, other = cluster.members[:2]
        other.put("k", RIGHT)
        wait_served(victim)
        forget_checksums(victim, RIGHT.encode(), WRONG.encode())
        condition = {"key": b64("k"), "target": "VALUE", "value": b64(WRONG)}
        wait_for(lambda: call(other, "kv/txn", compare=[condition], success=[{"requestPut": {"key": b64("only-here")}}]))
        flags = victim.extra
        if is_proved:
            victim.start(wait=False)
            return wait_served(victim)
        victim.extra = flags + NO_REPAIR
        victim.start(wait=False)
        wait_for(lambda: b"only-here" in database(victim.directory).read_bytes())
        victim.stop()
        victim.extra = flags
        victim.start(wait=False)
        wait_for(lambda: "another revision after the same entry" in victim.log())
        assert value(victim) is None and findings(victim) == ["data-disputed"] and "repairing the database" not in victim.log()
        # The manual's way to let the majority win.
        victim.stop()
        database(victim.directory).rename(tmp_path / "kept.db")
        victim.start(wait=False)
        wait_served(victim)
        wait_for(lambda: findings(victim) == [] and not (victim.directory / "member/corrupt").exists())


def test_a_difference_in_leases_is_only_a_finding_and_ends_with_them(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        victim, other = cluster.members[:2]
        other.put("k", RIGHT)
        assert call(other, "lease/grant", ID="77", TTL="16383")
        wait_served(victim)
        forget_checksums(victim, b"\x08\x4d\x10\xff\x7f", b"\x08\x4d\x10\xfe\x7f")
        victim.start()
        assert "000000000000004d" in finish(paste(wait_remedy(victim, "--election-timeout"), victim))
        wait_for(lambda: f"leases-differ: {victim.name}" in other.get("/status")[1]["text"])
        assert findings(victim) == ["leases-differ"] and value(victim) == RIGHT and "errors" not in cluster.status(victim)
        assert call(other, "lease/revoke", ID="77")
        wait_for(lambda: '"ended":"leases-differ"' in victim.log(), 60)
        assert findings(victim) == []


def test_a_password_with_another_hash_ends_when_it_is_set_again(tmp_path):
    with Cluster(tmp_path, ("ours",) * 2, FLAGS) as cluster:
        victim, other = cluster.members
        etcdctl(other, "user", "add", "u:secret")
        other.put("k", RIGHT)
        wait_served(victim)
        forget_checksums(victim, b"$04$", b"$05$")
        victim.start()
        assert finish(paste(wait_remedy(victim, "user passwd"), victim)) == "u\n" and findings(victim) == ["passwords-differ"]
        assert call(other, "auth/user/changepw", name="u", password="secret")
        wait_for(lambda: findings(victim) == [], 60)


def test_a_repair_waits_until_the_others_agree_on_a_password(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        *sources, victim = cluster.members
        etcdctl(victim, "user", "add", "u:secret")
        victim.put("k", RIGHT)
        wait_served(*cluster.members)
        for member in cluster.members:
            member.stop()
        for member, cost in zip(sources, (b"$05$", b"$06$"), strict=True):
            forget_checksums(member, b"$04$", cost)
        overwrite(database(victim.directory))
        for member in cluster.members:
            member.start(wait=False)
        assert finish(paste(wait_remedy(victim, "user passwd"), sources[0])) == "u\n" and "repaired the database" not in victim.log()
        etcdctl(sources[0], "user", "passwd", "u", "--interactive=false", stdin="secret\n")
        wait_served(victim)


def test_a_repair_waits_until_the_others_agree_on_their_leases(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        wrong, sound, victim = cluster.members
        assert call(victim, "lease/grant", ID="77", TTL="16383")
        victim.put("k", RIGHT)
        wait_served(*cluster.members)
        for member in cluster.members:
            member.stop()
        forget_checksums(wrong, b"\x08\x4d\x10\xff\x7f", b"\x08\x4d\x10\xfe\x7f")
        # With a database, it would still tell its leases, and so decide the dispute.
        database(victim.directory).write_bytes(b"x" * 32768)
        for member in cluster.members:
            member.start(wait=False)
        assert "000000000000004d" in finish(paste(wait_remedy(victim, "lease list"), sound))
        assert "repaired the database" not in victim.log()
        assert call(sound, "lease/revoke", ID="77")
        wait_served(victim)


def test_a_wrong_peer_url_is_found_and_ends_when_it_is_set_again(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        sound, _, victim = cluster.members
        url = victim.peer_url.encode()
        forget_checksums(victim, url, url.replace(b"127.0.0.1", b"127.0.0.3"))
        victim.start()
        wait_for(lambda: findings(victim) == ["members-differ"], 60)
        finish(paste(f"etcdctl member update {cluster.id(victim):x} --peer-urls={victim.peer_url}", sound))
        wait_for(lambda: findings(victim) == [], 60)


def test_a_repair_takes_no_peer_url_that_hides_the_other_voter(tmp_path):
    with Cluster(tmp_path, extra=[*FLAGS, "--snapshot-count=5"]) as cluster:
        misled, hidden, victim = cluster.members
        for _ in range(7):
            victim.put("k", RIGHT)
        wait_served(*cluster.members)
        url, number = hidden.peer_url.encode(), cluster.id(hidden)
        hidden.stop()
        forget_checksums(misled, url, url.replace(b"127.0.0.1", b"127.0.0.3"))
        misled.start()
        wait_for(lambda: "members-differ" in findings(misled) and "saved the confirmed checksums" in misled.log(), 60)
        # After a start, the member no longer knows who has disputed the URL.
        for member in misled, victim:
            member.stop()
        database(victim.directory).unlink()
        for member in misled, victim:
            member.start(wait=False)
        wait_for(lambda: "has other members or peer URLs" in victim.log() or "repaired the database" in victim.log(), 60)
        assert "repaired the database" not in victim.log()
        wait_served(misled)
        finish(paste(f"etcdctl member update {number:x} --peer-urls={hidden.peer_url}", misled))
        wait_served(victim)
        assert "127.0.0.3" not in str(call(victim, "cluster/member/list"))


def test_rows_are_confirmed_at_cluster_version_3_5_without_reading_a_value(tmp_path):
    with Cluster(tmp_path, extra=FLAGS + NO_REPAIR, ceiling=True) as cluster:
        doubtful, *others = cluster.members
        doubtful.put("k", "old")
        etcdctl(doubtful, "compaction", "--physical", str(doubtful.put("k", RIGHT)))
        wait_served(*others)
        forget_checksums(doubtful)
        for member in others:
            wait_for(lambda member=member: RIGHT.encode() in database(member.directory).read_bytes())
            overwrite(database(member.directory))
        doubtful.start()
        wait_for(lambda: "saved the confirmed checksums" in doubtful.log())
        assert '"etcdcluster":"3.5' in json.dumps(doubtful.get("/version")[1], separators=(",", ":")) and value(doubtful) == RIGHT


@pytest.mark.parametrize("others", [0, 1], ids=["alone", "beside a lost database"])
def test_the_only_voter_with_data_confirms_itself(tmp_path, others):
    with Cluster(tmp_path, ("ours",) * (1 + others), [*FLAGS, "--snapshot-count=5"]) as cluster:
        member, *rest = cluster.members
        for _ in range(7):
            member.put("k", RIGHT)
        wait_served(*cluster.members)
        forget_checksums(member)
        for one in rest:
            one.stop()
            database(one.directory).unlink()
        for one in cluster.members:
            one.start(wait=False)
        wait_for(lambda: "saved the confirmed checksums" in member.log())
        wait_served(*cluster.members)


def test_the_alarms_of_a_former_member_end(tmp_path):
    with automatic(tmp_path) as cluster:
        member, other = cluster.members[:2]
        member.put("k", RIGHT)
        wait_for(lambda: len(voters(other)) == 3)
        former = cluster.id(member)
        for number, alarm in ((former, "NOSPACE"), (former, "CORRUPT"), (5, "NOSPACE")):
            assert call(other, "maintenance/alarm", action="ACTIVATE", memberID=str(number), alarm=alarm)
        member.kill()
        shutil.rmtree(member.directory)
        member.start(wait=False)
        # The third one was raised by hand.
        wait_for(lambda: alarms(other) == [{"memberID": "5", "alarm": "NOSPACE"}], 60)


def test_an_alarm_from_before_a_restore_ends(tmp_path):
    with Member(tmp_path / "old") as old:
        assert call(old, "maintenance/alarm", action="ACTIVATE", memberID=call(old, "kv/range", key="AA==")["header"]["member_id"], alarm=1)
        etcdctl(old, "snapshot", "save", str(tmp_path / "saved.db"))
    finish(paste(f"etcdutl snapshot restore {tmp_path}/saved.db --data-dir={tmp_path}/new", old))
    with Member(tmp_path / "new") as new:
        wait_for(lambda: call(new, "kv/put", key=b64("k")))
        assert "disarming an alarm" in new.log()


def test_an_alarm_for_no_member_ends_only_when_all_voters_are_equal(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        leader = cluster.leader()
        absent = next(one for one in cluster.members if one is not leader)
        absent.stop()
        before = leader.log().count(AGREED)
        assert call(leader, "maintenance/alarm", action="ACTIVATE", memberID="0", alarm="CORRUPT")
        wait_for(lambda: leader.log().count(AGREED) >= before + 3)
        assert alarms(leader) == [{"alarm": "CORRUPT"}]
        absent.start(wait=False)
        wait_for(lambda: call(leader, "kv/put", key=b64("k")))


def test_a_repaired_member_ends_the_alarm_that_blames_a_sound_one(tmp_path):
    with Cluster(tmp_path, extra=FLAGS) as cluster:
        victim, blamed = cluster.members[:2]
        victim.put("k", RIGHT)
        assert call(victim, "maintenance/alarm", action="ACTIVATE", memberID=str(cluster.id(blamed)), alarm="CORRUPT")
        forget_checksums(victim, RIGHT.encode(), WRONG.encode())
        victim.start(wait=False)
        wait_for(lambda: call(blamed, "kv/put", key=b64("later")))
        assert "repaired the database" in victim.log()


def test_only_requests_from_the_cluster_get_a_digest(tmp_path):
    with Member(tmp_path / "m") as member:
        status = call(member, "maintenance/status")

        def ask(body, cluster=int(status["header"]["cluster_id"])):
            request = urllib.request.Request(f"http://127.0.0.1:{member.peer}/members/digest", body, {"X-Etcd-Cluster-ID": f"{cluster:x}"})
            try:
                with urllib.request.urlopen(request, timeout=10) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                return error.code

        digest = ask(b'{"index":%d,"since":0}' % int(status["raftAppliedIndex"]))
        assert (digest["member"], digest["revision"], digest["earlierRevision"]) == (int(status["header"]["member_id"]), 1, 1)
        assert [ask(b'{"index":%d,"since":0}' % index)["refusal"] for index in (0, 2**64 - 1)] == ["unknown", "later"]
        assert [ask(b"{"), ask(b'{"index":-1,"since":0}'), ask(None), ask(b'{"index":1}', 1)] == [400, 400, 405, 412]
