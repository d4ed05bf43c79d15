"""Measures how long other clients wait beside heavy ones, with our member and with Go etcd.

    python Benchmarks/beside.py --ours .build/release/etcd [--rounds 3] [--quick] [--only ranges]

Both sides are measured alternately, each time with a fresh member or cluster. The other client is a process of its own, which
sends small requests one after another, with pauses. Results are medians of the rounds, also where they are the slowest request
of a round.

The last column shows how late our member's ticks of Raft were at most: the upper bound of the histogram's highest bucket that
has grown. Members tick every 10 ms here, instead of 100, so that a short delay is not missed.
"""

import argparse
import collections
import contextlib
import itertools
import json
import multiprocessing
import os
import re
import resource
import selectors
import socket
import ssl
import statistics
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from bench import field, fill
from client_api import PUT, WATCH, Link, h2load, watchers_on
from cluster import Cluster
from frames import (
    ACK, DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, Connection, frame, head, message, number, settings,
)
from test_tls import Authority, SecureMember

RANGE, TXN = b"/etcdserverpb.KV/Range", b"/etcdserverpb.KV/Txn"
REFLECTION = b"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
GRPC = ("-H", "content-type: application/grpc", "-H", "te: trailers")
TICKS = ["--heartbeat-interval", "10", "--election-timeout", "1000"]
# A request that takes longer is given up, and counts with this time.
PATIENCE_SECONDS = 20
VALUE_BYTES = 10_000


class OtherClient:
    """A process that carries out a small action every `interval` seconds, or less often if one takes longer, and records how long
    each takes.

    `connect` runs in that process and returns the action. The process has a high priority, where the system allows it, because it
    stands for a client on another machine."""

    def __init__(self, connect, interval=0.005):
        context = multiprocessing.get_context("fork")
        self.ended = context.Event()
        self.results, sender = context.Pipe(duplex=False)
        self.process = context.Process(target=self.run, args=(connect, interval, sender), daemon=True)
        self.process.start()
        sender.close()
        self.results.recv()

    def run(self, connect, interval, sender):
        with contextlib.suppress(PermissionError):
            os.nice(-10)
        action, waits = connect(), []
        for _ in range(20):
            action()
        sender.send("ready")
        is_served = True
        while is_served and not self.ended.is_set():
            begun = time.monotonic()
            try:
                action()
            except TimeoutError:
                is_served = False
            waits.append(time.monotonic() - begun)
            time.sleep(max(0, interval - waits[-1]))
        sender.send(waits)

    def finish(self):
        """Returns the times in milliseconds, in ascending order."""
        self.ended.set()
        waits = self.results.recv()
        self.process.join()
        return sorted(wait * 1e3 for wait in waits)


def connection(member):
    link = Link(member.client, tls_context() if isinstance(member, SecureMember) else None)
    link.socket.settimeout(PATIENCE_SECONDS)
    return link


def puts_and_gets(member, *fields):
    """Alternately puts a small value and reads it, linearizably. `fields` are added to the head of each request."""

    def connect():
        link = connection(member)
        calls = itertools.cycle([(PUT, field(1, b"other") + field(2, b"v" * 100)), (RANGE, field(1, b"other"))])

        def action():
            path, body = next(calls)
            stream = link.next_stream()
            link.send(
                frame(HEADERS, END_HEADERS, stream, head(path, *fields)) + frame(DATA, END_STREAM, stream, message(body)))
            link.wait_ends(1)

        return action

    return connect


def puts(member):
    def connect():
        link = connection(member)

        def action():
            link.send(link.call(PUT, field(1, b"other") + field(2, b"v" * 100)))
            link.wait_ends(1)

        return action

    return connect


def puts_and_events(member):
    """Puts a small value and waits for the event of a watch on another connection."""

    def connect():
        writer, watcher = connection(member), connection(member)
        watcher.send(watcher.call(WATCH, field(1, field(1, b"other")), ends=False))
        watcher.wait_messages(1)

        def action():
            writer.send(writer.call(PUT, field(1, b"other") + field(2, b"v" * 100)))
            watcher.wait_messages(1)
            writer.wait_ends(1)

        return action

    return connect


# TLS


def tls_context():
    """The context of a cheap client. It does not check certificates, and offers only one group, because OpenSSL 3.0 spends most of
    a handshake on preparing all groups that it knows."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ecdh_curve("prime256v1")
    context.set_alpn_protocols(["h2"])
    return context


def handshake(port, context):
    """Connects until the member's first HTTP/2 frame arrives, like a gRPC client. Yields the descriptor and the event that it
    waits for, and returns the open socket."""
    plain = socket.socket()
    plain.setblocking(False)
    plain.connect_ex(("127.0.0.1", port))
    yield plain.fileno(), selectors.EVENT_WRITE
    if error := plain.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise OSError(error, os.strerror(error))
    secure = context.wrap_socket(plain, do_handshake_on_connect=False, server_hostname="localhost")
    for step in (secure.do_handshake, lambda: secure.send(PREFACE + settings()), lambda: secure.recv(1000)):
        while True:
            try:
                result = step()
                break
            except ssl.SSLWantReadError:
                yield secure.fileno(), selectors.EVENT_READ
            except ssl.SSLWantWriteError:
                yield secure.fileno(), selectors.EVENT_WRITE
    if not result:
        raise ConnectionError("the member closed the connection")
    return secure


def connect_clients(port, count, rate=float("inf"), stays_open=True):
    """Opens `count` TLS connections, `rate` of them a second, without waiting for one before the next. Returns the number of
    failures by reason."""
    context, selector, failures, connected = tls_context(), selectors.DefaultSelector(), collections.Counter(), []
    waiting, started, begun = {}, 0, time.monotonic()

    def advance(steps, descriptor=None):
        if descriptor is not None:
            selector.unregister(descriptor)
            del waiting[descriptor]
        try:
            descriptor, event = next(steps)
            selector.register(descriptor, event, steps)
            waiting[descriptor] = steps
        except StopIteration as end:
            if stays_open:
                connected.append(end.value)
            else:
                end.value.close()
        except OSError as error:
            failures[str(error)] += 1

    last = begun
    while started < count or waiting:
        while started < count and begun + started / rate <= time.monotonic():
            advance(handshake(port, context))
            started += 1
        pause = begun + started / rate - time.monotonic() if started < count else 1
        for key, _ in selector.select(max(0, pause)):
            advance(key.data, key.fd)
            last = time.monotonic()
        if time.monotonic() - last > PATIENCE_SECONDS:
            failures[f"no response for {PATIENCE_SECONDS} s"] += len(waiting) + count - started
            break
    for each in connected:
        each.close()
    return failures


# Attacks: each is a cheap request, or a few, of a client without a user. Some return a connection that has to stay open.


def unfinished_json(member):
    """A streaming request of the JSON gateway that never ends, first three megabytes and then single bytes."""
    start = b'{"create_request":{"key":"' + b"a" * 3_000_000
    rude = Connection(member.client, greets=False)
    rude.send(
        b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n" % len(start) + start + b"\r\n"
        + b"1\r\n}\r\n" * 400)
    return rude


def nested_transaction(member):
    """Twenty thousand puts and deletes in three levels of transactions. A member has to check that none overlap."""
    keys = (key.to_bytes(3, "big") for key in itertools.count())

    def operation(levels, deletes):
        if levels:
            return field(4, b"".join(field(2, operation(levels - 1, deletes)) for _ in range(28)))
        return field(3, field(1, b"\xff" + next(keys))) if deletes else field(2, field(1, next(keys)))

    h2load(member, TXN.decode(), message(b"".join(field(2, operation(2, part < 14)) for part in range(28))), 1, 1, *GRPC)


def empty_operations(member):
    """A transaction of 1.4 MB with 700,000 operations, which is refused."""
    h2load(member, TXN.decode(), message(field(2, b"") * 700_000), 1, 1, *GRPC)


def repeated_fields(member):
    """A transaction and a watch request of 1.4 MB each, whose only nested message comes in 350,000 parts."""
    h2load(member, TXN.decode(), message(field(2, field(4, field(2, b"")) * 350_000)), 1, 1, *GRPC)
    rude = Connection(member.client)
    rude.send(frame(SETTINGS, ACK, 0) + frame(HEADERS, END_HEADERS, 1, head(WATCH)))
    request = message(field(1, field(5, 1)) * 350_000)
    for start in range(0, len(request), 16_384):
        rude.send(frame(DATA, 0, 1, request[start:start + 16_384]))
    return rude


def largest_transaction(member):
    """A valid transaction with 74,000 deletes of keys that don't exist. Every member has to decode and apply it."""
    keys = (key.to_bytes(3, "big") for key in itertools.count())

    def operations(levels):
        return b"".join(
            field(2, field(4, operations(levels - 1)) if levels else field(3, field(1, b"\xff" + next(keys)))) for _ in range(42))

    h2load(member, TXN.decode(), message(operations(2)), 1, 1, *GRPC)


def sorted_reads(member):
    """A hundred ranges of all keys, each sorted by value, in a transaction of a few kilobytes."""
    everything = field(1, b"\0") + field(2, b"\0") + field(3, 1) + field(5, 1) + field(6, 4)
    h2load(member, TXN.decode(), message(field(2, field(1, everything)) * 100), 1, 1, *GRPC)


def unread_pages(member):
    rude = Connection(member.client, greets=False)
    for _ in range(60):
        if not rude.send(b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n" * 500):
            break
    return rude


def unread_reflection(member):
    """Requests on a stream whose window is closed."""
    question = message(field(4, b"etcdserverpb.KV"))
    rude = Connection(member.client, window=0)
    # The client may use the whole window of a stream once it has acknowledged the settings.
    rude.send(frame(SETTINGS, ACK, 0) + frame(HEADERS, END_HEADERS, 1, head(REFLECTION)))
    for _ in range(2000):
        if not rude.send(frame(DATA, 0, 1, question * 100)):
            break
    return rude


def announced_messages(member):
    """Twenty thousand messages of two megabytes, of which only the first bytes come."""
    rude = Connection(member.client)
    for first in range(1, 40_001, 200):
        if not rude.send(b"".join(
                frame(HEADERS, END_HEADERS, stream, head(PUT)) + frame(DATA, 0, stream, b"\0" + number(2_000_000))
                for stream in range(first, first + 200, 2))):
            break
    return rude


# Each scenario takes a member and the sizes of the load, and returns results by name.


def fill_large(member, sizes):
    """Writes keys for the largest range, with the values of `fill`."""
    fill(member, sizes["megabytes"] * 1_000_000 // VALUE_BYTES, value_bytes=VALUE_BYTES)


def large_range(megabytes):
    return message(field(1, b"k") + field(2, b"k%09d" % (megabytes * 1_000_000 // VALUE_BYTES)))


def nothing(member, sizes):
    """Shows how quiet the machine is."""
    other = OtherClient(puts_and_gets(member))
    time.sleep(sizes["seconds"])
    return {"beside nothing: slowest request, ms": other.finish()[-1]}


def ranges(member, sizes):
    fill_large(member, sizes)
    other = OtherClient(puts_and_gets(member))
    for _ in range(sizes["repeats"]):
        h2load(member, RANGE.decode(), large_range(sizes["megabytes"]), 10, 10, "-w", "30", "-W", "30", *GRPC)
    return {f"beside ten ranges of {sizes['megabytes']} MB: slowest request, ms": other.finish()[-1]}


def handshakes(member, sizes):
    rate = 200
    other = OtherClient(puts(member))
    time.sleep(sizes["seconds"])
    alone = p99(other.finish())
    other = OtherClient(puts(member))
    if failures := connect_clients(member.client, sizes["seconds"] * rate, rate, stays_open=False):
        raise SystemExit(f"handshakes failed: {failures}")
    beside = p99(other.finish())
    name = f"beside {rate} TLS handshakes/s: p99 of a put"
    return {f"{name}, ms": beside, f"{name}, as a multiple of p99 alone": beside / alone}


def p99(times):
    return times[len(times) * 99 // 100]


def clients(member, sizes):
    other, begun = OtherClient(puts(member)), time.monotonic()
    failures = connect_clients(member.client, sizes["clients"])
    seconds = time.monotonic() - begun
    if failures:
        print(f"{member.program}: {dict(failures)}", file=sys.stderr)
    name = f"{sizes['clients']} TLS clients at once"
    return {
        f"{name}: failed connections": failures.total(), f"{name}: time until all are connected, s": seconds,
        f"beside {name}: slowest put, ms": other.finish()[-1],
    }


def events(member, sizes):
    fill_large(member, sizes)
    other = OtherClient(puts_and_events(member), interval=0.01)
    for step in range(21):
        megabytes = round(sizes["megabytes"] ** (step / 20))
        h2load(member, RANGE.decode(), large_range(megabytes), 5, 1, "-w", "30", "-W", "30", *GRPC)
    return {f"beside reads that grow to {sizes['megabytes']} MB: latest event, ms": other.finish()[-1]}


def watched_ranges(member, sizes):
    """One client watches very many different ranges that contain the same key, changes this key, and leaves. Go etcd needs
    many minutes for ten times as many."""
    count = sizes["ranges"]
    other = OtherClient(puts_and_gets(member))
    links = watchers_on(member, count, count // 1000, lambda _: b"watched", lambda number: b"x%d" % number, source="127.0.0.2")
    for _ in range(3):
        member.put("watched", "v")
        for link in links:
            link.wait_messages(1000)
    for link in links:
        link.close()
    time.sleep(2)
    return {f"beside {count} watched ranges with one key: slowest request, ms": other.finish()[-1]}


def attack(strike, needs_user=True):
    """A scenario in which one client repeats an attack on the leader of three members, at most ten times a second."""

    def scenario(leader, sizes):
        if needs_user:
            fields = [(b"authorization", enable_authentication(leader))]
        else:
            fields = []
            fill(leader, sizes["keys"], value_bytes=20)
        other, end = OtherClient(puts_and_gets(leader, *fields)), time.monotonic() + sizes["seconds"]
        with contextlib.ExitStack() as connections:
            while time.monotonic() < end:
                if rude := strike(leader):
                    connections.enter_context(rude)
                time.sleep(0.1)
            return {f"attack, {strike.__name__.replace('_', ' ')}: slowest request, ms": other.finish()[-1]}

    return scenario


def enable_authentication(member):
    """Creates the user root, and returns a token for it."""
    user = {"name": "root", "password": "secret"}
    for path, body in (
            ("user/add", user), ("role/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        status, response = member.post(f"/v3/auth/{path}", body)
        assert status == 200, response
    return member.post("/v3/auth/authenticate", user)[1]["token"].encode()


# Members


@contextlib.contextmanager
def one_member(side, program, folder):
    with harness.Member(folder / side, program=program, extra=TICKS) as member:
        yield member


@contextlib.contextmanager
def one_secure_member(side, program, folder):
    """Its certificate is one of ECDSA with P-256."""
    certificate, key, _ = Authority(folder).issue("server")
    with SecureMember(folder / side, program=program, extra=TICKS + ["--cert-file", certificate, "--key-file", key]) as member:
        yield member


@contextlib.contextmanager
def leader_of_three(side, _, folder):
    with Cluster(folder, (side,) * 3, extra=TICKS) as cluster:
        yield cluster.leader()


def tick_counts(member):
    """The number of ticks by how late they were at most, in seconds."""
    secure = isinstance(member, SecureMember)
    url = f"{'https' if secure else 'http'}://{member.endpoint}/metrics"
    page = urllib.request.urlopen(url, timeout=30, context=tls_context_of_pages() if secure else None).read().decode()
    found = re.findall(r'^etcd_debugging_server_tick_delay_seconds_bucket\{le="(.*)"\} (\d+)', page, re.M)
    return {float(bound): int(count) for bound, count in found}


def tls_context_of_pages():
    context = tls_context()
    context.set_alpn_protocols(["http/1.1"])
    return context


def latest_tick(before, after):
    """How many milliseconds the latest tick between two counts was late at most."""
    grown = {bound: after[bound] - before[bound] for bound in after}
    return min((bound for bound in grown if grown[bound] == grown[float("inf")]), default=float("nan")) * 1e3


SCENARIOS = {
    "nothing": (one_member, nothing), "ranges": (one_member, ranges), "handshakes": (one_secure_member, handshakes),
    "clients": (one_secure_member, clients), "events": (one_member, events), "overlap": (one_member, watched_ranges),
    "attack: unfinished json": (leader_of_three, attack(unfinished_json)),
    "attack: nested transaction": (leader_of_three, attack(nested_transaction)),
    "attack: empty operations": (leader_of_three, attack(empty_operations)),
    "attack: repeated fields": (leader_of_three, attack(repeated_fields)),
    "attack: largest transaction": (leader_of_three, attack(largest_transaction, needs_user=False)),
    "attack: sorted reads": (leader_of_three, attack(sorted_reads, needs_user=False)),
    "attack: unread pages": (leader_of_three, attack(unread_pages)),
    "attack: unread reflection": (leader_of_three, attack(unread_reflection)),
    "attack: announced messages": (leader_of_three, attack(announced_messages)),
}
FULL = {"megabytes": 100, "repeats": 3, "seconds": 5, "clients": 4000, "keys": 50_000, "ranges": 20_000}
QUICK = {"megabytes": 10, "repeats": 1, "seconds": 1, "clients": 200, "keys": 1000, "ranges": 10_000}


def measure(name, side, program, sizes):
    """Returns the results of one round, and how late the latest tick was."""
    start, scenario = SCENARIOS[name]
    with tempfile.TemporaryDirectory(dir=".") as folder, start(side, program, Path(folder)) as member:
        if side != "ours":
            return scenario(member, sizes), None
        before = tick_counts(member)
        return scenario(member, sizes), latest_tick(before, tick_counts(member))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="tiny numbers: whether it works, no figures")
    parser.add_argument("--only", nargs="+", default=[""], help="parts of names: " + ", ".join(SCENARIOS))
    options = parser.parse_args()
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    harness.OURS = os.path.abspath(options.ours)
    programs = {"ours": harness.OURS, "go": harness.go_program("etcd")}
    rows = {}
    print(f"| {'figure':64} | {'ours':>9} | {'Go':>9} | {'ratio':>6} | late ticks, ms |")
    print("|---|---|---|---|---|")
    for name in SCENARIOS:
        if not any(part in name for part in options.only):
            continue
        samples, ticks = {side: collections.defaultdict(list) for side in programs}, []
        for turn in range(1 if options.quick else options.rounds):
            for side in list(programs) if turn % 2 == 0 else list(programs)[::-1]:
                figures, late = measure(name, side, programs[side], QUICK if options.quick else FULL)
                for figure, value in figures.items():
                    samples[side][figure].append(value)
                if late is not None:
                    ticks.append(late)
        for figure in samples["ours"]:
            ours, go = (statistics.median(samples[side][figure]) for side in ("ours", "go"))
            ratio = ours / go if go else float("nan")
            rows[figure] = {"ours": samples["ours"][figure], "go": samples["go"][figure], "ticks": ticks}
            late = statistics.median(ticks)
            print(f"| {figure:64} | {ours:9.2f} | {go:9.2f} | {ratio:6.2f} | {late:14.0f} |", flush=True)
    print(json.dumps(rows), file=sys.stderr)


if __name__ == "__main__":
    main()
