"""Clusters of real members, ours and Go's, and threads that keep writing while members start, stop and fail."""

import json
import random
import time

import harness
from harness import b64
from processes import Faults

CEILING = harness.ceiling()
# Errors of requests while a cluster elects a leader.
ELECTION = ("etcdserver: leader changed", "etcdserver: no leader", "etcdserver: request timed out", "context deadline exceeded")
# For tests in which a member has to stay damaged.
NO_REPAIR = ["--auto-repair=false"]
# Flags for tests that wait for election timeouts. Those that a needless election could fail keep the defaults.
QUICK_ELECTIONS = ["--heartbeat-interval", "50", "--election-timeout", "500"]


class ClusterMember(harness.Member):
    """A member of a cluster. `kind` is "ours", "go", or "other" for a second release of Go etcd."""

    def __init__(self, directory, kind="ours", name="m0", extra=(), ceiling=False, **more):
        self.kind = kind
        program = None if kind == "ours" else harness.go_program("etcd", kind)
        extra = list(extra) + (CEILING if kind == "ours" and ceiling else [])
        super().__init__(directory, program=program, name=name, extra=extra, **more)
        self.initial = f"{name}={self.peer_url}"
        self.state = "new"

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.peer}"

    def arguments(self):
        before = super().arguments()
        position = before.index("--initial-cluster")
        before[position + 1] = self.initial
        return before + ["--initial-cluster-state", self.state]

    def fail(self):
        """Kills the member. Go 3.5.0 to 3.5.2 are stopped with SIGTERM instead: if they are killed under load, they skip
        entries at the next start (a known bug) and differ from the other members from then on."""
        if self.kind != "ours" and harness.go_version(self.kind) < (3, 5, 3):
            self.stop()
        else:
            self.kill()

    def post(self, path, body):
        """After a fault that the test has injected, repeats a request that fails because of an election."""
        if not Faults.injected:
            return super().post(path, body)

        def attempt():
            status, answer = super(ClusterMember, self).post(path, body)
            return None if status in (503, 504) and answer.get("message", "").startswith(ELECTION) else (status, answer)

        return harness.wait_for(attempt, 60)

    def put(self, key, value, timeout=None):
        """After a fault that the test has injected, repeats a write that fails. With a `timeout` there is only one attempt."""
        if timeout is None:
            return retry(lambda: self.put(key, value, timeout=3)) if Faults.injected else self.put(key, value, timeout=30)
        status, body = self.request(
            "/v3/kv/put", json.dumps({"key": b64(key), "value": b64(value)}).encode(), timeout=timeout)
        assert status == 200, body
        return int(body["header"]["revision"])


class Cluster:
    def __init__(self, folder, kinds=("ours", "ours", "ours"), extra=(), ceiling=None):
        """`extra` has flags for all members, or is a function that returns the flags for a kind. With `ceiling`, our members keep
        the cluster version at that of this run's Go etcd. Without it, it is the highest version that all members support.
        By default, only a cluster that starts with a Go member has the ceiling. One that a Go member joins later must ask for it."""
        if ceiling is None:
            ceiling = any(kind != "ours" for kind in kinds)
        Faults.injected = False
        self.folder, self.extra, self.ceiling = folder, extra, ceiling
        self.members = []
        self.count = 0
        for kind in kinds:
            self.members.append(self.make(kind))
        initial = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.initial = initial

    def make(self, kind):
        name = f"m{self.count}"
        self.count += 1
        extra = self.extra(kind) if callable(self.extra) else self.extra
        return ClusterMember(self.folder / name, kind, name, extra, self.ceiling)

    def __enter__(self):
        try:
            for member in self.members:
                member.start(wait=False)
            for member in self.members:
                member.wait_ready(60)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()

    def wait_ready_all(self):
        for member in self.members:
            member.wait_ready(60)

    # Queries

    def status(self, member, timeout=3):
        status, body = member.request("/v3/maintenance/status", b"{}", timeout=timeout)
        assert status == 200, body
        return body

    def leader(self, seconds=60):
        """The member that reports itself as the leader."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for member in self.members:
                try:
                    body = self.status(member)
                except (OSError, AssertionError, ValueError):
                    continue
                if body.get("leader", "0") != "0" and body["leader"] == body["header"]["member_id"]:
                    return member
            time.sleep(0.05)
        raise AssertionError("no leader")

    def id(self, member):
        return int(self.status(member, timeout=30)["header"]["member_id"])

    def ctl(self, *arguments, member=None, check=True, timeout=60):
        return harness.etcdctl(member or self.leader(), *arguments, check=check, timeout=timeout)

    def wait_equal(self, seconds=60):
        """All members have the same keys at the same revision."""
        deadline = time.monotonic() + seconds
        seen = None
        while time.monotonic() < deadline:
            seen = []
            for member in self.members:
                try:
                    seen.append((self.status(member)["header"]["revision"], member.hashkv()))
                except (OSError, AssertionError, ValueError):
                    seen.append(None)
            if None not in seen and len(set(seen)) == 1:
                return seen[0]
            time.sleep(0.1)
        raise AssertionError(f"members differ: {seen}")

    # Changes

    def add(self, kind, learner=False, start=True):
        member = self.make(kind)
        arguments = ["member", "add", member.name, f"--peer-urls={member.peer_url}"] + (["--learner"] if learner else [])
        # An earlier attempt may have succeeded, although its response was lost.
        retry(lambda: self.attempt("Peer URLs already exists", *arguments))
        # The new member asks any other one for the list of members, and ends if it is not in it.
        for other in self.members:
            if other.process and other.process.is_running():
                retry(lambda: self.check_listed(other, member))
        self.members.append(member)
        # The flag comes from the test's own list, because a member that has not started has no name in the cluster's list.
        member.initial = ",".join(f"{one.name}={one.peer_url}" for one in self.members)
        member.state = "existing"
        if start:
            member.start(wait=False)
            if not learner:
                member.wait_ready(60)
        return member

    def attempt(self, done, *arguments, member=None):
        """Runs a command of etcdctl. It may also fail with the error `done`, which ends with this text."""
        result = self.ctl(*arguments, member=member, check=False)
        assert result.returncode == 0 or result.stderr.strip().endswith(done), result.stderr

    @staticmethod
    def check_listed(other, member):
        status, body = other.request("/v3/cluster/member/list", b'{"linearizable":false}', timeout=3)
        if "not supported for learner" not in body.get("message", ""):
            assert status == 200 and member.peer_url in [url for one in body["members"] for url in one["peerURLs"]], body

    def remove(self, member):
        self.expel(member)
        self.members.remove(member)
        member.kill()

    def expel(self, member):
        """Removes a member from the cluster, and leaves its process to itself."""
        number = format(self.id(member), "x")
        retry(lambda: self.attempt("member not found", "member", "remove", number))

    def promote(self, learner, member=None):
        """Promotes a learner as soon as it has caught up, through `member` or the leader."""
        number = format(self.id(learner), "x")
        retry(lambda: self.attempt("can only promote a learner member", "member", "promote", number, member=member))

    def replace(self, member, kind):
        """Adds the new member before it removes the old one, so that the quorum never shrinks."""
        added = self.add(kind)
        self.remove(member)
        return added

    def move_leader(self, to):
        """Repeats a transfer that fails, for example because the cluster has elected another leader before."""
        number = format(self.id(to), "x")
        retry(lambda: self.leader() is to or self.ctl("move-leader", number))

    def lead(self, member):
        """Moves leadership to a member, and waits until it leads."""
        def attempt():
            self.move_leader(member)
            assert self.leader() is member

        retry(attempt)


def retry(body, seconds=60):
    """Calls `body` until it succeeds: to wait for a state, or for a cluster after a fault. For some seconds after a start, a cluster
    also refuses changes of its members."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return body()
        except (AssertionError, OSError, ValueError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


class ClusterWriters(harness.Putters):
    """Threads that put to random members and remember the acknowledged writes."""

    def __init__(self, cluster, count=3, keys=30, seed=1, pause=0.002):
        self.cluster, self.pause = cluster, pause
        self.failures = 0
        self.begin(count, keys, seed)

    def run(self, number, keys, seed):
        generator = random.Random(f"{seed}-{number}")
        counter = 0
        while not self.ended.is_set():
            counter += 1
            # Only one thread writes a key, and it waits for each response.
            key, value = f"w{number}-{generator.randrange(keys)}", f"{seed}-{counter}-" + "x" * generator.randrange(500)
            members = list(self.cluster.members)
            try:
                revision = members[generator.randrange(len(members))].put(key, value, timeout=3)
            except (OSError, AssertionError, ValueError):
                self.failures += 1
                time.sleep(0.02)
                continue
            self.remember(key, revision, value)
            time.sleep(self.pause)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.finish()
