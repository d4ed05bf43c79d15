"""The clients of all members, whose failed calls can be compared between runs."""

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from harness import b64, wait_for

ROUND_SECONDS = 0.5
READ = ("/v3/kv/range", {"key": b64("k")})
WRITE = ("/v3/kv/put", {"key": b64("k"), "value": b64("v")})
# Apart, because what Go etcd loses at a sick member would hide all that we lose at the others.
GROUPS = ["the sick member", "the other members"]


class Call(NamedTuple):
    round: int
    error: str


class Clients:
    """Each round sends the same requests to each member, without waiting for earlier ones. So a member that refuses at once fails no
    more calls than one that lets them time out."""

    def __init__(self, members, sick, requests):
        self.members = list(members)
        self.sick = sick
        self.requests = requests
        self.calls = {group: [] for group in GROUPS}
        self.round = 0
        self.ended = threading.Event()
        self.threads = ThreadPoolExecutor(256)
        self.futures = []

    def __enter__(self):
        self.pacing = self.threads.submit(self.pace)
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.pacing.result()
        self.threads.shutdown()
        for future in self.futures:
            future.result()

    def wait_for_round(self, number):
        wait_for(lambda: self.round >= number)

    def pace(self):
        while not self.ended.wait(ROUND_SECONDS):
            for member in self.members:
                if not member.is_away:
                    self.futures += [self.threads.submit(self.send, member, one, self.round, member.absences) for one in self.requests]
            self.round += 1

    def send(self, member, request, number, absences):
        error = member.attempt(*request)
        # How many calls a stop meets is chance. Those that a hanging disk has held until then are lost to the disk.
        if member.absences == absences or member.hangs:
            self.calls[GROUPS[member is not self.sick]].append(Call(number, error and f"{member.name} {request[0]}: {error}"))
