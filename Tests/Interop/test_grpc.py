"""Tests gRPC with the client library grpcio: streams, deadlines, compression, message sizes and status codes."""

import concurrent.futures
import hashlib

import grpc
import pytest

import harness
from cluster import Cluster
from support.rpc import dict_of, field, fields, refused, unary, varint


@pytest.fixture
def channel(member):
    with grpc.insecure_channel(member.endpoint, options=[("grpc.max_receive_message_length", -1)]) as channel:
        yield channel


def put(channel, key, value=b"v"):
    return unary(channel, "/etcdserverpb.KV/Put", field(1, key) + field(2, value))


def test_range_stream_returns_all_keys_in_parts(channel):
    keys = [b"key%05d" % number for number in range(3000)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: put(channel, key, b"x" * 600), keys))
    for limit in (0, 25, 5000):
        request = field(1, b"key") + field(2, b"kez") + (field(3, limit) if limit else b"")
        chunks = [dict_of(fields(message)) for message in channel.unary_stream("/etcdserverpb.KV/RangeStream")(request, timeout=20)]
        responses = [fields(chunk[1]) for chunk in chunks]
        found = [dict_of(fields(pair))[1] for response in responses for number, pair in response if number == 2]
        expected = keys[:limit] if limit else keys
        assert found == expected
        # Only the last response has the header, `count` and `more`.
        for response in responses[:-1]:
            assert {number for number, _ in response} == {2}
        last = dict_of(responses[-1])
        assert last[4] == 3000 and (3 in last) == (limit == 25) and 1 in last
        # A small result has one part.
        assert len([pair for number, pair in responses[0] if number == 2]) == (25 if limit == 25 else 10)
    stream = channel.unary_stream("/etcdserverpb.KV/RangeStream")
    code, text = refused(lambda: list(stream(field(1, b"a") + field(5, 2))))
    assert (code, text) == (grpc.StatusCode.UNIMPLEMENTED, "RangeStream does not support custom sort orders")


def test_errors_have_etcds_codes_and_texts(channel):
    assert refused(lambda: unary(channel, "/etcdserverpb.KV/Nothing")) == (
        grpc.StatusCode.UNIMPLEMENTED, "unknown method Nothing for service etcdserverpb.KV")
    assert refused(lambda: unary(channel, "/no.Such/Method")) == (grpc.StatusCode.UNIMPLEMENTED, "unknown service no.Such")
    assert refused(lambda: put(channel, b"")) == (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: key is not provided")
    code, text = refused(lambda: put(channel, b"k", b"x" * (1536 * 1024)))
    assert (code, text) == (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: request is too large")
    limit = 1536 * 1024 + 512 * 1024
    code, text = refused(lambda: put(channel, b"k", b"x" * limit))
    assert code == grpc.StatusCode.RESOURCE_EXHAUSTED and text.startswith("grpc: received message larger than max (")
    code, _ = refused(lambda: unary(channel, "/etcdserverpb.KV/Range", b"\xff\xff\xff"))
    assert code == grpc.StatusCode.INTERNAL


def test_large_values_are_stored_and_returned(channel):
    value = bytes(range(256)) * 5900
    put(channel, b"big", value)
    answer = unary(channel, "/etcdserverpb.KV/Range", field(1, b"big"))
    pair = dict_of(fields(dict_of(fields(answer))[2]))
    assert pair[5] == value


def test_compressed_requests_are_accepted(channel):
    unary(
        channel, "/etcdserverpb.KV/Put", field(1, b"zipped") + field(2, b"z" * 100_000),
        compression=grpc.Compression.Gzip)
    answer = unary(channel, "/etcdserverpb.KV/Range", field(1, b"zipped"))
    assert dict_of(fields(dict_of(fields(answer))[2]))[5] == b"z" * 100_000


def test_deadlines_and_cancellation_end_streams(channel):
    watch = channel.unary_stream("/grpc.health.v1.Health/Watch")
    answers = []
    for seconds in (0.3, 3, 30):
        # On a busy machine, a short time can be over before the first response.
        code, _ = refused(lambda: answers.extend(watch(b"", timeout=seconds)))
        assert code == grpc.StatusCode.DEADLINE_EXCEEDED
        if answers:
            break
    assert answers == [b"\x08\x01"]
    stream = watch(b"", timeout=10)
    next(stream)
    stream.cancel()
    put(channel, b"after", b"cancel")


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_the_health_service_reports_defragmentation(tmp_path, kind):
    """With StopGRPCServiceOnDefrag, clients learn from the health service that they should use another member meanwhile."""
    program = harness.go_program("etcd") if kind == "go" else None
    if harness.go_version(kind) < (3, 6):
        pytest.skip("the feature gate exists since 3.6")
    with harness.Member(tmp_path / "data", program=program, extra=["--feature-gates", "StopGRPCServiceOnDefrag=true"]) as member:
        member.put("a", "1")
        with grpc.insecure_channel(member.endpoint) as channel:
            statuses = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=20)
            assert next(statuses) == b"\x08\x01"
            unary(channel, "/etcdserverpb.Maintenance/Defragment")
            assert [next(statuses), next(statuses)] == [b"\x08\x02", b"\x08\x01"]
            assert unary(channel, "/grpc.health.v1.Health/Check") == b"\x08\x01"


def test_health_and_reflection_are_served(channel):
    assert unary(channel, "/grpc.health.v1.Health/Check") == b"\x08\x01"
    assert refused(lambda: unary(channel, "/grpc.health.v1.Health/Check", field(1, b"x")))[0] == grpc.StatusCode.NOT_FOUND
    for version in ("v1", "v1alpha"):
        call = channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
        answers = list(call(iter([field(7, b""), field(4, b"etcdserverpb.KV")]), timeout=10))
        names = [dict_of(fields(service))[1] for _, service in fields(dict_of(fields(answers[0]))[6])]
        assert b"etcdserverpb.KV" in names and b"grpc.health.v1.Health" in names
        assert b"RangeRequest" in dict_of(fields(answers[1]))[4]


def test_a_snapshot_ends_with_its_hash(channel):
    for number in range(50):
        put(channel, b"s%d" % number, b"x" * 20000)
    blobs, remaining = [], []
    for message in channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=20):
        parts = dict_of(fields(message))
        blobs.append(parts[3])
        remaining.append(parts.get(2, 0))
    data, trailer = b"".join(blobs[:-1]), blobs[-1]
    assert trailer == hashlib.sha256(data).digest()
    assert remaining[0] == len(data) - len(blobs[0]) and remaining[-1] == 0
    assert all(len(blob) <= 32 * 1024 for blob in blobs)


def test_simultaneous_puts_get_different_revisions(channel):
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        revisions = list(pool.map(lambda n: dict_of(fields(dict_of(fields(put(channel, b"m%d" % n)))[1]))[3], range(500)))
    assert sorted(revisions) == list(range(2, 502))


def test_a_stop_ends_open_streams(member):
    with grpc.insecure_channel(member.endpoint) as channel:
        stream = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=20)
        next(stream)
        put(channel, b"last", b"1")
        member.stop()
        code, _ = refused(lambda: next(stream))
        assert code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)


def half_closed(channel, path, requests, timeout=10):
    """The responses of a stream whose client ends its side after these requests, and the stream's status."""
    call = channel.stream_stream(path)(iter(requests), timeout=timeout)
    answers = []
    try:
        answers.extend(call)
    except grpc.RpcError:
        pass
    return answers, call.code()


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_half_closed_streams_get_all_renewals(tmp_path, kind):
    """The client ends its side of the stream right after the requests. A follower still gets each response from the leader, and
    only then ends the stream."""
    with Cluster(tmp_path, (kind,) * 3) as cluster:
        status, lease = cluster.members[0].post("/v3/lease/grant", {"TTL": "100"})
        assert status == 200, lease
        renewal = field(1, int(lease["ID"]))
        for member in cluster.members:
            with grpc.insecure_channel(member.endpoint) as channel:
                for count in (1, 5):
                    answers, code = half_closed(channel, "/etcdserverpb.Lease/LeaseKeepAlive", [renewal] * count)
                    assert code == grpc.StatusCode.OK
                    assert [dict(fields(answer)).get(3) for answer in answers] == [100] * count
                answers, code = half_closed(channel, "/etcdserverpb.Lease/LeaseKeepAlive", [field(1, 12345), renewal])
                assert [dict(fields(answer)).get(3) for answer in answers] == [None, 100]
                assert half_closed(channel, "/etcdserverpb.Lease/LeaseKeepAlive", []) == ([], grpc.StatusCode.OK)


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_half_closed_watches_continue(tmp_path, kind):
    program = harness.go_program("etcd") if kind == "go" else None
    with harness.Member(tmp_path / "data", program=program) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            call = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([field(1, field(1, b"k"))]), timeout=10)
            assert dict(fields(next(call))).get(3) == 1, "created"
            member.put("k", "v")
            assert 11 in dict(fields(next(call))), "an event"
            call.cancel()
            answers, code = half_closed(channel, "/etcdserverpb.Watch/Watch", [], timeout=1)
            assert answers == [] and (code == grpc.StatusCode.DEADLINE_EXCEEDED or (kind == "go" and code == grpc.StatusCode.UNKNOWN))


def test_undecodable_messages_are_refused(channel):
    """The error has one text for unary calls, and another one for streams."""
    assert "error unmarshalling request" in refused(lambda: unary(channel, "/etcdserverpb.KV/Range", b"\xff"))[1]
    for path in ("KV/RangeStream", "Watch/Watch", "Lease/LeaseKeepAlive"):
        stream = channel.stream_stream(f"/etcdserverpb.{path}")
        code, details = refused(lambda: list(stream(iter([b"\xff"]), timeout=10)))
        assert code is grpc.StatusCode.INTERNAL
        assert details.replace("\xa0", " ") == (
            "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data")


def test_a_negative_limit_is_ignored(channel):
    for number in range(30):
        put(channel, b"n%02d" % number)
    request = field(1, b"n") + field(2, b"o") + varint(3 << 3) + varint((1 << 64) - 1)
    (piece,) = channel.unary_stream("/etcdserverpb.KV/RangeStream")(request, timeout=10)
    assert len([number for number, _ in fields(fields(piece)[0][1]) if number == 2]) == 30


def test_a_stream_with_a_sort_target_has_each_key_once(channel):
    keys = [b"s%03d" % (number * 37 % 200) for number in range(200)]
    for key in keys:
        put(channel, key, b"x" * 10_000)
    by_modification = field(1, b"s") + field(2, b"t") + field(6, 3)
    pieces = channel.unary_stream("/etcdserverpb.KV/RangeStream")(by_modification, timeout=10)
    assert [dict_of(fields(pair))[1] for piece in pieces for number, pair in fields(fields(piece)[0][1]) if number == 2] == keys


def test_move_leader_and_status_responses_match_go(member, channel):
    """`MoveLeader` to the current leader returns an empty message, without a header. `Status` shows the ID of the member that has
    an alarm, but not if the ID is 0."""
    leader = dict(fields(unary(channel, "/etcdserverpb.Maintenance/Status")))[4]
    assert unary(channel, "/etcdserverpb.Maintenance/MoveLeader", field(1, leader)) == b""
    unary(channel, "/etcdserverpb.Maintenance/Alarm", field(1, 1) + field(3, 1))
    unary(channel, "/etcdserverpb.Maintenance/Alarm", field(1, 1) + field(2, 7) + field(3, 2))
    status = fields(unary(channel, "/etcdserverpb.Maintenance/Status"))
    assert sorted(value for number, value in status if number == 8) == [b"alarm:NOSPACE", b"memberID:7 alarm:CORRUPT"]
