"""Mistakes with restores, flags, addresses and data directories must neither split nor mix a cluster."""

import json
import shutil

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster, retry
from harness import wait_for
from network import PartitionedCluster
from support.members import RIGHT, call, findings, finish, paste, value, voters, wait_remedy, wait_served
from support.operating import refusal, running, save, tool
from test_auto import ask, listed, lose_disk, newcomer, start, waits, whole


def place(member, initial=None):
    """The flags of a tool that writes the member's directory."""
    return [
        f"--name={member.name}", f"--data-dir={member.directory}", f"--initial-cluster={initial or member.initial}",
        f"--initial-advertise-peer-urls={member.peer_url}"]


def restore(member, snapshot, initial=None):
    lose_disk(member)
    done = tool("etcdutl", "snapshot", "restore", snapshot, *place(member, initial))
    assert done.returncode == 0, done.stderr
    return done.stderr


def origin(member):
    return ask(member, "/members/standing")[1]["cluster"]["origin"]


def test_a_member_that_was_restored_from_another_state_stays_apart(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        first, second, third = cluster.members
        first.put("k", "older")
        older = save(first, tmp_path / "older.db")
        first.put("k", RIGHT)
        wait_served(*cluster.members)
        # Each member's own file has the same data in other bytes.
        files = [save(first, tmp_path / "first.db"), save(second, tmp_path / "second.db"), older]
        for member, file in zip(cluster.members, files, strict=True):
            assert "use a new --initial-cluster-token" in restore(member, file)
        start(*cluster.members)
        wait_served(first, second)
        assert origin(first) == origin(second) != origin(third)
        advice = wait_remedy(first, "which cluster your clients need")
        assert "two-clusters" in findings(first) and "cluster origin mismatch" in third.log()
        assert value(third) is None
        shown = finish(paste(advice, first))
        assert first.endpoint in shown and "ClusterID" in shown and "Revision" in shown

        third.stop()
        wait_for(lambda: "two-clusters" not in findings(first))


def test_two_clusters_with_equal_ids_among_the_endpoints_are_critical(tmp_path):
    with Cluster(tmp_path, ("ours",)) as cluster:
        member = cluster.members[0]
        twin = cluster.make("ours")
        cluster.members.append(twin)
        done = tool("etcdutl", "snapshot", "restore", save(member, tmp_path / "s.db"), *place(member), f"--data-dir={twin.directory}")
        assert done.returncode == 0, done.stderr
        twin.start()
        assert cluster.status(twin)["header"]["cluster_id"] == cluster.status(member)["header"]["cluster_id"]
        assert tool("etcdctl", f"--endpoints={member.endpoint}", "check", "cluster").returncode == 0
        done = tool("etcdctl", f"--endpoints={member.endpoint},{twin.endpoint}", "check", "cluster", "-w", "json")
        found = json.loads(done.stdout)["findings"][0]
        assert (done.returncode, found["code"]) == (1, "two-clusters") and twin.endpoint in found["cause"]


def test_members_without_a_note_take_the_origin_of_those_with_equal_data(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        first, second, _ = cluster.members
        first.put("k", RIGHT)
        snapshot = save(first, tmp_path / "s.db")
        for member in cluster.members:
            restore(member, snapshot)
        note = second.directory / "member/origin"
        written = note.read_text()
        digit = written.index('"origin":"') + 11
        note.write_text(written[:digit] + ("1" if written[digit] != "1" else "2") + written[digit + 1:])
        start(*cluster.members)
        wait_served(*cluster.members)
        wait_for(lambda: note.read_text() == written)
        added = cluster.add("ours")
        assert origin(added) == origin(second) == origin(first) not in ("0", "unknown")


def test_a_lost_member_that_returns_after_recover_is_in_another_cluster(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        first, second, third = cluster.members
        old = cluster.status(first)["header"]["cluster_id"]
        for member in cluster.members:
            member.kill()
        first.directory.rename(tmp_path / "survivor")
        for member in (first, second):
            lose_disk(member)
            assert tool("etcdutl", "recover", f"--survivors={tmp_path / 'survivor'}", *place(member)).returncode == 0
        start(*cluster.members)
        retry(lambda: first.put("k", RIGHT))
        assert cluster.status(first)["header"]["cluster_id"] != old
        wait_for(lambda: "two-clusters" in findings(first))
        wait_served(first, second)
        assert value(third) is None
        # Advice for one side could give the other one its majority.
        shown = tool("etcdctl", f"--endpoints={first.endpoint}", "check", "cluster").stdout
        assert "two-clusters" in shown and "member-silent" not in shown


def test_a_proxy_that_answers_403_removes_nobody(tmp_path):
    with PartitionedCluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        cluster.members[0].put("k", RIGHT)
        for member in cluster.members:
            member.stop()
            member.state = "auto"
        # An earlier release has taken such an answer for a removal.
        (cluster.members[0].directory / "member/standing").write_text('{"version":1,"state":"removed"}')
        start(*cluster.members)
        before = whole(cluster)
        for member in cluster.members:
            member.relay.forbid()
        wait_for(lambda: all("too few voters confirm that" in member.log() for member in cluster.members))
        for member in cluster.members:
            member.relay.block(set())
        wait_served(*cluster.members)
        assert whole(cluster) == before


def test_a_member_stays_out_only_while_the_voters_say_so(tmp_path):
    with running(tmp_path) as cluster:
        first, second, third = cluster.members
        number = cluster.id(third)
        for member in reversed(cluster.members):
            member.stop()
        for member in (first, second):
            shutil.copytree(member.directory, tmp_path / f"{member.name}.earlier")
        start(first, second)
        retry(lambda: cluster.attempt("member not found", "member", "remove", f"{number:x}", member=first))
        start(third)
        waits(third, "was removed according to", first.peer_url, second.peer_url)
        for member in (first, second):
            lose_disk(member)
            (tmp_path / f"{member.name}.earlier").rename(member.directory)
        start(first)
        wait_served(first, third)
        assert cluster.id(third) == number


def test_a_volume_that_was_missing_for_one_start_is_set_aside(tmp_path):
    with running(tmp_path) as cluster:
        member = cluster.members[2]
        former = cluster.id(member)
        member.stop()
        member.directory.rename(tmp_path / "volume")
        start(member)
        successor = whole(cluster, without=[former])["m2"]
        lose_disk(member)
        (tmp_path / "volume").rename(member.directory)
        start(member)
        whole(cluster, without=[former, successor])
        assert value(member) == RIGHT and (member.directory / "member.aside.1/snap/db").exists()


def test_data_that_are_not_the_members_own_are_refused(tmp_path):
    with running(tmp_path) as cluster:
        first, second, third = cluster.members
        snapshot = save(first, tmp_path / "s.db")
        second.stop()
        lose_disk(third)
        shutil.copytree(second.directory, third.directory)
        assert "whose address belongs to the member" in refusal(third)

        # The copy of a whole machine, which has got other ports.
        second.start()
        third.name, third.peer = second.name, harness.free_port()
        third.initial = f"{third.name}={third.peer_url}"
        assert "another process runs as the member" in refusal(third)

        lose_disk(second)
        assert tool("etcdutl", "snapshot", "restore", snapshot, f"--data-dir={second.directory}").returncode == 0
        assert "default at http://localhost:2380" in refusal(second)


def test_force_new_cluster_spares_a_majority_and_acts_once(tmp_path):
    with running(tmp_path) as cluster:
        first, second, third = cluster.members
        first.stop()
        first.extra.append("--force-new-cluster")
        assert "are a majority" in refusal(first)

        second.kill()
        # As a supervisor would.
        first.start()
        assert len(voters(first)) == 3
        first.stop()
        first.extra.pop()
        first.start().stop()
        first.extra.append("--force-new-cluster")
        lose_disk(third)
        first.start()
        assert len(voters(first)) == 1 and origin(first) != "0"
        start(second)
        wait_for(lambda: "two-clusters" in findings(first))
        lose_disk(second)
        start(second, third)
        before = whole(cluster)

        for member in cluster.members:
            member.kill()
        start(first)
        wait_for(lambda: first.log().count("--force-new-cluster is ignored") == 2)
        start(second, third)
        assert whole(cluster) == before


@pytest.mark.parametrize("state", ["existing", "auto"])
def test_the_data_of_a_removed_member_cannot_be_forced(tmp_path, state):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        leader = cluster.leader()
        cluster.expel(leader)
        leader.process.wait(60)
        for member in cluster.members:
            member.kill()
        leader.state = state
        leader.extra.append("--force-new-cluster")
        assert "a member that was removed" in refusal(leader)


def test_a_wrong_address_leads_into_no_other_cluster(tmp_path):
    with listed(tmp_path, 1) as cluster:
        other = cluster.members[0].start()
        member = newcomer(cluster, state="auto")
        member.initial = f"test0={other.peer_url},{member.name}={member.peer_url}"
        start(member)
        waits(member, 'answers with the name "m0"')
        assert len(call(other, "cluster/member/list")["members"]) == 1


def test_a_removal_is_heard_from_members_of_go_etcd(tmp_path):
    with Cluster(tmp_path, ("go", "go", "ours")) as cluster:
        first, _, ours = cluster.members
        number = cluster.id(ours)
        ours.stop()
        retry(lambda: cluster.attempt("member not found", "member", "remove", f"{number:x}", member=first))
        ours.state = "auto"
        start(ours)
        waits(ours, "was removed according to", first.peer_url)
