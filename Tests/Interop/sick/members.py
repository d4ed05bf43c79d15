"""Clusters whose members can get a sick disk, or move far away."""

import http.client
import json
from functools import partial

import grpc

from cluster import Cluster
from network import RelayedMember
from sick.disk import HANGS, Disks
from sick.distance import DelayingRelay

# Longer than a member's own limit for a request, so that the member decides.
CALL_SECONDS = 15
# A `PutRequest` with the key "large", and a value of one mebibyte.
LARGE_PUT = b"\x0a\x05large\x12\x80\x80\x40" + bytes(1 << 20)


class Patient(RelayedMember):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.disks = Disks()
        # While the test or the operator has taken the member away, and how often that has happened.
        self.is_away = False
        self.absences = 0

    @property
    def hangs(self):
        return HANGS in self.disks.seconds.values()

    def start(self, wait=True):
        start = partial(super().start, wait=False)
        self.disks.attach(lambda: start().process)
        if wait:
            self.wait_ready()
        return self

    def leave(self):
        self.is_away = True
        self.absences += 1

    def attempt(self, path, body=None):
        """Sends one request, and never repeats it. Returns the error, which is empty after a success."""
        try:
            status, answer = self.request(path, body and json.dumps(body).encode(), timeout=CALL_SECONDS)
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
        return "" if status == 200 else f"{status} {answer}"

    def attempt_large_write(self):
        """Through gRPC, because so much JSON would keep the processors busy."""
        with grpc.insecure_channel(self.endpoint) as channel:
            try:
                channel.unary_unary("/etcdserverpb.KV/Put")(LARGE_PUT, timeout=CALL_SECONDS)
            except grpc.RpcError as error:
                return f"{error.code()} {error.details()}"
        return ""


class Ward(Cluster):
    """Three members of one kind. Relays cost processor time, so there are none without `has_distances`."""

    def __init__(self, folder, kind, extra=(), has_distances=False):
        self.kind = kind
        self.has_distances = has_distances
        super().__init__(folder, [kind] * 3, extra, ceiling=False)

    def make(self, kind):
        name = f"m{self.count}"
        self.count += 1
        member = Patient(self.folder / name, kind, name, self.extra)
        if self.has_distances:
            member.relay = DelayingRelay(member.peer)
        return member

    def __enter__(self):
        super().__enter__()
        self.ids = {member: format(self.id(member), "x") for member in self.members}
        return self

    def __exit__(self, *arguments):
        super().__exit__(*arguments)
        for member in self.members:
            if member.relay:
                member.relay.close()

    def move_far_away(self, far):
        for member in self.members:
            member.relay.distant = {"*" if member is far else self.ids[far]}

    def present(self):
        return [member for member in self.members if not member.is_away]

    def newest_leader(self):
        """The leader of the highest term, or None. A leader of Go etcd whose disk hangs goes on naming itself."""
        views = []
        for member in self.present():
            try:
                status = self.status(member, timeout=3 if member.hangs else CALL_SECONDS)
            except (OSError, AssertionError):
                continue
            views.append((int(status["raftTerm"]), int(status.get("leader", 0))))
        _, leader = max(views, default=(0, 0))
        return next((member for member, number in self.ids.items() if int(number, 16) == leader), None)
