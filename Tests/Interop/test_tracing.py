"""Tests distributed tracing: the spans that a collector gets, the traces they belong to, and members whose collector fails."""

import json
import time

import grpc
import pytest

import harness
from collector import Collector, silent_port
from harness import b64
from support.rpc import field, unary
from test_watch import Watch

TRACE, PARENT = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
KEPT = [("traceparent", f"00-{TRACE}-{PARENT}-01"), ("tracestate", "vendor=x")]
DROPPED = [("traceparent", f"00-{TRACE}-{PARENT}-00")]
CALLS = ("go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc", "0.68.0")
MEMBER = ("go.etcd.io/etcd", "")


def traced(tmp_path, collector, *more, rate=1_000_000, **options):
    extra = [
        "--enable-distributed-tracing", "--distributed-tracing-address", collector,
        "--distributed-tracing-sampling-rate", str(rate), *more]
    return harness.Member(tmp_path / "data", extra=extra, **options)


def child(collector, span, name, seconds=40):
    """Waits for the span with this name inside the span of a call."""
    deadline = time.monotonic() + seconds
    while True:
        for found in collector.named(name):
            if found.parent_id == span.span_id:
                assert found.trace_id == span.trace_id and found.kind == 1 and found.scope == MEMBER
                assert span.begun <= found.begun <= found.ended <= span.ended
                return found
        assert time.monotonic() < deadline, name
        time.sleep(0.05)


def test_spans_describe_calls_and_their_requests(tmp_path):
    before = time.time_ns()
    environment = {"OTEL_RESOURCE_ATTRIBUTES": "region=north%20east,service.name=other"}
    with Collector() as collector, traced(
            tmp_path, collector.address, "--distributed-tracing-service-name", "keys",
            "--distributed-tracing-instance-id", "one", environment=environment) as member:
        assert '"distributed tracing setup enabled"' in member.log()
        with grpc.insecure_channel(member.endpoint) as channel:
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"k\xff") + field(2, b"v"))
            unary(channel, "/etcdserverpb.KV/Range", field(1, b"k") + field(2, b"l") + field(3, 7) + field(8, 1))
            unary(channel, "/etcdserverpb.KV/DeleteRange", field(1, b"x") + field(2, b"y"))
            lease = unary(channel, "/etcdserverpb.Lease/LeaseGrant", field(1, 100) + field(2, 7))
            assert lease
            unary(
                channel, "/etcdserverpb.KV/Txn",
                field(1, field(1, 2) + field(3, b"c")) + field(2, field(2, field(1, b"p") + field(2, b"v") + field(3, 7))))
            unary(channel, "/etcdserverpb.KV/Txn", field(2, field(1, field(1, b"r"))))
            unary(channel, "/etcdserverpb.Lease/LeaseRevoke", field(1, 7))
            unary(channel, "/etcdserverpb.KV/Compact", field(1, 2) + field(2, 1))
            list(channel.unary_stream("/etcdserverpb.KV/RangeStream")(field(1, b"k"), timeout=10))
            for request, code in ((b"", grpc.StatusCode.INVALID_ARGUMENT), (field(1, b"k") + field(4, 999), grpc.StatusCode.OUT_OF_RANGE)):
                with pytest.raises(grpc.RpcError) as refusal:
                    unary(channel, "/etcdserverpb.KV/Range", request)
                assert refusal.value.code() == code
            with pytest.raises(grpc.RpcError):
                unary(channel, "/etcdserverpb.KV/Nothing")
            with pytest.raises(grpc.RpcError):
                unary(channel, "/etcdserverpb.KV/Put", field(1, b"large") + field(2, b"x" * (1700 << 10)))
            unary(channel, "/grpc.health.v1.Health/Check")
        put, large = collector.wait("etcdserverpb.KV/Put", 2)
        # The request did not get into the log, and its span has the error as an event.
        assert child(collector, large, "put").events == [{"exception.message": "etcdserver: request is too large"}]
        assert put.kind == 2 and put.scope == CALLS and put.status == (0, "") and put.parent_id == b""
        assert put.attributes == {
            "rpc.method": "etcdserverpb.KV/Put", "rpc.system.name": "grpc", "server.address": "127.0.0.1",
            "server.port": member.client, "rpc.response.status_code": "OK"}
        assert put.resource == {"service.name": "keys", "service.instance.id": "one", "region": "north east"}
        assert before <= put.begun < put.ended <= time.time_ns() and put.flags == 0x101
        assert child(collector, put, "put").attributes == {"key": "k\ufffd"}
        ranges = collector.wait("etcdserverpb.KV/Range", 3)
        assert child(collector, ranges[0], "range").attributes == {
            "range_begin": "k", "range_end": "l", "rev": 0, "limit": 7, "count_only": False, "keys_only": True}
        # An invalid request has no inner span. Both errors are the client's, so the status of the spans is no error.
        assert [span.attributes["rpc.response.status_code"] for span in ranges[1:]] == ["INVALID_ARGUMENT", "OUT_OF_RANGE"]
        assert [span.status for span in ranges[1:]] == [(0, ""), (0, "")]
        assert len(collector.wait("range", 2)) == 2 and child(collector, ranges[2], "range").attributes["rev"] == 999
        (delete,) = collector.wait("etcdserverpb.KV/DeleteRange")
        assert child(collector, delete, "delete_range").attributes == {"range_begin": "x", "range_end": "y"}
        (write, read) = collector.wait("etcdserverpb.KV/Txn", 2)
        assert child(collector, write, "txn").attributes == {
            "compare_first_key": "c", "success_first_key": "p", "success_first_type": "put", "success_first_lease": 7,
            "compare_len": 1, "success_len": 1, "failure_len": 0, "read_only": False}
        assert child(collector, read, "txn").attributes == {
            "compare_first_key": "", "success_first_key": "r", "success_first_type": "range", "success_first_lease": -1,
            "compare_len": 0, "success_len": 1, "failure_len": 0, "read_only": True}
        for service, name, attributes in (
                ("Lease/LeaseGrant", "lease_grant", {"id": 7, "ttl": 100}),
                ("Lease/LeaseRevoke", "lease_revoke", {"id": 7}),
                ("KV/Compact", "compact", {"rev": 2, "is_physical": True}),
                ("KV/RangeStream", "range_streaming", {
                    "range_begin": "k", "range_end": "", "rev": 0, "limit": 0, "count_only": False})):
            (span,) = collector.wait(f"etcdserverpb.{service}")
            assert child(collector, span, name).attributes == attributes
        assert collector.wait("grpc.health.v1.Health/Check")
        assert not [span for span in collector.spans if "Nothing" in span.name]
        assert len({span.span_id for span in collector.spans}) == len(collector.spans)


def test_only_calls_sampled_by_the_client_are_traced(tmp_path):
    """With a sampling rate of 0, a call is traced only if its client has marked it as sampled."""
    with Collector() as collector, traced(tmp_path, collector.address, rate=0) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            request = field(1, b"k")
            unary(channel, "/etcdserverpb.KV/Range", request)
            unary(channel, "/etcdserverpb.KV/Range", request, metadata=DROPPED)
            unary(channel, "/etcdserverpb.KV/Range", request, metadata=[("traceparent", "00-nonsense-01")])
            unary(channel, "/etcdserverpb.KV/Range", request, metadata=KEPT + [("baggage", "user=1")])
            unary(channel, "/etcdserverpb.KV/Range", request)
        # The gateway passes on only header fields with its prefix.
        body = json.dumps({"key": b64("k")}).encode()
        for prefix in ("", "Grpc-Metadata-"):
            headers = {prefix + name: value.replace(PARENT, "00000000000000aa") for name, value in KEPT}
            assert member.request("/v3/kv/range", body, headers)[0] == 200
        calls = collector.wait("etcdserverpb.KV/Range", 2)
        assert [(span.trace_id, span.parent_id, span.state) for span in calls] == [
            (TRACE, PARENT, "vendor=x"), (TRACE, "00000000000000aa", "vendor=x")]
        assert all(span.flags == 0x301 for span in calls)
        for span in calls:
            part = child(collector, span, "range")
            assert part.state == "vendor=x" and part.flags == 0x101
        assert calls[1].attributes["server.port"] == member.client
        time.sleep(0.5)
        assert len(collector.spans) == 4


def test_streams_and_watches_have_spans(tmp_path):
    with Collector() as collector, traced(tmp_path, collector.address) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            unary(channel, "/etcdserverpb.Lease/LeaseGrant", field(1, 100) + field(2, 7))
            renewals = channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter([field(1, 7), field(1, 8)]), timeout=10)
            assert len(list(renewals)) == 2
            watch = Watch(channel)
            watch.create(b"a", end=b"b")
            watch.create(b"c")
            watch.cancel(0)
            (alive,) = collector.wait("etcdserverpb.Lease/LeaseKeepAlive")
            assert alive.attributes["rpc.response.status_code"] == "OK"
            assert sorted(span.attributes["id"] for span in collector.wait("lease_renew", 2)) == [7, 8]
            # The span of the cancelled watch has ended, that of its stream has not.
            (cancelled,) = collector.wait("watch")
            assert cancelled.attributes == {
                "key": "a", "range_end": "b", "start_rev": 0, "progress_notify": False, "prev_kv": False, "fragment": False}
            assert not collector.named("etcdserverpb.Watch/Watch")
            watch.close()
        (stream,) = collector.wait("etcdserverpb.Watch/Watch")
        assert stream.attributes["rpc.response.status_code"] == "CANCELLED" and stream.status == (0, "")
        watches = collector.wait("watch", 2)
        assert {span.parent_id for span in watches} == {stream.span_id} and watches[1].attributes["key"] == "c"
        assert watches[0].ended < watches[1].ended


def test_remaining_spans_are_sent_at_a_stop(tmp_path):
    # With this flag, the request timeout is 25 s. The stop must be faster, because it does not wait for the watch.
    with Collector() as collector, traced(tmp_path, collector.address, "--election-timeout", "10000") as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"k"))
            watch = Watch(channel)
            watch.create(b"a")
            watch.wait(lambda watch: watch.messages)
            assert member.stop(15) in (0, -15)
        assert collector.named("etcdserverpb.KV/Put") and collector.named("put")
        # The server has ended the stream, which counts as its own error.
        (stream,) = collector.named("etcdserverpb.Watch/Watch")
        assert stream.status == (2, "etcdserver: server stopped")
        assert stream.attributes["rpc.response.status_code"] == "UNAVAILABLE"


def warnings(member):
    return [line for line in member.log().splitlines() if "failed to export traces" in line]


@pytest.mark.parametrize("kind", ["down", "silent", "refusing"])
def test_requests_do_not_wait_for_the_collector(tmp_path, kind):
    collector = Collector()
    with silent_port() as silent:
        address = f"127.0.0.1:{silent}" if kind == "silent" else collector.address
        if kind == "refusing":
            collector.answer = lambda context: context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no")
            collector.__enter__()
        member = traced(tmp_path, address)
        with member:
            with grpc.insecure_channel(member.endpoint) as channel:
                put = channel.unary_unary("/etcdserverpb.KV/Put")
                # More spans than the member keeps.
                for number in range(3000):
                    put(field(1, b"%d" % (number % 7)) + field(2, b"v"), timeout=10)
                deadline = time.monotonic() + 60
                while not warnings(member):
                    assert time.monotonic() < deadline, member.log_tail()
                    # The member waits for the collector up to 10 s.
                    put(field(1, b"k"), timeout=7)
                    time.sleep(0.2)
            assert member.get("/health")[1]["health"] == "true"
            begun = time.monotonic()
            assert member.stop() in (0, -15)
            # It waits for the last spans up to 2 s.
            assert time.monotonic() - begun < 9
    assert len(warnings(member)) == 1, warnings(member)
    if kind == "refusing":
        assert "no" in json.loads(warnings(member)[0])["error"]
        collector.__exit__()


def test_refused_spans_are_sent_again(tmp_path):
    with Collector() as collector, traced(tmp_path, collector.address) as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"first"))
            collector.wait("put")
            # The collector refuses one batch with a status that allows the member to send it again.
            refusals = []

            def answer(context):
                if not refusals:
                    refusals.append(1)
                    context.abort(grpc.StatusCode.UNAVAILABLE, "busy")
                return b""

            collector.answer = answer
            unary(channel, "/etcdserverpb.KV/Put", field(1, b"second"))
            assert collector.wait("put", 2)[1].attributes == {"key": "second"}
            assert refusals and not warnings(member)


def code(span):
    """The status code of a call. Older releases record its number instead of its name."""
    number = span.attributes.get("rpc.grpc.status_code")
    return span.attributes.get("rpc.response.status_code") or next(
        code.name for code in grpc.StatusCode if code.value[0] == number)


def test_spans_match_go(tmp_path):
    """Go 3.5.1 has other attributes, and no spans inside calls, so only common parts are compared."""
    names = {}
    for kind in ("ours", "go"):
        prefix = harness.flag("", kind)
        program = harness.go_program("etcd") if kind == "go" else None
        with Collector() as collector:
            extra = [f"{prefix}enable-distributed-tracing", f"{prefix}distributed-tracing-address", collector.address,
                     f"{prefix}distributed-tracing-service-name", "s", f"{prefix}distributed-tracing-instance-id", "i"]
            if harness.go_version(kind) >= (3, 6):
                extra += ["--distributed-tracing-sampling-rate", "1000000"]
            with harness.Member(tmp_path / kind, program=program, extra=extra) as member:
                with grpc.insecure_channel(member.endpoint) as channel:
                    unary(channel, "/etcdserverpb.KV/Put", field(1, b"k"), metadata=KEPT)
                    unary(channel, "/etcdserverpb.KV/Range", field(1, b"k"), metadata=KEPT)
                    with pytest.raises(grpc.RpcError):
                        unary(channel, "/etcdserverpb.KV/Range", metadata=KEPT)
                    unary(channel, "/etcdserverpb.Cluster/MemberList", metadata=KEPT)
                    with pytest.raises(grpc.RpcError):
                        unary(channel, "/etcdserverpb.Lease/LeaseRevoke", field(1, 7), metadata=KEPT)
                    renewals = channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
                    assert len(list(renewals(iter([field(1, 7)]), timeout=10, metadata=KEPT))) == 1
                    watch = Watch(channel, metadata=KEPT)
                    watch.create(b"a")
                    watch.wait(lambda watch: watch.messages)
                    watch.close()
                    member.put("k", "v")
                    collector.wait("etcdserverpb.KV/Put", 2)

                    def calls():
                        """A span may end and arrive after that of the next call."""
                        with collector.lock:
                            spans = [span for span in collector.spans if span.kind == 2 and span.parent_id == PARENT]
                        return sorted(spans, key=lambda span: span.begun)

                    harness.wait_for(lambda: len(calls()) >= 7, 60)
                spans = calls()
                names[kind] = [(span.name, code(span), span.trace_id, span.state, span.resource) for span in spans]
    assert names["ours"] == names["go"]
    assert [line[1] for line in names["ours"]] == ["OK", "OK", "INVALID_ARGUMENT", "OK", "NOT_FOUND", "OK", "CANCELLED"]
    assert names["ours"][0][4] == {"service.name": "s", "service.instance.id": "i"}
