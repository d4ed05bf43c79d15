"""Fills a cluster with a drawn shape of data until it refuses, troubles it, and empties it as the runbook says."""

import contextlib
import functools
import itertools
import random
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

import frames
import harness
from support.rpc import dict_of, field, fields, unary

PREFIX = field(1, b"/") + field(2, b"0")
# Large values never fill the memory.
BYTES_MAX = 300_000_000
# The key of each number, the size of a value, and the puts in a transaction.
SHAPES = {
    "tiny": (lambda number: b"/%x" % (number * 7919 % 9999991), 0, 1000),
    "descending": (lambda number: b"/%020d" % (10**9 - number), 10, 1000),
    "long": (lambda number: b"/%07d" % (number * 7919 % 9999991) + b"k" * 3000, 10, 100),
    "very long": (lambda number: b"/%07d" % number + b"k" * 50_000, 10, 10),
    "ordinary": (lambda number: b"/registry/pods/%07d" % (number * 7919 % 9999991), 500, 500),
    "large values": (lambda number: b"/%07d" % number, 500_000, 2),
    "history": (lambda number: b"/%d" % (number % 5000), 0, 1000),
}
# How many streams stall, how many clients read, and whether they want previous values.
WATCHERS = [(0, 0, False), (0, 2, True), (3, 1, True), (300, 0, False), (300, 1, True)]
TROUBLES = [
    ["get", "--prefix", "/"], ["get", "--prefix", "--keys-only", "/"], ["get", "--prefix", "--sort-by=MODIFY", "/"],
    ["get", "--prefix", "--rev=3", "/"], ["endpoint", "hashkv"], ["defrag"], ["snapshot", "save", "{folder}/snapshot.db"],
    ["del", "--prefix", "/"], ["del", "--prefix", "--prev-kv", "/"], ["lease", "list"],
]


class Search:
    def __init__(self, cluster, seed):
        self.cluster, self.random = cluster, random.Random(seed)
        self.shape, self.has_leases = self.random.choice(list(SHAPES)), self.random.random() < 0.4
        self.watchers = self.random.choice(WATCHERS)
        self.keys, self.leases, self.clients, self.channel = set(), [], contextlib.ExitStack(), None
        # How many writes arrive together. The member judges each before the others have taken effect.
        self.crowd = random.Random(f"crowd {seed}").choice([1, 1, 16, 100])
        print(self.shape, "with leases" * self.has_leases, self.watchers, self.crowd, "at once", flush=True)

    def call(self, method, request):
        """Returns the response, or the text of a refusal for memory."""
        try:
            return unary(self.channel, f"/etcdserverpb.{method}", request, timeout=600)
        except grpc.RpcError as error:
            assert not self.cluster.killed()
            if self.crowd > 1 and "too many requests" in error.details():
                return error.details()
            assert "memory limit" in error.details() or method == "KV/Compact" and "compacted" in error.details(), error
            return error.details()

    def call_all(self, method, requests):
        with ThreadPoolExecutor(self.crowd) as threads:
            return list(threads.map(self.call, itertools.repeat(method), requests))

    def ctl(self, member, words):
        return [harness.go_program("etcdctl"), f"--endpoints={member.endpoint}", "--command-timeout=120s", *words]

    def connect(self):
        self.clients.close()
        channel = grpc.insecure_channel(self.cluster.leader().endpoint, [("grpc.use_local_subchannel_pool", 1)])
        self.channel = self.clients.enter_context(channel)
        stalled, reading, wants_previous = self.watchers
        for member in self.cluster.members:
            connection = self.clients.enter_context(frames.Connection(member.client))
            for stream in range(1, 2 * stalled, 2):
                connection.call(stream, b"/etcdserverpb.Watch/Watch", field(1, PREFIX + field(6, int(wants_previous))), False)
            for _ in range(reading):
                words = self.ctl(member, ["watch", "--prefix", "/", *["--prev-kv"] * wants_previous])
                watcher = self.clients.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
                self.clients.callback(watcher.kill)

    def perhaps_restart(self):
        if self.random.random() > 0.3:
            return
        member, end = self.random.choice(self.cluster.members), self.random.choice(["kill", "kill", "stop"])
        time.sleep(self.random.random())
        print(end, member.name, flush=True)
        getattr(member, end)()
        member.start(wait=False)
        member.wait_ready(180)
        self.connect()

    def grant(self):
        """Returns false if that is refused."""
        lease = len(self.leases) + 1
        if isinstance(self.call("Lease/LeaseGrant", field(1, 100_000) + field(2, lease)), bytes):
            self.leases.append(lease)
        return lease in self.leases

    def fill(self):
        name, value_bytes, count = SHAPES[self.shape]
        value, written = field(2, b"v" * value_bytes), 0
        if self.has_leases:
            self.grant()
        numbers = itertools.count()
        put = functools.lru_cache(10_000)(lambda key, lease: field(2, field(2, field(1, key) + value + lease)))
        while True:
            batches = [[name(next(numbers)) for _ in range(count)] for _ in range(self.crowd)]
            lease = field(3, self.leases[-1]) if self.has_leases else b""
            requests = [b"".join(put(key, lease) for key in keys) for keys in batches]
            refusals = []
            for keys, request, answer in zip(batches, requests, self.call_all("KV/Txn", requests), strict=True):
                if isinstance(answer, bytes):
                    self.keys.update(keys)
                    written += len(request)
                elif "memory limit" in answer:
                    refusals.append(answer)
            if written > BYTES_MAX or refusals and not ("another lease" in refusals[-1] and self.grant()):
                return print(len(self.keys), "keys,", len(self.leases), "leases", flush=True)

    def trouble(self):
        words = [word.format(folder=self.cluster.folder) for word in self.random.choice(TROUBLES)]
        print(*words, flush=True)
        result = subprocess.run(self.ctl(self.cluster.leader(), words), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)
        assert not self.cluster.killed()
        assert result.returncode == 0 or b"memory limit" in result.stderr or b"future revision" in result.stderr, result.stderr

    def compact(self):
        """A restart may meet the compaction while it runs."""
        revision = dict_of(fields(dict_of(fields(self.call("KV/Range", field(1, b"none"))))[1]))[3]
        self.call("KV/Compact", field(1, revision) + field(2, self.random.randrange(2)))
        self.perhaps_restart()

    def delete(self, parts):
        """Halves what is refused, so that the member gets the largest deletes that it takes."""
        requests = [field(1, keys[0]) + field(2, keys[-1] + b"\0") for keys in parts]
        answers = self.call_all("KV/DeleteRange", requests)
        refused = [keys for keys, answer in zip(parts, answers, strict=True) if isinstance(answer, str)]
        assert all(len(keys) > 1 for keys in refused)
        if refused:
            self.delete([half for keys in refused for half in (keys[:len(keys) // 2], keys[len(keys) // 2:])])

    def play(self):
        with self.clients:
            self.connect()
            self.fill()
            for _ in range(3):
                self.perhaps_restart()
                self.trouble()
            self.compact()
            for first in range(0, len(self.leases), self.crowd):
                self.call_all("Lease/LeaseRevoke", [field(1, lease) for lease in self.leases[first:first + self.crowd]])
                self.perhaps_restart()
            self.delete([sorted(self.keys)])
            self.perhaps_restart()
            self.compact()
            harness.wait_for(lambda: isinstance(self.call("KV/Put", field(1, b"new")), bytes), 600)
            assert 4 not in dict_of(fields(self.call("KV/Range", PREFIX + field(9, 1))))
