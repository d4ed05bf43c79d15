"""Members move to other peer URLs, and learners get their places."""

import json
import subprocess
from pathlib import Path

import harness
from cluster import QUICK_ELECTIONS, Cluster, retry
from harness import wait_for
from support.members import RIGHT, call, findings, finish, paste, voters, wait_remedy, wait_served
from support.operating import running
from test_auto import listed, lose_disk, newcomer, start, whole


def move(cluster, member):
    """Gives a stopped member a new address, in all lists."""
    old, member.peer = member.peer_url, harness.free_port()
    for one in cluster.members:
        one.initial = one.initial.replace(old, member.peer_url)


def addresses(member):
    return sorted(url for one in call(member, "cluster/member/list", linearizable=True).get("members", []) for url in one["peerURLs"])


def test_members_move_one_at_a_time_and_heal_there(tmp_path):
    with running(tmp_path) as cluster:
        before = whole(cluster)
        for member in cluster.members:
            member.stop()
            move(cluster, member)
            member.start()
            assert addresses(member) == sorted(one.peer_url for one in cluster.members)
        assert whole(cluster) == before and "peer-url-differs" not in findings(cluster.members[0])
        lose_disk(cluster.members[0])
        start(cluster.members[0])
        whole(cluster, without=[before["m0"]])


def test_the_only_member_moves_but_an_old_flag_undoes_no_update(tmp_path):
    with listed(tmp_path, 1) as cluster:
        member = cluster.members[0].start()
        member.stop()
        move(cluster, member)
        assert addresses(member.start()) == [member.peer_url]
        elsewhere = f"http://127.0.0.1:{harness.free_port()}"
        harness.etcdctl(member, "member", "update", f"{cluster.id(member):x}", f"--peer-urls={elsewhere}")
        member.stop()
        advice = wait_remedy(member.start(), "member update")
        assert addresses(member) == [elsewhere]
        finish(paste(advice, member))
        wait_for(lambda: "peer-url-differs" not in findings(member))


def test_no_command_leads_to_an_address_at_which_the_member_does_not_listen(tmp_path):
    with listed(tmp_path, 1) as cluster:
        member = cluster.members[0].start()
        member.stop()
        member.extra.append(f"--initial-advertise-peer-urls=http://127.0.0.1:{harness.free_port()}")
        wait_remedy(member.start(), "check again")
        assert "check --listen-peer-urls" in member.log() and "member update" not in member.log()
        assert addresses(member) == [member.peer_url]


def test_members_that_have_moved_at_once_name_the_way(tmp_path):
    with running(tmp_path) as cluster:
        old = [(member.peer, member.initial, member.peer_url) for member in cluster.members]
        for member in cluster.members:
            member.kill()
        for member in cluster.members:
            move(cluster, member)
        start(*cluster.members)
        first = cluster.members[0]
        advice = wait_remedy(first, "move one at a time")
        assert "etcdutl recover" in advice and old[0][2] in finish(paste(advice, first))
        for member, (peer, initial, _) in zip(cluster.members, old, strict=True):
            member.kill()
            member.peer, member.initial = peer, initial
        start(*cluster.members)
        wait_served(*cluster.members)


def test_an_absent_replica_blocks_no_healing_after_a_restart_of_all(tmp_path):
    with listed(tmp_path, extra=[*QUICK_ELECTIONS, "--max-learners=3"]) as cluster:
        first, second, third = cluster.members
        replica = newcomer(cluster, "--read-replica")
        start(*cluster.members)
        retry(lambda: first.put("k", RIGHT))
        wait_served(*cluster.members)
        wait_for(lambda: any(str(cluster.id(replica)) in (one.directory / "member/flags").read_text() for one in (first, second)))
        for member in cluster.members:
            member.kill()
        lose_disk(third)
        start(first, second, third)
        wait_served(third)
        assert len(voters(third)) == 3


def test_a_learner_that_was_refused_does_not_return_under_a_higher_limit(tmp_path):
    with Cluster(tmp_path, ("ours", "ours", "ours"), QUICK_ELECTIONS) as cluster:
        first, _, third = cluster.members
        first.put("k", RIGHT)

        def add(at):
            return at.request("/v3/cluster/member/add", json.dumps(
                {"peerURLs": [f"http://127.0.0.1:{harness.free_port()}"], "isLearner": True}).encode())[1]

        learner = wait_for(lambda: add(first).get("member"))
        assert "too many learner members" in add(first)["message"]
        assert "Validation on configuration change failed" not in first.log(), "the refused learner is in the log"
        # Go etcd and earlier releases propose such a learner, and so does a member with a higher limit.
        third.stop()
        third.extra.append("--max-learners=2")
        third.start()
        wait_for(lambda: add(third).get("member"))
        wait_for(lambda: "Validation on configuration change failed" in first.log())
        harness.etcdctl(first, "member", "remove", f"{int(learner['ID']):x}")
        for member in cluster.members:
            member.stop()
            member.state = "auto"
            member.extra.append("--max-learners=3")
        lose_disk(third)
        start(*cluster.members)
        whole(cluster)
        assert len(addresses(third)) == 3


def test_member_replace_is_finished_by_a_start_with_auto(tmp_path):
    with running(tmp_path) as cluster:
        first, _, old = cluster.members
        new = newcomer(cluster, state="auto")
        new.name, new.initial = old.name, old.initial.replace(old.peer_url, new.peer_url)
        words = [Path(harness.OURS).with_name("etcdctl"), f"--endpoints={first.endpoint}", "member", "replace", old.name]
        with subprocess.Popen(
                ["timeout", "90", *words, f"--peer-urls={new.peer_url}"], env=harness.clean_environment(), text=True,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as command:
            wait_for(lambda: new.peer_url in addresses(first))
            start(new)
            assert "Nothing is left to do" in finish(command)
        wait_served(new)
        assert len(voters(new)) == 3 and old.peer_url not in addresses(new)
