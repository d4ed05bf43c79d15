"""Tests `--initial-cluster-state=auto` and `join`: founding, joining, healing, and the cases in which a member must wait. The tests that
are marked `long` run only with `ETCD_LONG_TESTS` (`make auto-members`)."""

import contextlib
import json
import shutil
import subprocess
import urllib.error
import urllib.request

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, ClusterMember, ClusterWriters, retry
from harness import wait_for
from support.tls import Authority
from test_discovery import DiscoveredMember, NameServer
from test_disk import check

long = pytest.mark.long
# A founder listens for five election timeouts. Only for members that are alone, or never get a leader.
SHORT_LISTENING = ["--heartbeat-interval", "20", "--election-timeout", "100"]


@contextlib.contextmanager
def listed(folder, count=3, extra=QUICK_ELECTIONS):
    """A cluster whose members have `auto`, and have not started."""
    cluster = Cluster(folder, ("ours",) * count, extra)
    for member in cluster.members:
        member.state = "auto"
    try:
        yield cluster
    finally:
        cluster.__exit__()


def start(*members):
    for member in members:
        member.start(wait=False)


def page(member, path):
    """The status and the text; (0, "") while the port is closed."""
    try:
        status, body = member.request(path, None, timeout=3)
    except OSError:
        return 0, ""
    return status, body.get("text") or json.dumps(body)


def waits(member, *texts):
    """Waits until /readyz has all texts. The member is alive meanwhile."""
    def check_page():
        assert member.process.is_running(), member.log_tail()
        status, text = page(member, "/readyz")
        assert status == 503 and all(one in text for one in texts), text
        assert page(member, "/livez") == (200, "ok\n")
        return text

    return retry(check_page)


def voters(member):
    """The IDs of the voters by their names."""
    status, body = member.request("/v3/cluster/member/list", b'{"linearizable":true}', timeout=3)
    assert status == 200, body
    return {one.get("name"): int(one["ID"]) for one in body["members"] if not one.get("isLearner")}


def whole(cluster, without=()):
    """Waits until all members serve as voters, and none of these IDs is left."""
    def look():
        views = [voters(member) for member in cluster.members]
        assert all(view == views[0] for view in views) and set(views[0]) == {member.name for member in cluster.members}, views
        assert not set(views[0].values()) & set(without), views
        return views[0]

    return retry(look, 90)


def lose_disk(member):
    member.kill()
    shutil.rmtree(member.directory, ignore_errors=True)


def damage_log(member, wal=None):
    with min((wal or member.directory / "member/wal").glob("*.wal")).open("r+b") as file:
        file.seek(40)
        file.write(b"\xff" * 40)


def newcomer(cluster, *extra, state="join"):
    """A member that knows the cluster's list, and is not in it."""
    member = cluster.make("ours")
    member.initial, member.state = cluster.members[0].initial, state
    member.extra += extra
    cluster.members.append(member)
    return member


def ask(member, path, body=None, headers=None):
    """A request to the peer port."""
    request = urllib.request.Request(member.peer_url + path, data=body, headers=headers or {})
    try:
        with urllib.request.urlopen(request, timeout=30) as response:
            return response.status, harness.decode(response.read())
    except urllib.error.HTTPError as error:
        return error.code, harness.decode(error.read())


def test_members_of_two_clusters_and_a_closed_door_are_warned_of(tmp_path):
    with listed(tmp_path, 2) as cluster:
        first, second = cluster.members
        both = first.initial
        for member in cluster.members:
            member.state, member.initial = "new", f"{member.name}={member.peer_url}"
            member.start()
        first.stop()
        first.state, first.initial = "auto", both
        first.start()
        wait_for(lambda: "listed members are in another cluster" in first.log())
        assert "admits no others" not in first.log()
        for words in (["user", "add", "root:pw"], ["auth", "enable"]):
            harness.etcdctl(first, *words)
        wait_for(lambda: "admits no others" in first.log(), 60)


def test_one_command_line_founds_heals_and_keeps_a_removed_member_out(tmp_path):
    with listed(tmp_path) as cluster:
        first, second, third = cluster.members
        start(first, second)
        waits(first, "waiting for an answer from m2 at " + third.peer_url)
        assert not (first.directory / "member").exists()
        start(third)
        before = whole(cluster)
        cluster_id = cluster.status(first)["header"]["cluster_id"]
        with ClusterWriters(cluster, count=1, pause=0.02) as writers:
            wait_for(lambda: writers.acknowledged)
            # The first member is the one that could found again.
            lose_disk(first)
            start(first)
            after = whole(cluster, without=[before["m0"]])
        assert (after["m1"], after["m2"]) == (before["m1"], before["m2"])
        assert cluster.status(first)["header"]["cluster_id"] == cluster_id and first.log().count("founding a new cluster") == 1
        check(first, writers.acknowledged)

        cluster.expel(third)
        waits(third, "was removed")
        third.stop()
        start(third)
        waits(third, "was removed", str(third.directory))
        assert set(voters(first)) == {"m0", "m1"}


def test_a_member_waits_while_it_cannot_be_sure(tmp_path):
    with listed(tmp_path, 2, SHORT_LISTENING) as cluster:
        first, second = cluster.members
        order = second.initial
        second.initial = ",".join(reversed(order.split(",")))
        start(first, second)
        for member in cluster.members:
            waits(member, "is also first in its own list")
        assert page(first, "/health")[0] == 503 and page(first, "/version")[0] == 503

        second.kill()
        second.initial = order
        (second.directory / "member.aside.1").mkdir()
        start(second)
        waits(first, "m1 at", "member.aside.1")

        second.kill()
        (second.directory / "member.aside.1").rmdir()
        assert ask(first, "/raft/stream/message/abc", headers={"X-Server-From": "abc"})[0] == 503
        start(second)
        waits(first, "from the members abc")
        waits(second, "waiting for m0")

        first.kill()
        first.state = "join"
        start(first)
        waits(first, "none may bootstrap a cluster")
        assert not any((member.directory / "member").exists() for member in cluster.members)


def test_a_backup_with_a_write_forbids_founding(tmp_path):
    backups = tmp_path / "backups"
    with listed(tmp_path, 1, SHORT_LISTENING + ["--backup-to", str(backups)]) as cluster:
        member = cluster.members[0].start()
        old = cluster.id(member)
        wait_for(lambda: list(backups.glob("snapshot-*.db")))
        member.stop()
        lose_disk(member)
        member.start()
        assert cluster.id(member) != old
        member.put("key", "value")
        member.stop()
        lose_disk(member)
        start(member)
        waits(member, f"etcdutl snapshot restore --from={backups}", "to start empty")


def test_a_voter_admits_only_those_who_may_ask(tmp_path):
    with listed(tmp_path, 1, SHORT_LISTENING) as cluster:
        voter = cluster.members[0].start()
        asker = newcomer(cluster, "--initial-cluster-token=other")
        start(asker)
        waits(asker, "another --initial-cluster-token")

        headers = {"X-Etcd-Cluster-ID": format(int(cluster.status(voter)["header"]["cluster_id"]), "x")}
        request = {
            "wish": "admission", "members": [], "name": "m9", "peerURLs": [asker.peer_url], "number": 7, "token": "etcd-cluster",
            "traits": {"learnersMax": 1, "wantsVote": True}, "version": "3.7.1"}
        for change, reason in [({}, "reaches another process"), ({"peerURLs": ["m9:2380"]}, "invalid"), ({"number": 0}, "member ID")]:
            assert reason in ask(voter, "/members/join", json.dumps(request | change).encode(), headers)[1]["refused"]
        assert [ask(voter, "/members/join", *more)[0] for more in [(), (b"{}",), (b"{}", headers)]] == [405, 412, 400]

        asker.kill()
        asker.extra.pop()
        cluster.ctl("user", "add", "root:secret")
        cluster.ctl("auth", "enable")
        start(asker)
        waits(asker, "--allow-unverified-join")
        voter.stop()
        voter.state = "existing"
        voter.start()
        waits(asker, "waiting for a voter")
        voter.stop()
        voter.state, voter.extra = "auto", voter.extra + ["--allow-unverified-join"]
        start(voter)
        wait_for(lambda: "promoted to a voter" in asker.log())


@pytest.mark.parametrize("flags, error", [
    (["--initial-cluster-state=auto"], "needs --initial-cluster or --discovery-srv"),
    (["--initial-cluster-state=auto", "--initial-cluster=other=http://127.0.0.1:1"], "couldn't find local name"),
    (["--initial-cluster-state=join", "--max-learners=0"], "--max-learners"),
    (["--initial-cluster-state=auto", "--discovery-token=t", "--discovery-endpoints=http://127.0.0.1:1"], "--discovery-endpoints"),
    (["--recover-without=m1"], "hexadecimal ID"),
    (["--recover-without=1", "--force-new-cluster"], "cannot be set together"),
    (["--allow-unverified-join"], "needs --initial-cluster-state"),
])
def test_a_wrong_flag_is_named(tmp_path, flags, error):
    arguments = harness.Member(tmp_path / "data").arguments()[:-2] + flags
    done = subprocess.run(arguments, capture_output=True, text=True, timeout=30, env=harness.clean_environment())
    assert done.returncode != 0 and error in done.stderr


@long
def test_a_founder_serves_no_client_until_there_are_three_voters(tmp_path):
    with listed(tmp_path) as cluster:
        first, second, third = cluster.members
        third.extra.append("--initial-cluster-token=other")
        start(*cluster.members)
        wait_for(lambda: "promoted to a voter" in second.log())
        first.kill()
        start(first)
        waits(first, "when it has 3 voters; waiting for m2")
        assert first.request("/v3/kv/put", b'{"key":"YQ=="}')[0] == 503
        third.kill()
        third.extra.pop()
        start(third)
        whole(cluster)
        # The gate opens once.
        cluster.remove(third)
        first.stop()
        first.start().put("key", "value")


STEPS = [
    (0, "listening for other members"), (0, "founding a new cluster"), (0, "admitting a member"), (1, "joined the cluster as a learner"),
    (0, "promoting a learner"), (1, "promoted to a voter"), (2, "joined the cluster as a learner"),
]


@long
@pytest.mark.parametrize("victims", [(0,), (1, 2), (0, 1, 2)], ids=str)
@pytest.mark.parametrize("step", STEPS, ids=str)
def test_the_first_installation_survives_a_kill_at_each_step(tmp_path, step, victims):
    with listed(tmp_path) as cluster:
        start(*cluster.members)
        wait_for(lambda: step[1] in cluster.members[step[0]].log())
        for victim in victims:
            cluster.members[victim].kill()
        start(*(cluster.members[victim] for victim in victims))
        whole(cluster)
        assert len({cluster.status(member)["header"]["cluster_id"] for member in cluster.members}) == 1


@long
def test_a_learner_without_a_write_does_not_keep_a_lost_founder_from_founding_again(tmp_path):
    with listed(tmp_path, 1, QUICK_ELECTIONS + ["--max-learners=2"]) as cluster:
        founder = cluster.members[0].start()
        # A replica stays in the state through which a joining member passes within moments.
        learner = newcomer(cluster, "--read-replica")
        start(learner)
        wait_for(lambda: "published local member" in learner.log())
        founder.initial += f",m1={learner.peer_url}"
        lose_disk(founder)
        founder.start().put("key", "value")
        wait_for(lambda: "starts afresh" in learner.log() and learner.log().count("published local member") == 2)
        assert [path.name for path in learner.directory.iterdir()] == ["member"] and set(voters(founder)) == {"m0"}

        wait_for(lambda: ask(learner, "/members/standing")[1]["holds"] == "cluster")
        lose_disk(founder)
        start(founder)
        waits(founder, "waiting for a voter")


@long
@pytest.mark.parametrize("separate", [False, True], ids=["inside", "wal-dir"])
def test_a_damaged_log_is_set_aside_when_the_others_have_a_quorum(tmp_path, separate):
    with listed(tmp_path) as cluster:
        first, second, third = cluster.members
        wal = tmp_path / "wal" if separate else None
        third.extra += ["--wal-dir", str(wal)] if separate else []
        start(*cluster.members)
        for number in (1, 2):
            old = whole(cluster)["m2"]
            first.put("key", str(number))
            third.kill()
            second.kill()
            damage_log(third, wal)
            start(third)
            waits(third, "has no quorum", "the log of this member is damaged")
            assert not (third.directory / f"member.aside.{number}").exists()
            start(second)
            whole(cluster, without=[old])
            assert third.all_keys()[0]["value"] == harness.b64(str(number))
        wait_for(lambda: [path.name for path in third.directory.glob("member.aside.*")] == ["member.aside.2"])
        assert list((wal / ".aside.2" if separate else third.directory / "member.aside.2/wal").glob("*.wal"))
        assert not separate or not (wal / ".aside.1").exists()


@long
def test_a_member_whose_disk_was_rolled_back_joins_anew(tmp_path):
    with listed(tmp_path) as cluster:
        first, _, third = cluster.members
        start(*cluster.members)
        old = whole(cluster)["m2"]
        cluster.lead(first)
        third.stop()
        shutil.copytree(third.directory, tmp_path / "earlier")
        third.start()
        for number in range(20):
            third.put(f"key{number}", "value")
        lose_disk(third)
        shutil.move(tmp_path / "earlier", third.directory)
        start(third)
        whole(cluster, without=[old])
        assert "is out of range" in third.log() and (third.directory / "member.aside.1").exists() and len(third.all_keys()) == 20


@long
def test_the_survivor_of_two_names_a_recovery_that_loses_no_write(tmp_path):
    with listed(tmp_path, 2) as cluster:
        first, second = cluster.members
        start(first, second)
        old = whole(cluster)["m0"]
        cluster.lead(first)
        with ClusterWriters(cluster) as writers:
            wait_for(lambda: len(writers.acknowledged) > 20)
            lose_disk(first)
        start(first)
        flag = f"--recover-without={old:x}"
        waits(first, flag)
        wait_for(lambda: "the other voter is lost" in second.log() and flag in second.log())
        # The flag can be given to all members, and stay.
        for _ in range(2):
            for member in cluster.members:
                member.kill()
                member.extra.append(flag)
            start(first, second)
            whole(cluster, without=[old])
        check(first, writers.acknowledged)
        assert second.log().count("removed the lost voter") == 1


@long
def test_two_of_five_lose_their_disks_and_a_lost_majority_founds_nothing(tmp_path):
    with listed(tmp_path, 5) as cluster:
        start(*cluster.members)
        before = whole(cluster)
        with ClusterWriters(cluster, count=1, pause=0.02) as writers:
            wait_for(lambda: writers.acknowledged)
            for member in cluster.members[:2]:
                lose_disk(member)
            start(*cluster.members[:2])
            after = whole(cluster, without=[before["m0"], before["m1"]])
        check(cluster.members[0], writers.acknowledged)
        for member in cluster.members[:4]:
            lose_disk(member)
        start(*cluster.members[:4])
        waits(cluster.members[0], "has no quorum")
        survivor = cluster.members[4]
        survivor.stop()
        survivor.extra.append(f"--recover-without={after['m0']:x}")
        start(survivor)
        assert survivor.process.wait(60) == 1 and "the survivor of two voters" in survivor.log()
        waits(cluster.members[0], "waiting for an answer from m4")


@long
def test_our_member_heals_under_a_leader_of_go(tmp_path):
    with Cluster(tmp_path, ("go", "ours", "ours"), QUICK_ELECTIONS) as cluster:
        go, helper, victim = cluster.members
        old = cluster.id(victim)
        go.put("key", "value")
        lose_disk(victim)
        victim.state = helper.state = "auto"
        start(victim)
        waits(victim, "waiting for a voter")
        helper.stop()
        helper.start()
        cluster.lead(go)
        whole(cluster, without=[old])
        cluster.lead(go)
        old = cluster.id(victim)
        lose_disk(victim)
        start(victim)
        whole(cluster, without=[old])
        assert len(victim.all_keys()) == 1


@long
def test_members_with_peer_certificates_heal_without_a_password(tmp_path):
    class SecurePeer(ClusterMember):
        peer_url = property(lambda self: f"https://127.0.0.1:{self.peer}")

        def arguments(self):
            return [text.replace(f"http://127.0.0.1:{self.peer}", self.peer_url) for text in super().arguments()]

    authority = Authority(tmp_path)
    certificate, key, _ = authority.issue("peer")
    metrics = f"https://127.0.0.1:{harness.free_port()}"
    flags = ["--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", authority.path, "--peer-client-cert-auth"]
    with listed(tmp_path, 0) as cluster:
        cluster.members = [SecurePeer(tmp_path / f"m{n}", name=f"m{n}", extra=QUICK_ELECTIONS + flags) for n in range(3)]
        for member in cluster.members:
            member.state, member.initial = "auto", ",".join(f"{one.name}={one.peer_url}" for one in cluster.members)
        first = cluster.members[0]
        first.extra += ["--listen-metrics-urls", metrics, "--cert-file", certificate, "--key-file", key]

        def probe(path):
            return urllib.request.urlopen(metrics + path, context=authority.client_context(), timeout=3).read()

        start(first)
        assert retry(lambda: probe("/livez")) == b"ok\n"
        start(*cluster.members[1:])
        whole(cluster)
        assert b"etcd_server_has_leader 1" in probe("/metrics")
        cluster.ctl("user", "add", "root:secret")
        cluster.ctl("auth", "enable")
        lose_disk(first)
        start(first)
        wait_for(lambda: "promoted to a voter" in first.log())
        assert retry(lambda: probe("/readyz")) == b"ok\n"


@long
def test_a_removed_member_joins_again_when_its_directory_is_deleted(tmp_path):
    with listed(tmp_path) as cluster:
        third = cluster.members[2]
        start(*cluster.members)
        old = whole(cluster)["m2"]
        third.stop()
        retry(lambda: cluster.attempt("member not found", "member", "remove", f"{old:x}"))
        start(third)
        waits(third, "was removed")
        shutil.rmtree(third.directory)
        whole(cluster, without=[old])


@long
def test_a_learner_that_was_removed_before_its_promotion_joins_again(tmp_path):
    with listed(tmp_path, 1, QUICK_ELECTIONS + ["--max-learners=2"]) as cluster:
        voter = cluster.members[0].start()
        voter.put("key", "value")
        learner = newcomer(cluster, "--read-replica")
        start(learner)
        old = retry(lambda: cluster.id(learner))
        learner.stop()
        cluster.ctl("member", "remove", f"{old:x}")
        learner.extra.pop()
        start(learner)
        whole(cluster, without=[old])
        assert (learner.directory / "member.aside.1").exists()
        wait_for(lambda: "--initial-cluster lacks voters" in voter.log())


@long
def test_srv_records_let_a_member_join_but_not_found(tmp_path):
    if subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode != 0:
        pytest.skip("no namespaces here")
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    with listed(tmp_path, 1) as cluster:
        found = DiscoveredMember(tmp_path / "m1", "m1", ["--discovery-srv", "cluster.test"])
        found.wrapper = ["unshare", "-m", "sh", "-c", f'mount --bind {tmp_path}/resolv.conf /etc/resolv.conf && exec "$@"', "sh"]
        found.state = "auto"
        cluster.members.append(found)
        with contextlib.closing(NameServer("_etcd-server._tcp.cluster.test", [found.peer])) as server:
            start(found)
            waits(found, "none may bootstrap a cluster")
            server.ports = [member.peer for member in cluster.members]
            start(cluster.members[0])
            whole(cluster)
