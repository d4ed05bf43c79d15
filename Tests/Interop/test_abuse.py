"""Tests malicious clients. During each attack the member's memory must stay bounded, and other clients must be served."""

import contextlib
import os
import re
import resource
import socket
import threading
import time

import grpc
import pytest

import harness
from frames import (
    ACK, CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PING, PREFACE, PRIORITY, RESET, SETTINGS, WINDOW, WINDOW_MAX,
    Connection, frame, head, hpack_integer, literal, message, number, settings,
)
from harness import wait_for
from test_connections import resident
from support.rpc import dict_of, field, fields
from websocket import WebSocket

RANGE, PUT, TXN, DELETE = (b"/etcdserverpb.KV/" + name for name in (b"Range", b"Put", b"Txn", b"DeleteRange"))
WATCH = b"/etcdserverpb.Watch/Watch"
MEGABYTE = 1 << 20
# The processor time that one attack may cost the member, in seconds.
ATTACK_SECONDS = 30

pytestmark = [
    pytest.mark.alone,
    pytest.mark.depends_on_time("the other client also waits while the machine is busy", only=["DEADLINE_EXCEEDED", "has waited"])]


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    # Few entries are kept for slow followers, because their memory would hide what these tests measure.
    extra = ["--snapshot-count", "100", "--snapshot-catchup-entries", "10"]
    with harness.Member(tmp_path_factory.mktemp("abuse") / "data", extra=extra) as member:
        channel = grpc.insecure_channel(member.endpoint)
        for number in range(200):
            channel.unary_unary("/etcdserverpb.KV/Put")(field(1, b"big/%04d" % number) + field(2, b"x" * 16384), timeout=10)
        channel.close()
        yield member


@contextlib.contextmanager
def others_are_served(member, megabytes=64, seconds=5):
    """Puts and gets as another client during the attack. No request may fail or take longer than `seconds`, and the member's
    memory may grow by at most `megabytes`. The attack may cost it only `ATTACK_SECONDS`, and must not keep it busy afterwards."""
    used = processor_seconds(member)
    before, over, slowest, failures, rounds = resident(member), threading.Event(), [0.0], [], [0]

    def work():
        with grpc.insecure_channel(member.endpoint) as channel:
            put, get = (channel.unary_unary(f"/etcdserverpb.KV/{name}") for name in ("Put", "Range"))
            while not over.is_set() or rounds[0] < 3:
                begun = time.monotonic()
                try:
                    put(field(1, b"served") + field(2, b"%d" % rounds[0]), timeout=seconds)
                    assert b"%d" % rounds[0] in get(field(1, b"served"), timeout=seconds)
                except Exception as error:
                    failures.append(error)
                    return
                slowest[0] = max(slowest[0], time.monotonic() - begun)
                rounds[0] += 1
                over.wait(0.01)

    peak = [before]

    def look():
        while not over.wait(0.02):
            peak[0] = max(peak[0], resident(member))

    threads = [threading.Thread(target=work), threading.Thread(target=look)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join(8 * seconds)
    assert member.process.poll() is None, member.log_tail()
    assert not failures and rounds[0] >= 3, "\n".join(map(str, failures))
    assert slowest[0] < seconds, f"a client has waited {slowest[0]:.1f} s"
    grown = peak[0] - before
    assert grown < megabytes * MEGABYTE, f"{grown / MEGABYTE:.0f} MB more"
    wait_for(lambda: is_idle(member))
    assert processor_seconds(member) - used < ATTACK_SECONDS


def is_idle(member):
    before = processor_seconds(member)
    time.sleep(0.1)
    return processor_seconds(member) - before < 0.05


def bytes_sent(member):
    """The size of all responses to gRPC calls, also of those that their clients have not read."""
    page = member.get("/metrics")[1]["text"]
    return float(re.search(r"^etcd_network_client_grpc_sent_bytes_total (\S+)", page, re.M)[1])


def is_refused(connection):
    """Whether the member resets a stream or ends the connection."""
    return any(kind in (RESET, GOAWAY) for kind, _, _, _ in connection.frames(60)) or connection.is_over


# Floods of frames


def test_rapid_resets_end_the_connection(member):
    with others_are_served(member):
        for body in (b"", field(1, b"big/0001")):
            with Connection(member.client) as rude:
                stream, is_sending = 1, True
                while is_sending and stream < 40_000:
                    batch = b"".join(
                        frame(HEADERS, END_HEADERS, number, head(RANGE))
                        + (frame(DATA, END_STREAM, number, message(body)) if body else b"") + frame(RESET, 0, number, b"\0\0\0\x08")
                        for number in range(stream, stream + 2000, 2))
                    is_sending = rude.send(batch)
                    stream += 2000
                assert not is_sending or rude.sent_away(), "the member accepted 20,000 resets"


def test_continuation_floods_end_the_connection(member):
    with others_are_served(member):
        with Connection(member.client) as rude:
            rude.send(frame(HEADERS, 0, 1, head(RANGE)))
            piece = frame(CONTINUATION, 0, 1, literal(b"x-filler", b"y" * 16000))
            assert not all(rude.send(piece * 16) for _ in range(256)) or rude.sent_away(), "the member accepted 64 MB of headers"
        with Connection(member.client) as rude:
            rude.send(frame(HEADERS, 0, 1, head(RANGE)))
            assert not all(rude.send(frame(CONTINUATION, 0, 1) * 1000) for _ in range(100)) or rude.sent_away(), "empty frames"


def test_oversized_headers_are_refused(member):
    with others_are_served(member):
        # A field of 4,000 bytes, which HPACK repeats 16,000 times with one byte each.
        with Connection(member.client) as rude:
            bomb = head(RANGE) + literal(b"x", b"y" * 4000, indexed=True) + hpack_integer(62, 7, 0x80) * 16000
            rude.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, bomb[:16384]))
            assert is_refused(rude)
        # A larger table than allowed, an index that does not exist, and an integer that never ends.
        for block in (hpack_integer(1 << 30, 5, 0x20), hpack_integer(10_000, 7, 0x80), b"\xff" * 100):
            with Connection(member.client) as rude:
                rude.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, block + head(RANGE)))
                assert rude.sent_away()
        # An endless header on HTTP/1.
        with socket.create_connection(("127.0.0.1", member.client), timeout=5) as rude:
            rude.sendall(b"GET / HTTP/1.1\r\n")
            with pytest.raises(OSError):
                for _ in range(256):
                    rude.sendall((b"x: " + b"y" * 60 + b"\r\n") * 2048)
                answer = rude.recv(1 << 16)
                if answer and not answer.startswith(b"HTTP/1.1 4"):
                    raise AssertionError("the member accepted an endless header")
                raise OSError


@pytest.mark.parametrize("piece", [
    frame(PING, 0, 0, b"\0" * 8), settings(window=65535), frame(DATA, 0, 1), frame(PRIORITY, 0, 1, b"\0\0\0\0\x10"),
    frame(WINDOW, 0, 0, number(1)), frame(99, 0, 0, b"?" * 100), frame(PING, ACK, 0, b"\0" * 8),
], ids=["ping", "settings", "empty data", "priority", "window", "unknown", "ping answers"])
def test_floods_of_small_frames_do_no_harm(member, piece):
    """The client does not read the responses. Frames that need a response end the connection; others may continue."""
    with others_are_served(member, megabytes=32):
        with Connection(member.client) as rude:
            rude.send(frame(HEADERS, END_HEADERS, 1, head(WATCH)))
            batch = piece * 2000
            for _ in range(100):
                if not rude.send(batch):
                    break
            needs_response = piece[3] in (PING, SETTINGS) and not piece[4] & ACK
            ends = rude.sent_away(60 if needs_response else 0.5)
            assert ends or not needs_response, "responses to these frames would queue up"


# Windows


def test_invalid_windows_are_refused(member):
    with others_are_served(member):
        with Connection(member.client) as rude:
            rude.send(frame(WINDOW, 0, 0, number(WINDOW_MAX)) * 2)
            assert rude.sent_away(), "the member accepted a window beyond the limit"
        with Connection(member.client, window=WINDOW_MAX) as rude:
            rude.call(1, RANGE, field(1, b"served"), False)
            rude.send(frame(WINDOW, 0, 1, number(WINDOW_MAX)))
            assert is_refused(rude)
        with Connection(member.client) as rude:
            rude.send(settings(window=WINDOW_MAX + 1))
            assert rude.sent_away()
        # Sixteen megabytes of one message, which is more than the member's window.
        with Connection(member.client) as rude:
            rude.send(frame(HEADERS, END_HEADERS, 1, head(PUT)))
            sent = all(rude.send(frame(DATA, 0, 1, b"\0\x7f\xff\xff\xff" + b"x" * 16000)) for _ in range(1000))
            assert not sent or is_refused(rude)


def test_a_response_fits_through_a_window_of_one_byte(member):
    """The response is sent byte by byte, and arrives complete."""
    with others_are_served(member):
        with Connection(member.client, window=1, patience=60) as slow:
            slow.call(1, RANGE, field(1, b"big/0001"))
            received, is_over = b"", False
            while not is_over:
                assert slow.send(frame(WINDOW, 0, 1, number(1)) * 500)
                for kind, flags, stream, payload in slow.frames(0.005):
                    received += payload if kind == DATA else b""
                    is_over = is_over or kind == HEADERS and flags & END_STREAM
            assert received.count(b"x" * 16384) == 1 and len(received) == 5 + int.from_bytes(received[1:5], "big")


def test_responses_for_closed_windows_are_freed_with_the_connection(member):
    """Many clients request large responses and read nothing. Their memory is freed when the connections end."""
    with others_are_served(member, megabytes=400):
        crowd = [Connection(member.client, window=0) for _ in range(20)]
        for each in crowd:
            for stream in (1, 3, 5):
                each.call(stream, RANGE, field(1, b"big/") + field(2, b"big0"))
        time.sleep(1.5)
        assert all(not each.is_over for each in crowd)
        for each in crowd:
            each.close()
    wait_for(lambda: resident(member) < 300 * MEGABYTE)


def test_unread_range_responses_take_bounded_memory(member):
    """One connection requests more than a gigabyte and reads nothing. The member produces only a limited part of the responses,
    and the others when the client reads."""
    calls = 400
    # The limit is 64 MB, but the allocator needs more because of fragmentation.
    with others_are_served(member, megabytes=400):
        with Connection(member.client, window=WINDOW_MAX, patience=60) as slow:
            request = field(1, b"big/") + field(2, b"big0")
            for stream in range(1, 2 * calls, 2):
                # Serializable reads, linearizable reads, and transactions that only read.
                if stream % 6 == 1:
                    assert slow.call(stream, TXN, field(2, field(1, request)))
                else:
                    assert slow.call(stream, RANGE, request + (field(7, 1) if stream % 6 == 3 else b""))
            time.sleep(1)
            slow.send(frame(WINDOW, 0, 0, number(WINDOW_MAX - 65535)))
            done, received = 0, 0
            for kind, flags, _, payload in slow.frames(200):
                received += len(payload) if kind == DATA else 0
                done += kind == HEADERS and flags & END_STREAM
                if done == calls:
                    break
            assert done == calls and received > calls * 200 * 16384


def test_unread_responses_from_other_threads_take_bounded_memory(tmp_path):
    """Ranges of many keys run on the threads for large reads."""
    with harness.Member(tmp_path / "data") as member:
        puts = [{"request_put": {"key": harness.b64(f"{number:05d}"), "value": harness.b64("x" * 1000)}} for number in range(3000)]
        for start in range(0, 3000, 100):
            assert member.post("/v3/kv/txn", {"success": puts[start:start + 100]})[0] == 200
        # The responses have more than 600 MB.
        with others_are_served(member, megabytes=250):
            with Connection(member.client, window=WINDOW_MAX, patience=60) as slow:
                for stream in range(1, 401, 2):
                    assert slow.call(stream, RANGE, field(1, b"0") + field(2, b"1"))
                time.sleep(1)
                slow.send(frame(WINDOW, 0, 0, number(WINDOW_MAX - 65535)))
                done = 0
                for kind, flags, _, _ in slow.frames(200):
                    done += kind == HEADERS and flags & END_STREAM
                    if done == 200:
                        break
                assert done == 200


def test_unread_write_responses_take_bounded_memory(tmp_path):
    """A client that reads nothing sends puts and deletes that return large values, and transactions that read. The responses
    have a gigabyte. The member carries out some of the requests, and the others when the client reads. Nothing is lost."""
    value, count = b"v" * (1 << 20), 40
    with harness.Member(tmp_path / "data", extra=["--snapshot-count", "50", "--snapshot-catchup-entries", "5"]) as member:
        with grpc.insecure_channel(member.endpoint, options=[("grpc.max_receive_message_length", -1)]) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            get = channel.unary_unary("/etcdserverpb.KV/Range")

            def versions(key):
                pairs = [pair for tag, pair in fields(get(field(1, key), timeout=60)) if tag == 2]
                return dict_of(fields(pairs[0]))[4] if pairs else 0

            for place in range(count):
                for name in (b"gone/%02d", b"kept/%02d"):
                    put(field(1, name % place) + field(2, value), timeout=60)
            time.sleep(1)
            calls = []
            for place in range(count):
                calls.append((DELETE, field(1, b"gone/%02d" % place) + field(3, 1)))
                calls.append((PUT, field(1, b"kept/%02d" % place) + field(2, b"small") + field(4, 1)))
                # Reads forty keys of a megabyte. The counter shows how many of these transactions ran.
                reads = field(1, field(1, b"kept/") + field(2, b"kept0"))
                counter = field(2, field(1, b"counter") + field(2, b"x"))
                calls.append((TXN, field(2, reads) + field(2, counter)))
                # Reads a key that it writes itself.
                own = field(2, field(1, b"own") + field(2, b"w" * 12000))
                calls.append((TXN, field(2, own) + field(2, field(1, field(1, b"own"))) * 100))
            calls.reverse()
            with others_are_served(member, megabytes=700):
                with Connection(member.client, window=WINDOW_MAX, patience=60) as slow:
                    for stream, (path, body) in enumerate(calls):
                        assert slow.call(2 * stream + 1, path, body)
                    time.sleep(2)
                    begun = wait_for(lambda: versions(b"counter") + versions(b"own"), 60)
                    assert begun < 60, begun
                    slow.send(frame(WINDOW, 0, 0, number(WINDOW_MAX - 65535)))
                    sizes, done = {}, 0
                    for kind, flags, stream, payload in slow.frames(200):
                        if kind == DATA:
                            sizes[stream] = sizes.get(stream, 0) + len(payload)
                        done += kind == HEADERS and flags & END_STREAM
                        if done == len(calls):
                            break
            assert done == len(calls)
            for stream, (path, _) in enumerate(calls):
                if path in (DELETE, PUT):
                    assert sizes[2 * stream + 1] > len(value)
            assert versions(b"counter") == count and versions(b"own") == count
            assert all(versions(b"kept/%02d" % place) == 2 for place in range(count))


def test_waiting_writes_of_disconnected_clients_are_dropped(tmp_path):
    """A write that was not proposed before its client disconnected is not carried out. The memory of waiting writes is limited,
    too."""
    with harness.Member(tmp_path / "data") as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            for number in range(20):
                put(field(1, b"kept/%02d" % number) + field(2, b"v" * (1 << 20)), timeout=60)
            reads = b"".join(field(2, field(1, field(1, b"kept/%02d" % number))) for number in range(20))
            late = field(2, field(2, field(1, b"late") + field(2, b"w" * 15000))) + field(2, field(1, field(1, b"kept/00")))
            with others_are_served(member, megabytes=500):
                with Connection(member.client, window=WINDOW_MAX, patience=60) as slow:
                    for stream in range(1, 21, 2):
                        slow.call(stream, TXN, field(2, field(2, field(1, b"c") + field(2, b"x"))) + reads)
                    # From this size of unread responses on, further requests wait.
                    wait_for(lambda: bytes_sent(member) > 64 * MEGABYTE)
                    # Ninety megabytes of requests that have to wait.
                    refused = 0
                    for stream in range(21, 12021, 2):
                        assert slow.call(stream, TXN, late)
                    # The first refusals may take long on a busy machine.
                    for seconds, enough in ((60, 1001), (3, 6000)):
                        for kind, flags, stream, _ in slow.frames(seconds):
                            refused += bool(kind == HEADERS and flags & END_STREAM and stream > 21)
                            if refused >= enough:
                                break
                    assert 1000 < refused < 2500
            with grpc.insecure_channel(member.endpoint) as channel:
                answer = channel.unary_unary("/etcdserverpb.KV/Range")(field(1, b"late"), timeout=60)
                assert 2 not in dict_of(fields(answer))


def test_repeated_window_settings_do_no_harm(member):
    with others_are_served(member, megabytes=100):
        with Connection(member.client) as rude:
            for stream in range(1, 4001, 2):
                rude.send(frame(HEADERS, END_HEADERS, stream, head(WATCH)))
            for turn in range(20):
                if not rude.send((settings(window=1) + settings(window=1 << 20)) * 20):
                    break
                list(rude.frames(0.02))


# Clients that do not read


def test_unread_watches_keep_no_events_in_memory(member):
    """Clients that do not read their watches get the events from the store later. In memory, 500 events of 16 KB for 20 streams
    would take 160 MB."""
    with others_are_served(member, megabytes=80):
        crowd = [Connection(member.client, window=0) for _ in range(20)]
        # These clients cannot read that their watches are created, so the first put may come before that.
        first = member.put("unwatched", "") + 1
        for each in crowd:
            each.call(1, WATCH, field(1, field(1, b"watched") + field(3, first)), False)
        with grpc.insecure_channel(member.endpoint) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            for turn in range(500):
                put(field(1, b"watched") + field(2, b"%04d" % turn * 4096), timeout=60)
        # One client begins to read, and has missed no event.
        late = crowd[0]
        late.send(frame(WINDOW, 0, 0, number(1 << 28)) + frame(WINDOW, 0, 1, number(1 << 28)))
        received, deadline = b"", time.monotonic() + 60
        while b"0499" * 4096 not in received[-40_000:] and time.monotonic() < deadline:
            for kind, _, _, payload in late.frames(0.2):
                received += payload if kind == DATA else b""
        for turn in range(500):
            assert b"%04d" % turn * 4096 in received, turn
        for each in crowd:
            each.close()


def test_unread_snapshots_take_bounded_memory(member):
    with others_are_served(member, megabytes=64):
        crowd = [Connection(member.client, window=0) for _ in range(50)]
        for each in crowd:
            each.call(1, b"/etcdserverpb.Maintenance/Snapshot", b"")
        time.sleep(1.5)
        for each in crowd:
            each.close()


def test_requests_wait_while_their_responses_are_unread(member):
    """With a closed window, a client requests reflection, whose responses are large, and lease renewals."""
    question = message(field(4, b"etcdserverpb.KV"))
    reflection = b"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    for path, request in ((reflection, question), (b"/etcdserverpb.Lease/LeaseKeepAlive", message(field(1, 77)))):
        with others_are_served(member):
            with Connection(member.client, window=0, patience=60) as rude:
                # A client may use the whole window of a stream once it has acknowledged the settings.
                rude.send(frame(SETTINGS, ACK, 0) + frame(HEADERS, END_HEADERS, 1, head(path)))
                batch = frame(DATA, 0, 1, request * (16000 // len(request)))
                # It may send about a megabyte ahead.
                for _ in range(60):
                    assert rude.send(batch)
                assert all(kind != DATA or not payload for kind, _, _, payload in rude.frames(0.5))
                rude.send(frame(WINDOW, 0, 0, number(1 << 30)) + frame(WINDOW, 0, 1, number(1 << 30)))
                # The client reads on, and the requests that waited are handled.
                received = 0
                for kind, _, _, payload in rude.frames(60):
                    received += len(payload) if kind == DATA else 0
                    if received > 2 * MEGABYTE:
                        break
                assert received > 2 * MEGABYTE


def page_request(path):
    return b"GET %s HTTP/1.1\r\nHost: a\r\n\r\n" % path


@pytest.mark.parametrize("path", [b"/metrics", b"/health", b"/debug/vars", b"/readyz?verbose"])
def test_unread_pages_take_bounded_memory(member, path):
    """Pipelined requests on HTTP/1, and four thousand streams on HTTP/2."""
    with others_are_served(member, megabytes=150):
        with socket.socket() as rude:
            rude.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            rude.connect(("127.0.0.1", member.client))
            rude.settimeout(1)
            try:
                for _ in range(60):
                    rude.sendall(page_request(path) * 500)
            except TimeoutError:
                pass
            # The responses arrive in order once the client reads.
            rude.settimeout(60)
            reader = rude.makefile("rb")
            for _ in range(5):
                assert reader.readline().startswith(b"HTTP/1.1 200")
                size = 0
                while (line := reader.readline()) != b"\r\n":
                    if line.lower().startswith(b"content-length:"):
                        size = int(line.split(b":")[1])
                assert len(reader.read(size)) == size > 0
        with Connection(member.client, window=0) as rude:
            block = b"\x82\x86" + literal(b":path", path) + literal(b":authority", b"a")
            for first in range(1, 8001, 400):
                rude.send(b"".join(frame(HEADERS, END_HEADERS | END_STREAM, stream, block) for stream in range(first, first + 400, 2)))
            time.sleep(1)


@pytest.mark.parametrize("protocol", ["HTTP/1", "HTTP/2", "WebSocket"])
def test_unread_responses_of_the_gateway_take_bounded_memory(tmp_path, protocol):
    """Sixty responses would have 800 MB of JSON. The memory is free again when the clients have left."""
    body = b'{"key":"AA==","range_end":"AA=="}'
    with harness.Member(tmp_path / "data", extra=["--read-memory-budget", str(16 * MEGABYTE)]) as member:
        for key in range(10):
            member.put(f"{key}", "x" * MEGABYTE)
        # Gives the member the size of the pairs, with which it estimates the following responses.
        assert member.post("/v3/kv/range", {"key": "AA==", "range_end": "AA=="})[0] == 200
        with others_are_served(member, megabytes=300), contextlib.ExitStack() as clients:
            if protocol == "HTTP/2":
                block = b"\x83\x86" + literal(b":path", b"/v3/kv/range") + literal(b":authority", b"a")
                clients.enter_context(Connection(member.client, window=0)).send(b"".join(
                    frame(HEADERS, END_HEADERS, stream, block) + frame(DATA, END_STREAM, stream, body) for stream in range(1, 120, 2)))
            for _ in range(60 if protocol == "HTTP/1" else 0):
                rude = clients.enter_context(socket.create_connection(("127.0.0.1", member.client)))
                rude.sendall(b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
            for _ in range(60 if protocol == "WebSocket" else 0):
                clients.enter_context(WebSocket(member, "/v3/kv/range")).send(body)
            time.sleep(4)
        for _ in range(4):
            assert member.post("/v3/kv/range", {"key": "AA==", "range_end": "AA=="})[0] == 200


def test_unread_lease_renewals_take_bounded_memory(member):
    """One request to the JSON gateway contains 300,000 renewals, and its client reads no response."""
    body = b'{"ID":"7"}' * 300_000
    with others_are_served(member, megabytes=100):
        with socket.create_connection(("127.0.0.1", member.client), timeout=2) as rude:
            with contextlib.suppress(TimeoutError):
                rude.sendall(b"POST /v3/lease/keepalive HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
            time.sleep(1)
        with Connection(member.client, window=0) as rude:
            block = b"\x83\x86" + literal(b":path", b"/v3/lease/keepalive") + literal(b":authority", b"a")
            rude.send(frame(HEADERS, END_HEADERS, 1, block))
            for start in range(0, 900_000, 15_000):
                rude.send(frame(DATA, 0, 1, body[start:start + 15_000]))
            rude.send(frame(DATA, END_STREAM, 1))
            time.sleep(1)


def test_websocket_pings_wait_while_pongs_are_unread(member):
    with others_are_served(member):
        with WebSocket(member, "/v3/watch", timeout=60) as rude:
            rude.connection.settimeout(2)
            ping = b"\x89\xfd" + b"\0" * 4 + b"p" * 125
            with contextlib.suppress(TimeoutError):
                for _ in range(200):
                    rude.connection.sendall(ping * 2000)
                raise AssertionError("the member read fifty megabytes of pings and wrote as many pongs")


def test_peer_requests_wait_while_responses_are_unread(member):
    with others_are_served(member):
        with socket.create_connection(("127.0.0.1", member.peer), timeout=1) as rude:
            with contextlib.suppress(OSError):
                for _ in range(500):
                    rude.sendall(page_request(b"/members") * 5000)
                raise AssertionError("the member read ninety megabytes of requests whose responses nobody reads")


# Announced sizes, and requests that never end


def processor_seconds(member):
    fields = open(f"/proc/{member.process.pid}/stat").read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def test_announced_message_sizes_take_no_memory(tmp_path):
    """Twelve thousand messages of two megabytes, each cut after one byte, in an address space of twenty gigabytes."""
    with harness.Member(tmp_path / "data", wrapper=["prlimit", "--as=20000000000"]) as member:
        with others_are_served(member, megabytes=100):
            with Connection(member.client, patience=60) as rude:
                beginning = b"\0" + number(2_000_000) + b"\x0a"
                for first in range(1, 24001, 400):
                    assert rude.send(b"".join(
                        frame(HEADERS, END_HEADERS, stream, head(PUT)) + frame(DATA, 0, stream, beginning)
                        for stream in range(first, first + 400, 2)))
                time.sleep(0.5)


def test_incomplete_messages_take_bounded_memory(tmp_path):
    """Half a gigabyte of incomplete messages: some are kept, the others refused."""
    with harness.Member(tmp_path / "data") as member:
        with others_are_served(member, megabytes=600):
            with Connection(member.client, patience=60) as rude:
                piece = frame(DATA, 0, 0, b"x" * 16000)
                for stream in range(1, 1201, 2):
                    pieces = piece[:5] + number(stream) + piece[9:]
                    rude.send(frame(HEADERS, END_HEADERS, stream, head(PUT)) + frame(DATA, 0, stream, b"\0" + number(1_900_000)))
                    if not rude.send(pieces * 55):
                        break
                refused = 0
                for kind, flags, _, _ in rude.frames(60):
                    refused += kind == HEADERS and flags & END_STREAM
                    if refused > 200:
                        break
                assert refused > 200


def test_each_byte_of_a_json_stream_is_scanned_once(member):
    """Each byte is scanned only once. Scanning a megabyte again for each of a thousand pieces would take minutes."""
    start = b'{"create_request":{"key":"' + b"a" * MEGABYTE
    with others_are_served(member):
        before = processor_seconds(member)
        with socket.create_connection(("127.0.0.1", member.client), timeout=60) as rude:
            rude.sendall(
                b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n" % len(start) + start + b"\r\n")
            for _ in range(1000):
                rude.sendall(b"1\r\n}\r\n")
            rude.sendall(b'1\r\n"\r\n0\r\n\r\n')
            answer = b""
            while b"unexpected EOF" not in answer:
                piece = rude.recv(4096)
                assert piece, answer
                answer += piece
        assert processor_seconds(member) - before < 15


def test_idle_streams_take_no_processor_time(member):
    """This is also true while another call of the same connection has a deadline."""
    with Connection(member.client, patience=60) as idle:
        for first in range(1, 160_001, 1000):
            assert idle.send(b"".join(frame(HEADERS, END_HEADERS, stream, head(WATCH)) for stream in range(first, first + 1000, 2)))
        idle.send(frame(HEADERS, END_HEADERS, 200_001, head(WATCH, (b"grpc-timeout", b"1M"))) + frame(PING, 0, 0, b"1" * 8))
        assert any(kind == PING for kind, _, _, _ in idle.frames(60))

        def used():
            before = processor_seconds(member)
            time.sleep(3)
            return processor_seconds(member) - before

        # At first, the member may still be busy with the beginning of the calls.
        wait_for(lambda: is_idle(member))
        assert used() < 0.8


def test_progress_requests_do_not_check_all_watchers(member):
    """A progress request has seven bytes. It must not cost a check of all 40,000 watchers of its stream."""
    create, progress = message(field(1, field(1, b"idle"))), message(field(3, b""))
    with others_are_served(member, megabytes=200):
        with Connection(member.client, window=WINDOW_MAX, patience=60) as client:
            client.send(frame(WINDOW, 0, 0, number(WINDOW_MAX - 65535)) + frame(HEADERS, END_HEADERS, 1, head(WATCH)))
            received = bytearray()

            def ask(request, count):
                """Sends requests in batches of a thousand, and reads a response to each."""
                for _ in range(count // 1000):
                    assert client.send(frame(DATA, 0, 1, request * 1000))
                    missing = 1000
                    for kind, _, _, payload in client.frames(60):
                        received.extend(payload if kind == DATA else b"")
                        while len(received) >= 5 and len(received) >= 5 + int.from_bytes(received[1:5], "big"):
                            del received[:5 + int.from_bytes(received[1:5], "big")]
                            missing -= 1
                        if missing == 0:
                            break
                    assert missing == 0

            ask(create, 40_000)
            before = processor_seconds(member)
            ask(progress, 50_000)
            assert processor_seconds(member) - before < 5


# Connections


def descriptors(member):
    return len(os.listdir(f"/proc/{member.process.pid}/fd"))


def crowd_size(wanted):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = hard if hard != resource.RLIM_INFINITY else 1 << 20
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(limit, max(soft, 8192)), hard))
    return min(wanted, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 500)


@pytest.mark.parametrize("opening", [b"", PREFACE[:10], b"GET /v3/", b"\x16\x03\x01\x02", PREFACE + settings()],
    ids=["silent", "half a preface", "half a head", "half a handshake", "idle"])
def test_half_open_connections_do_no_harm(member, opening):
    before = descriptors(member)
    count = crowd_size(1000)
    with others_are_served(member, megabytes=100):
        crowd = [socket.create_connection(("127.0.0.1", member.client), timeout=60) for _ in range(count)]
        for each in crowd:
            each.sendall(opening)
        wait_for(lambda: descriptors(member) >= before + count * 9 // 10 or opening[:1] == b"\x16")
        for each in crowd:
            each.close()
    wait_for(lambda: descriptors(member) <= before + 20)


def test_a_flood_of_connections_does_no_harm(member):
    """3,000 clients connect at once, open a call each, and disconnect without ending it."""
    before, count = descriptors(member), crowd_size(3000)
    with others_are_served(member, megabytes=300):
        crowd = []
        for _ in range(count):
            each = Connection(member.client)
            each.call(1, WATCH, field(1, field(1, b"idle")), False)
            crowd.append(each)
        # `before` may still include sockets of the previous test.
        wait_for(lambda: descriptors(member) >= count)
        for each in crowd:
            each.close()
    wait_for(lambda: descriptors(member) <= before + 20)


def test_connections_beyond_the_descriptor_limit_wait(tmp_path):
    """Connections beyond the limit wait until others are closed. The member keeps enough descriptors for its own files."""
    wrapper = ["prlimit", "--nofile=400:400"]
    with harness.Member(tmp_path / "data", wrapper=wrapper) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            put(field(1, b"a") + field(2, b"b"), timeout=60)
            crowd = []
            for _ in range(500):
                each = socket.create_connection(("127.0.0.1", member.client), timeout=60)
                each.sendall(PREFACE + settings())
                crowd.append(each)
            time.sleep(0.5)
            assert descriptors(member) < 400
            put(field(1, b"a") + field(2, b"c" * 100_000), timeout=60)
            for each in crowd:
                each.close()
            wait_for(lambda: descriptors(member) < 100)
        status, body = member.post("/v3/kv/range", {"key": harness.b64("a")})
        assert status == 200 and body["kvs"][0]["version"] == "2"


def test_random_bytes_do_no_harm(member):
    with others_are_served(member):
        for seed in range(100):
            with socket.create_connection(("127.0.0.1", member.client), timeout=5) as rude:
                try:
                    rude.sendall((PREFACE if seed % 2 else b"") + os.urandom(4096))
                except OSError:
                    pass
