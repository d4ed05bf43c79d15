"""A member with a damaged database gets a sound one from another member, and serves again."""

import json
import signal
import urllib.error
import urllib.request

import pytest

import boltfile
import harness
from cluster import NO_REPAIR, Cluster, ClusterWriters, retry
from harness import b64

FLAGS = ["--snapshot-count", "10", "--enable-status-page"]


def metric(member, name):
    return float(member.get("/metrics")[1]["text"].split(f"\n{name} ")[1].split()[0])


def fill(cluster):
    """Returns a follower."""
    leader = cluster.leader()
    leader.put("key", "sound-value")
    for number in range(20):
        leader.put(f"k{number}", "x" * 500)
    cluster.wait_equal()
    return next(member for member in cluster.members if member is not leader)


def flip(member):
    """Changes the value in place, so that a running member sees the change, too."""
    with boltfile.database(member.directory).open("r+b") as file:
        content = file.read()
        offsets = [at for at in range(len(content)) if content.startswith(b"sound-value", at)]
        assert offsets
        for offset in offsets:
            file.seek(offset)
            file.write(b"w")


def read(member):
    """The value, or None if the member refuses the read."""
    status, body = member.request("/v3/kv/range", json.dumps({"key": b64("key")}).encode())
    return body["kvs"][0]["value"] if status == 200 else None


def wait_repaired(cluster, victim, number):
    harness.wait_for(lambda: "repaired the database" in victim.log())
    victim.wait_ready()
    assert harness.wait_for(lambda: read(victim)) == b64("sound-value")
    assert cluster.id(victim) == number and "errors" not in cluster.status(victim)
    assert (metric(victim, "etcd_server_repairs_total"), metric(victim, "etcd_server_is_corrupt")) == (1, 0)
    assert not [path for path in (victim.directory / "member" / "snap").iterdir() if path.name.startswith("tmp-repair")]
    cluster.wait_equal()


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_a_running_member_repairs_a_flipped_value(tmp_path, leads):
    with Cluster(tmp_path, extra=FLAGS, ceiling=False) as cluster:
        follower = fill(cluster)
        victim = cluster.leader() if leads else follower
        number, other = cluster.id(victim), next(member for member in cluster.members if member is not victim)
        assert other.post("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": str(number), "alarm": "CORRUPT"})[0] == 200
        # A hash of the file waits until the file has all rows, and so does the flip.
        assert victim.post("/v3/maintenance/hash", {})[0] == 200
        flip(victim)
        with ClusterWriters(cluster):
            assert read(victim) is None
            harness.wait_for(lambda: "repaired the database" in victim.log())
            # The alarm ends by itself.
            retry(lambda: victim.put("after", "1"))
        wait_repaired(cluster, victim, number)
        assert cluster.leader() is not victim
        harness.wait_for(lambda: f"{victim.name} has repaired itself" in other.get("/status")[1]["text"])
        assert "The damage was: ." not in other.get("/status")[1]["text"]
        assert not list((victim.directory / "member").glob("db.*"))


def test_a_missing_database_is_built_again_from_a_whole_log(tmp_path):
    with harness.Member(tmp_path / "data") as member:
        member.put("key", "value")
        member.stop()
        boltfile.database(member.directory).unlink()
        member.start()
        assert "the database is missing, and is built again from the log" in member.log()
        assert len(member.all_keys()) == 1


def test_a_member_without_its_database_keeps_its_vote(tmp_path):
    """The source and the damaged member are the only majority, and a member has joined while it was down."""
    with Cluster(tmp_path, extra=FLAGS + ["--strict-reconfig-check=false"], ceiling=False) as cluster:
        victim = fill(cluster)
        number = cluster.id(victim)
        victim.kill()
        learner = cluster.add("ours", learner=True, start=False)
        boltfile.database(victim.directory).unlink()
        third = next(member for member in cluster.members if member not in (victim, learner, cluster.leader()))
        third.kill()
        cluster.members = [member for member in cluster.members if member not in (third, learner)]
        victim.start(wait=False)
        wait_repaired(cluster, victim, number)
        assert "is missing or empty" in victim.log()
        cluster.check_listed(victim, learner)
        victim.put("after", "1")


def test_a_crash_during_the_repair_loses_nothing(tmp_path):
    """Folders in place of the files for received copies keep the repair from ending before the crash."""
    with Cluster(tmp_path, extra=FLAGS, ceiling=False) as cluster:
        victim = fill(cluster)
        number, path = cluster.id(victim), boltfile.database(victim.directory)
        victim.stop()
        damaged = bytes(8192) + path.read_bytes()[8192:]
        path.write_bytes(damaged)
        others = [member for member in cluster.members if member is not victim]
        for member in others:
            member.freeze()
        victim.start(wait=False)
        harness.wait_for(lambda: "cannot repair itself" in victim.log())
        blockers = [path.with_name(f"tmp{count}") for count in range(1, 12)]
        for one in blockers:
            one.mkdir()
        for member in others:
            member.process.send_signal(signal.SIGCONT)
        harness.wait_for(lambda: "repairing the database with" in victim.log())
        victim.kill()
        assert path.read_bytes() == damaged
        for one in blockers:
            one.rmdir()
        victim.start(wait=False)
        wait_repaired(cluster, victim, number)


def test_other_hashes_replace_unconfirmed_rows_and_the_old_file_is_kept(tmp_path):
    """Nothing is compacted."""
    with Cluster(tmp_path, extra=FLAGS, ceiling=False) as cluster:
        victim = fill(cluster)
        number = cluster.id(victim)
        victim.stop()
        flip(victim)
        (victim.directory / "member" / "key-index").unlink()
        victim.start()
        wait_repaired(cluster, victim, number)
        kept, = (victim.directory / "member").glob("db.damaged-*")
        assert b"wound-value" in kept.read_bytes() and str(kept) in victim.log()
        assert not (victim.directory / "member" / "corrupt").exists()


@pytest.mark.parametrize("kinds,flags", [(("ours",) * 3, NO_REPAIR), (("ours", "go", "go"), [])], ids=["off", "go"])
def test_a_member_that_cannot_repair_itself_names_the_command(tmp_path, kinds, flags):
    with Cluster(tmp_path, kinds, extra=lambda kind: flags if kind == "ours" else []) as cluster:
        fill(cluster)
        victim = cluster.members[0]
        victim.stop()
        flip(victim)
        victim.start()
        assert read(victim) is None
        harness.wait_for(lambda: f"etcdctl member replace {victim.name}" in victim.log())
        if not flags:
            harness.wait_for(lambda: "m1 cannot send copies, because it runs Go etcd" in str(cluster.status(victim).get("errors")))
        # It goes on applying entries.
        for number in range(30):
            victim.put("after", str(number))
        assert "etcdctl member replace" in str(cluster.status(victim)["errors"]) and "repairing the database" not in victim.log()


def test_only_members_of_the_cluster_get_a_copy(tmp_path):
    with harness.Member(tmp_path / "data") as member:
        cluster_id = format(int(member.post("/v3/maintenance/status", {})[1]["header"]["cluster_id"]), "x")

        def ask(body, identity=cluster_id):
            url = f"http://127.0.0.1:{member.peer}/members/repair"
            try:
                with urllib.request.urlopen(urllib.request.Request(url, body, {"X-Etcd-Cluster-ID": identity}), timeout=10) as response:
                    return response.read()
            except urllib.error.HTTPError as error:
                return error.code

        assert ask(b'{"from":5,"number":1,"index":0}') == b"stranger"
        assert ask(b'{"from":5,"number":1}', "1") == 412
        assert [ask(body) for body in (b"{", b'{"from":5}', b'{"from":5,"number":1,"index":-1}')] == [400] * 3
