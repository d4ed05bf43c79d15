"""No member serves a client before its cluster has opened, and before it has caught up."""

import contextlib
import socket
import threading

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster
from harness import wait_for
from network import Relay, RelayedMember
from support.members import RIGHT, call, value
from support.operating import refusal, save, tool
from test_auto import SHORT_LISTENING, listed, lose_disk, start, waits


def password_flag(folder, content=b"secret\n"):
    (folder / "password").write_bytes(content)
    return f"--initial-root-password-file={folder / 'password'}"


def logs_in(member, password="secret"):
    return "token" in call(member, "auth/authenticate", name="root", password=password)


@contextlib.contextmanager
def stranger(*members):
    """Reads without a password all the time, and yields the names of the members that have answered."""
    served, stops = set(), threading.Event()

    def read():
        while not stops.wait(0.005):
            served.update(member.name for member in members if call(member, "kv/range", key=harness.b64("k"), serializable=True))

    thread = threading.Thread(target=read)
    thread.start()
    try:
        yield served
    finally:
        stops.set()
        thread.join()


def test_a_new_cluster_is_never_open_and_the_flag_does_nothing_afterwards(tmp_path):
    with listed(tmp_path, extra=[*QUICK_ELECTIONS, "--allow-unverified-join", "--bcrypt-cost=4"]) as cluster:
        first, _, third = cluster.members
        # The founder hears that another member has the flag.
        third.extra.append(password_flag(tmp_path))
        first.environment["ETCD_INITIAL_ROOT_PASSWORD"] = "secret"
        with stranger(*cluster.members) as served:
            start(*cluster.members)
            wait_for(lambda: all(logs_in(member) for member in cluster.members), 90)
        assert not served and not any("secret" in member.log() for member in cluster.members)

        harness.etcdctl(first, "--user=root:secret", "auth", "disable")
        (tmp_path / "password").unlink()
        third.stop()
        assert "has no effect on a cluster that has opened" in third.start().log()
        lose_disk(third)
        third.start()
        assert call(third, "kv/range", key=harness.b64("k"))


@pytest.mark.parametrize("users", [[], ["root:forgotten"]], ids=["no-root", "old-root"])
def test_data_without_authentication_are_never_open_after_the_charts_restore(tmp_path, users):
    with harness.Member(tmp_path / "old") as old:
        old.put("k", RIGHT)
        for user in users:
            harness.etcdctl(old, "user", "add", user)
        snapshot = save(old, tmp_path / "old.db")
    with listed(tmp_path, extra=[*QUICK_ELECTIONS, "--allow-unverified-join", "--bcrypt-cost=4"]) as cluster:
        first, second, third = cluster.members
        url = first.peer_url
        own = [f"--name={first.name}", f"--initial-cluster={first.name}={url}", f"--initial-advertise-peer-urls={url}"]
        assert tool("etcdutl", "snapshot", "restore", snapshot, f"--data-dir={tmp_path}/new/t", *own).returncode == 0
        switch = ["kubernetes", "switch-data", first.directory, f"--restored={tmp_path}/new", "--token=t", "--require-auth"]
        assert tool("etcdctl", *switch).returncode == 0
        with stranger(*cluster.members) as served:
            start(first)
            waits(first, "when it has 2 voters")
            start(second, third)
            waits(first, "waiting for a voter with --initial-root-password-file")
            waits(second, "when its restored member has enabled authentication")
            first.kill()
            first.extra.append(password_flag(tmp_path))
            start(first)
            wait_for(lambda: all(logs_in(member) for member in cluster.members), 90)
        assert not served
        assert RIGHT in harness.etcdctl(third, "--user=root:secret", "get", "k").stdout


def test_the_gate_of_the_founder_holds_on_every_member(tmp_path):
    with listed(tmp_path) as cluster:
        first, second, third = cluster.members
        third.extra.append("--initial-cluster-token=other")
        start(*cluster.members)
        waits(second, "when it has 3 voters", third.peer_url)
        second.kill()
        start(second)
        waits(second, "when it has 3 voters")
        # Only the founder's list is shortened.
        first.kill()
        first.initial = first.initial.rsplit(",", 1)[0]
        start(first)
        second.wait_ready()
        assert not (second.directory / "member/gate").exists()


@pytest.mark.parametrize("content", [b"\xef\xbb\xbfpass word\r\n", "pass word\r\n".encode("utf-16")], ids=["utf-8", "utf-16"])
def test_the_password_file_may_come_from_any_editor(tmp_path, content):
    with listed(tmp_path, 1, [*SHORT_LISTENING, "--bcrypt-cost=4", password_flag(tmp_path, content)]) as cluster:
        assert logs_in(cluster.members[0].start(), "pass word")


@pytest.mark.parametrize(("count", "content", "cause"), [(1, b"\n", "is empty"), (1, b"a\nb", "one line"), (3, b"a", "unverified-join")])
def test_no_cluster_is_founded_that_could_not_be_closed(tmp_path, count, content, cause):
    with listed(tmp_path, count, [*SHORT_LISTENING, password_flag(tmp_path, content)]) as cluster:
        member = cluster.members[0]
        assert cause in refusal(member) and not (member.directory / "member").exists()


class NarrowRelay(Relay):
    """Passes on only the first megabytes of each connection."""

    has_stalled = False

    def pump(self, source, sink):
        passed = 0
        with contextlib.suppress(OSError):
            while passed < 2_500_000 and (piece := source.recv(65536)):
                sink.sendall(piece)
                passed += len(piece)
        if passed >= 2_500_000:
            self.has_stalled = True
            self.block({"*"})
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def test_a_replica_that_has_never_caught_up_serves_nobody(tmp_path):
    with Cluster(tmp_path, (), SHORT_LISTENING) as cluster:
        voter, replica = (RelayedMember(tmp_path / name, name=name, extra=QUICK_ELECTIONS) for name in ("m0", "r0"))
        cluster.members += [voter, replica]
        voter.relay, replica.relay = NarrowRelay(voter.peer), NarrowRelay(replica.peer)
        voter.initial = f"m0={voter.peer_url}"
        voter.start().put("k", RIGHT)
        wait_for(lambda: "set initial cluster version" in voter.log())
        for _ in range(20):
            voter.put("bulk", "x" * 300_000)
        harness.etcdctl(voter, "member", "add", "r0", "--learner", f"--peer-urls={replica.peer_url}")
        replica.initial, replica.state = f"{voter.initial},r0={replica.peer_url}", "existing"
        replica.extra.append("--read-replica")
        start(replica)
        wait_for(lambda: voter.relay.has_stalled or replica.relay.has_stalled)
        for member in cluster.members:
            member.relay.close()
        wait_for(lambda: "set initial cluster version" in replica.log())
        replica.stop()
        start(replica)
        # This takes longer than a member needs to notice that it has no leader.
        wait_for(lambda: "failed to publish local member" in replica.log().rsplit("Running: ", 1)[1])
        assert value(replica) is None and "serving clients without a leader" not in replica.log()
