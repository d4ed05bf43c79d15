"""Damages members, and pastes the commands that they and the tools advise."""

import shlex
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import wait_for
from support.members import RIGHT, WRONG, call, damage_log, finish, overwrite, paste, remedies, voters, wait_remedy, wait_served


def damage_value(member):
    wait_served(member)
    member.stop()
    overwrite(database(member.directory))
    member.start(wait=False)


def start_empty(member):
    member.kill()
    shutil.rmtree(member.directory)
    member.state = "existing"
    member.start(wait=False)


def test_a_member_that_repairs_itself_is_never_told_to_go(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        victim = cluster.members[2]
        victim.put("k", RIGHT)
        damage_value(victim)
        wait_served(victim)
        assert remedies(victim) and "no command is needed" in victim.log() and "member replace" not in victim.log()


def test_a_replacement_is_advised_only_beside_a_quorum(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS + NO_REPAIR) as cluster:
        sound, absent, victim = cluster.members
        victim.put("k", RIGHT)
        absent.stop()
        damage_value(victim)
        victim.wait_ready()
        assert "unhealthy" in finish(paste(wait_remedy(victim, "start the members that are down"), sound), 1)
        assert "member replace" not in victim.log()
        absent.start()
        with paste(wait_remedy(victim, "member replace"), sound) as replacement:
            assert any("ETCD_INITIAL_CLUSTER_STATE" in line for line in replacement.stdout)
            start_empty(victim)
            finish(replacement)
        wait_served(victim)
        assert len(voters(sound)) == 3


def test_a_read_replica_stays_one(tmp_path):
    with Cluster(tmp_path, ("ours",), QUICK_ELECTIONS + NO_REPAIR) as cluster:
        voter, replica = cluster.members[0], cluster.make("ours")
        cluster.members.append(replica)
        voter.put("k", RIGHT)
        finish(paste(f"etcdctl member add m1 --learner --peer-urls={replica.peer_url}", voter))
        replica.initial, replica.state = f"{voter.initial},{replica.initial}", "existing"
        replica.extra.append("--read-replica")
        replica.start()
        damage_value(replica)
        advice = wait_remedy(replica, "member add")
        replica.stop()
        finish(paste(advice, voter))
        start_empty(replica)
        wait_served(replica)
        assert len(voters(voter)) == 1


@pytest.mark.parametrize("damaged", ["value", "log", "log and members", "database"])
def test_the_only_member_needs_no_other(tmp_path, damaged):
    folder = tmp_path / "it's here"
    folder.mkdir()
    with Cluster(folder, ("ours",), [*QUICK_ELECTIONS, f"--backup-to={folder}/backup"]) as cluster:
        member, = cluster.members
        wait_for(lambda: list((folder / "backup").glob("*.db")))
        member.put("k", RIGHT)
        if damaged == "value":
            damage_value(member)
            advice = wait_remedy(member, "repair-keys")
            member.wait_ready()
            member.stop()
        else:
            member.stop()
            damage_log(member) if "log" in damaged else database(member.directory).write_bytes(b"x" * 32768)
            if "members" in damaged:
                overwrite(database(member.directory), '"peerURLs":', '"peerURLs";')
            report = finish(paste(f"etcdutl check data-dir {shlex.quote(str(member.directory))}", member), 1)
            assert "This may lose" in report and (damaged != "log" or "member replace" not in report), report
            assert ("restore a backup" in report) == (damaged == "database"), report
            advice = report.split("This may lose")[1].replace("BACKUP", shlex.quote(f"{folder}/backup"))
            if "members" in damaged:
                # No file tells these any more.
                advice = advice.replace("NAME", member.name).replace("URL", member.peer_url)
            member.directory = folder / "m0.restored"
        finish(paste(advice, member))
        member.start()
        wait_served(member)


def test_the_only_member_is_restored_with_a_new_log_directory(tmp_path):
    with Cluster(tmp_path, ("ours",), [*QUICK_ELECTIONS, f"--backup-to={tmp_path}/backup", f"--wal-dir={tmp_path}/log"]) as cluster:
        member, = cluster.members
        wait_for(lambda: list((tmp_path / "backup").glob("*.db")))
        member.put("k", RIGHT)
        member.stop()
        database(member.directory).write_bytes(b"x" * 32768)
        report = finish(paste(f"etcdutl check data-dir {member.directory} --wal-dir={tmp_path}/log", member), 1)
        finish(paste(report.split("This may lose")[1].replace("BACKUP", f"{tmp_path}/backup"), member))
        member.directory = tmp_path / "m0.restored"
        member.start(wait=False)
        assert member.process.wait(60) != 0 and "Set --wal-dir to the directory that was restored" in member.log()
        member.extra = [*member.extra, f"--wal-dir={tmp_path}/log.restored"]
        member.start()
        wait_served(member)


def test_the_only_right_copy_is_kept_and_serves_when_the_others_agree(tmp_path):
    with Cluster(tmp_path, extra=[*QUICK_ELECTIONS, "--enable-status-page"]) as cluster:
        sound, *others = cluster.members

        def rewrite(old, new):
            for member in cluster.members:
                member.stop()
            for member in others:
                overwrite(database(member.directory), old, new)
                (member.directory / "member/key-index").unlink()
            for member in cluster.members:
                member.start(wait=False)

        sound.put("k", RIGHT)
        wait_served(*cluster.members)
        rewrite(RIGHT, WRONG)
        finish(paste(wait_remedy(sound, "the only correct copy"), others[0]))
        wait_for(lambda: "data-disputed" in others[0].get("/status")[1]["text"])
        shown = [
            sound.log(), others[0].get("/status")[1]["text"], str(call(sound, "maintenance/status")["errors"]),
            finish(paste("etcdctl check upgrade --to=3.7", others[0]), 1),
            finish(paste(f"etcdctl member replace m0 --peer-urls={sound.peer_url}", others[0]), 1)]
        for text in shown:
            assert "the only correct copy" in text and "member replace" not in text
        assert cluster.id(sound) in voters(others[0])
        rewrite(WRONG, RIGHT)
        wait_served(*cluster.members)


def test_a_snapshot_does_not_destroy_the_only_right_copy(tmp_path):
    with Cluster(tmp_path, extra=[*QUICK_ELECTIONS, "--snapshot-count=5", "--snapshot-catchup-entries=1"]) as cluster:
        sound, *others = cluster.members
        sound.put("k", RIGHT)
        wait_served(*cluster.members)
        for member in cluster.members:
            member.stop()
        for member in others:
            overwrite(database(member.directory))
            (member.directory / "member/key-index").unlink()
        for member in cluster.members:
            member.start(wait=False)
        wait_for((sound.directory / "member/corrupt").exists)
        sound.stop()
        for _ in range(30):
            wait_for(lambda: call(others[0], "kv/put", key="eA=="))
        sound.start(wait=False)
        wait_for(lambda: "the old one is kept" in sound.log())
        kept, = (sound.directory / "member").glob("db.damaged-*")
        assert RIGHT.encode() in kept.read_bytes() and str(kept) in sound.log()


def test_a_member_that_has_not_started_is_not_blamed_for_its_predecessor(tmp_path):
    class Predecessor(BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = b'{"header":{"revision":1},"hash":1,"compact_revision":-1}'
            self.send_response(200 if self.path == "/members/hashkv" else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Predecessor) as server, Cluster(tmp_path, ("ours",), ["--corrupt-check-time=1s"]) as cluster:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        leader, = cluster.members
        try:
            assert call(leader, "cluster/member/add", peerURLs=[f"http://127.0.0.1:{server.server_port}"], isLearner=True)
            checks = leader.log().count("finished peer corruption check")
            wait_for(lambda: leader.log().count("finished peer corruption check") > checks + 2)
            assert "alarms" not in call(leader, "maintenance/alarm")
        finally:
            server.shutdown()


def test_a_damaged_leader_blames_nobody_else(tmp_path):
    with Cluster(tmp_path, extra=[*NO_REPAIR, "--corrupt-check-time=1s"]) as cluster:
        leader = cluster.leader()
        leader.put("k", RIGHT)
        wait_for(lambda: RIGHT.encode() in database(leader.directory).read_bytes())
        overwrite(database(leader.directory))
        alarms = wait_for(lambda: call(leader, "maintenance/alarm").get("alarms"), 60)
        assert [int(alarm["memberID"]) for alarm in alarms] == [cluster.id(leader)]
