"""Lists and events of any size pass through a member with little memory, over every protocol."""

import contextlib
import http.client
import json
import queue
import socket
import subprocess
import time
from pathlib import Path

import grpc
import pytest

import frames
import harness
from confined.groups import MIB, ConfinedCluster, needs_groups
from harness import b64
from support.rpc import dict_of, field, fields, unary
from websocket import WebSocket

pytestmark = needs_groups
RANGE, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch"
PREFIX, JSON_PREFIX = field(1, b"/") + field(2, b"0"), {"key": b64("/"), "range_end": b64("0")}


@pytest.fixture
def member(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        yield cluster.members[0]


def connect(member):
    return grpc.insecure_channel(member.endpoint, [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)])


def value(number):
    return b"%04d" % number * 125_000


def fill(member, count):
    """Each value has half a megabyte."""
    with connect(member) as channel:
        for number in range(count):
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"/%04d" % number) + field(2, value(number)), timeout=60)


def delete_all(member):
    status, body = member.post("/v3/kv/deleterange", JSON_PREFIX)
    assert status == 200
    return body["header"]["revision"]


def open_post(member, path, body):
    connection = http.client.HTTPConnection(member.endpoint, timeout=60)
    connection.request("POST", path, json.dumps(body))
    response = connection.getresponse()
    assert response.status == 200
    return response


def watch(channel, request):
    requests = queue.Queue()
    requests.put(field(1, request))
    responses = channel.stream_stream(WATCH)(iter(requests.get, None), timeout=120)
    assert dict_of(fields(next(responses)))[3] == 1
    return responses


@pytest.mark.parametrize("count", [300, pytest.param(2000, marks=pytest.mark.long)])
def test_a_list_that_exceeds_the_limit_is_sent(member, count):
    fill(member, count)
    with connect(member) as channel:
        *pairs, total = fields(unary(channel, RANGE, PREFIX, timeout=120))[1:]
    assert total == (4, count) and len(pairs) == count
    assert all(dict_of(fields(pair))[5] == value(number) for number, (_, pair) in enumerate(pairs))
    listed = json.load(open_post(member, "/v3/kv/range", {**JSON_PREFIX, "limit": 280, "sort_order": "DESCEND"}))
    assert [pair["value"] for pair in listed["kvs"]] == [b64(value(count - 1 - number)) for number in range(280)]
    assert (listed["more"], listed["count"]) == (True, str(count))


def test_pieces_have_the_bytes_of_a_whole_response(member):
    """A response that is sorted by revision is built whole."""
    fill(member, 16)
    with connect(member) as channel:
        assert unary(channel, RANGE, PREFIX) == unary(channel, RANGE, PREFIX + field(6, 3))
    whole = open_post(member, "/v3/kv/range", {**JSON_PREFIX, "sort_target": "MOD"}).read()
    assert open_post(member, "/v3/kv/range", JSON_PREFIX).read() == whole
    for version in ["--http1.0", "--http2-prior-knowledge"]:
        words = ["curl", "-sS", version, "-d", json.dumps(JSON_PREFIX), f"http://{member.endpoint}/v3/kv/range"]
        assert subprocess.run(words, capture_output=True, check=True, timeout=60).stdout == whole
    with WebSocket(member, "/v3/kv/range") as client:
        client.send(JSON_PREFIX)
        assert client.json() == json.loads(whole)


def test_a_revision_that_exceeds_the_limit_reaches_its_watchers(member):
    fill(member, 280)
    create = {"create_request": {**JSON_PREFIX, "prev_kv": True}}
    with connect(member) as channel, WebSocket(member, "/v3/watch", timeout=60) as client:
        whole, in_fragments = watch(channel, PREFIX + field(6, 1)), watch(channel, PREFIX + field(6, 1) + field(8, 1))
        lines = open_post(member, "/v3/watch", create)
        client.send(create)
        assert json.loads(lines.readline()) == client.json()
        delete_all(member)
        member.put("/after", "v")
        events = [event for number, event in fields(next(whole)) if number == 11]
        assert [dict_of(fields(dict_of(fields(event))[3]))[5] for event in events] == [value(number) for number in range(280)]
        assert b"/after" in next(whole)
        fragments = [fields(next(in_fragments))]
        while (7, 1) in fragments[-1]:
            fragments.append(fields(next(in_fragments)))
        assert len(fragments) > 50 and [event for each in fragments for number, event in each if number == 11] == events
        result = json.loads(lines.readline())
        assert [event["prev_kv"]["value"] for event in result["result"]["events"]] == [b64(value(number)) for number in range(280)]
        assert client.json() == result and client.json() == json.loads(lines.readline())


def test_many_watchers_get_a_delete_of_many_keys(member):
    with connect(member) as channel:
        for first in range(0, 50_000, 125):
            puts = b"".join(field(2, field(2, field(1, b"/%06d" % number))) for number in range(first, first + 125))
            unary(channel, "/etcdserverpb.KV/Txn", puts)
        with frames.Connection(member.client) as stalled:
            for stream in range(1, 1000, 2):
                assert stalled.call(stream, WATCH.encode(), field(1, PREFIX), False)
            harness.wait_for(lambda: "etcd_debugging_mvcc_watcher_total 500" in member.get("/metrics")[1]["text"])
            responses = watch(channel, PREFIX)
            delete_all(member)
            member.put("other", "v")
        assert sum(number == 11 for number, _ in fields(next(responses))) == 50_000


def test_clients_that_stop_reading_keep_little_in_their_sockets(member):
    with contextlib.ExitStack() as clients, connect(member) as channel:
        for _ in range(50):
            client = clients.enter_context(frames.Connection(member.client, window=frames.WINDOW_MAX))
            client.send(frames.frame(frames.WINDOW, 0, 0, frames.number(1 << 30)))
            assert client.call(1, WATCH.encode(), field(1, PREFIX), False)
        harness.wait_for(lambda: "etcd_debugging_mvcc_watcher_total 50" in member.get("/metrics")[1]["text"])
        for _ in range(45):
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"/key") + field(2, b"v" * 100_000), timeout=60)
        assert 0 < member.socket_bytes() < 16 * MIB


def begin_list(member):
    """Returns a connection that has the first 64 KB of the list, and has granted no more."""
    client = frames.Connection(member.client)
    client.call(1, RANGE.encode(), PREFIX)
    assert any(kind == frames.DATA for kind, *_ in client.frames(30))
    return client


def test_a_compaction_leaves_a_list_that_has_begun_whole(member):
    fill(member, 60)
    response = open_post(member, "/v3/kv/range", JSON_PREFIX)
    delete_all(member)
    assert member.post("/v3/kv/compaction", {"revision": member.put("other", "v")})[0] == 200
    assert "compacted" in member.post("/v3/kv/range", {**JSON_PREFIX, "revision": 61})[1]["message"]
    time.sleep(1)
    assert [pair["value"] for pair in json.load(response)["kvs"]] == [b64(value(number)) for number in range(60)]


@pytest.mark.long
def test_a_compaction_closes_the_connections_of_stalled_lists_after_a_minute(member):
    fill(member, 60)
    with begin_list(member) as client:
        response = open_post(member, "/v3/kv/range", JSON_PREFIX)
        compaction = json.dumps({"revision": member.put("other", "v"), "physical": True}).encode()
        assert member.request("/v3/kv/compaction", compaction, timeout=100)[0] == 200
        assert frames.HEADERS not in [kind for kind, *_ in client.frames(30)] and client.is_over
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            response.read()
    harness.wait_for(lambda: '"queue":"stream_pieces"' in member.log())


def test_a_deadline_within_a_list_ends_only_that_call(member):
    fill(member, 20)
    with frames.Connection(member.client) as client:
        client.call(1, RANGE.encode(), PREFIX, True, (b"grpc-timeout", b"2S"))
        assert next(payload for kind, _, _, payload in client.frames(30) if kind == frames.RESET) == frames.number(8)
        client.call(3, RANGE.encode(), field(1, b"none"))
        assert any(stream == 3 for _, _, stream, _ in client.frames(30))


def test_a_client_that_stops_reading_keeps_little_in_its_socket(member):
    fill(member, 20)
    with socket.create_connection(("127.0.0.1", member.client)) as client:
        body = json.dumps(JSON_PREFIX)
        client.sendall(f"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        ends = f":{member.client:04X} 0100007F:{client.getsockname()[1]:04X} "

        def unsent():
            return sum(int(line.split()[4].split(":")[0], 16) for line in Path("/proc/net/tcp").read_text().splitlines() if ends in line)

        harness.wait_for(unsent)
        time.sleep(0.5)
        assert unsent() < MIB / 4
