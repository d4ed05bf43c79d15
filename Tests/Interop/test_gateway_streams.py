"""Tests streams through the JSON gateway, over HTTP/1 and WebSockets, and ports that are shared or serve only some protocols."""

import contextlib
import json
import re
import socket
import threading
import time

import grpc
import pytest

import harness
from harness import b64
from test_connections import resident
from support.rpc import field
from websocket import WebSocket


@pytest.fixture(scope="module", params=["ours", "go"])
def either(request, tmp_path_factory):
    program = None if request.param == "ours" else harness.go_program("etcd")
    with harness.Member(tmp_path_factory.mktemp("gateway") / "data", program=program) as member:
        yield member


def test_watch_over_a_websocket(either):
    with WebSocket(either, "/v3/watch") as watch:
        assert watch.status == 101
        watch.send({"create_request": {"key": b64("ws"), "range_end": b64("wt")}})
        assert watch.json()["result"]["created"] is True
        watch.send({"create_request": {"key": b64("other"), "watch_id": "7"}})
        assert watch.json()["result"]["watch_id"] == "7"
        revision = either.put("ws/1", "one")
        event = watch.json()["result"]["events"][0]["kv"]
        assert (event["key"], event["value"], event["mod_revision"]) == (b64("ws/1"), b64("one"), str(revision))
        watch.send({"cancel_request": {"watch_id": "7"}})
        cancelled = watch.json()["result"]
        assert cancelled["canceled"] is True and cancelled["watch_id"] == "7"


def test_a_unary_call_over_a_websocket_gets_one_response(member):
    """Go waits for the end of the request, which never comes on a WebSocket whose client waits for the response."""
    with WebSocket(member, "/v3/kv/put") as call:
        call.send({"key": b64("by websocket"), "value": b64("1")})
        assert "header" in call.json()
        assert call.receive()[0] in (None, 8), "the connection ends with the answer"
    with WebSocket(member, "/v3/kv/put") as call:
        call.send({"key": b64(""), "value": b64("1")})
        assert call.json()["message"] == "etcdserver: key is not provided"


def test_keepalives_over_a_websocket(either):
    _, lease = either.post("/v3/lease/grant", {"TTL": "100"})
    with WebSocket(either, "/v3/lease/keepalive") as stream:
        for _ in range(3):
            stream.send({"ID": lease["ID"]})
            assert stream.json()["result"]["TTL"] == "100"


def test_websockets_take_tokens_from_subprotocol_or_cookie(member):
    """Browsers can set no other header fields for a WebSocket. Go 3.5.1 refuses the token, because it takes the word Bearer
    for a part of it."""
    harness.etcdctl(member, "user", "add", "root:pw")
    harness.etcdctl(member, "auth", "enable")
    token = member.post("/v3/auth/authenticate", {"name": "root", "password": "pw"})[1]["token"]
    for fields in ([f"Sec-WebSocket-Protocol: Bearer, {token}"], [f"Cookie: a=b; token={token}"]):
        with WebSocket(member, "/v3/watch", fields) as watch:
            assert watch.status == 101 and ("Cookie" in fields[0] or watch.fields["sec-websocket-protocol"] == "Bearer")
            watch.send({"create_request": {"key": b64("k")}})
            created = watch.json()["result"]
            assert created["created"] is True and "canceled" not in created
        with WebSocket(member, "/v3/kv/put", fields) as call:
            call.send({"key": b64("k"), "value": b64("v")})
            assert "header" in call.json()
    for fields in ([], ["Sec-WebSocket-Protocol: Bearer, nonsense.1"], ["Cookie: token=nonsense.1"]):
        with WebSocket(member, "/v3/watch", fields) as watch:
            watch.send({"create_request": {"key": b64("k")}})
            answer = watch.json()
            assert "error" in answer or answer["result"]["canceled"] is True


def test_websocket_messages_have_a_size_limit(member):
    with WebSocket(member, "/v3/watch") as watch:
        try:
            # Endless fragments of one message, in total more than any request may have.
            watch.send(b"[", opcode=1, final=False)
            piece = b"1," * (256 << 10)
            for _ in range(64):
                watch.send(piece, opcode=0, final=False)
            closed = watch.receive()[0] in (None, 8)
        except OSError:
            closed = True
    assert closed
    member.put("k", "others are served")
    assert resident(member) < 200 << 20


def chunk(text):
    return f"{len(text):x}\r\n{text}\r\n".encode()


def test_a_body_may_contain_several_requests(either):
    """Each request in a body gets a response. On HTTP/1, Go's gateway supports streams of requests only in this way."""
    _, lease = either.post("/v3/lease/grant", {"TTL": "100"})
    one = json.dumps({"ID": lease["ID"]})
    for body in (one, one + "\n" + one, one + one + one):
        with socket.create_connection(("127.0.0.1", either.client), timeout=10) as connection:
            connection.sendall((
                f"POST /v3/lease/keepalive HTTP/1.1\r\nHost: {either.endpoint}\r\nConnection: close\r\n"
                f"Content-Length: {len(body)}\r\n\r\n{body}").encode())
            answer = connection.makefile("rb").read()
        assert b" 200 " in answer.splitlines()[0]
        assert answer.count(b'"TTL":"100"') == body.count("ID"), answer


def test_each_request_of_a_body_gets_its_response_at_once(member):
    """Ours responds to each request at once. On HTTP/1 Go's gateway responds only when all requests have arrived."""
    _, lease = member.post("/v3/lease/grant", {"TTL": "100"})
    with socket.create_connection(("127.0.0.1", member.client), timeout=10) as connection:
        connection.sendall(
            f"POST /v3/lease/keepalive HTTP/1.1\r\nHost: {member.endpoint}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
        reader = connection.makefile("rb")
        request = json.dumps({"ID": lease["ID"]})
        # Chunks may end within a request.
        connection.sendall(chunk(request[:7]))
        connection.sendall(chunk(request[7:] + "\n"))
        lines = []
        while not lines or b"result" not in lines[-1]:
            lines.append(reader.readline())
        assert b" 200 " in lines[0] and b'"TTL":"100"' in lines[-1]
        connection.sendall(chunk(request) + b"0\r\n\r\n")
        rest = b""
        while b"0\r\n\r\n" not in rest:
            rest += reader.readline()
        assert rest.count(b'"TTL":"100"') == 1


def test_events_for_a_slow_gateway_client_take_no_memory(tmp_path):
    """While a client does not read, the member keeps no events for it. Later it sends them from the store."""
    value, count = "x" * 65536, 1000
    # By default, the entries kept for slow followers would take as much memory as the leak that this test looks for.
    extra = ["--snapshot-count", "50", "--snapshot-catchup-entries", "10"]
    with harness.Member(tmp_path / "data", extra=extra) as member:
        with socket.create_connection(("127.0.0.1", member.client), timeout=20) as slow:
            body = json.dumps({"create_request": {"key": b64("big"), "range_end": b64("bih")}})
            slow.sendall(
                f"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            reader = slow.makefile("rb")
            while b'"created":true' not in reader.readline():
                pass
            before = resident(member)
            puts = GRPCPuts(member)
            for number in range(count):
                puts.put(b"big/%d" % (number % 10), value.encode())
            grown = resident(member) - before
            assert grown < 40 << 20, f"{grown} bytes more; all values have 65 MB, and 87 MB in base64"
            seen = 0
            while seen < count:
                seen += reader.readline().count(b'"kv":')
            assert seen == count


class GRPCPuts:
    def __init__(self, member):
        self.channel = grpc.insecure_channel(member.endpoint)
        self.call = self.channel.unary_unary("/etcdserverpb.KV/Put")

    def put(self, key, value):
        self.call(field(1, key) + field(2, value), timeout=10)


# Ports


def fetch(port, path, body=None):
    member = harness.Member("/nowhere/data", ports=(port, port))
    return member.request(path, json.dumps(body).encode() if body is not None else None)


def is_healthy(port):
    """Whether a port serves a healthy member. It can be opened later than the member's other ports."""
    try:
        return fetch(port, "/health")[0] == 200
    except OSError:
        return False


def put_by_grpc(port):
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        channel.unary_unary("/etcdserverpb.KV/Put")(field(1, b"k") + field(2, b"v"), timeout=5)


def test_http_can_have_a_separate_port(tmp_path):
    http = harness.free_port()
    member = harness.Member(tmp_path / "data", extra=["--listen-client-http-urls", f"http://127.0.0.1:{http}"])
    member.start(wait=False)
    try:
        harness.wait_for(lambda: is_healthy(http))
        assert fetch(http, "/version")[0] == 200
        assert fetch(http, "/v3/kv/put", {"key": "aw==", "value": "dg=="})[0] == 200
        put_by_grpc(member.client)
        with pytest.raises(OSError):
            member.get("/health")
        with pytest.raises(grpc.RpcError) as refused:
            put_by_grpc(http)
        assert refused.value.code() == grpc.StatusCode.UNIMPLEMENTED
        harness.wait_for(lambda: '"traffic":"grpc"' in member.log() and '"traffic":"http"' in member.log())
    finally:
        member.kill()


def test_the_metrics_port_serves_only_metrics_and_health(tmp_path):
    port = harness.free_port()
    extra = ["--listen-metrics-urls", f"http://127.0.0.1:{port}"]
    for program in (None, harness.go_program("etcd")):
        with harness.Member(tmp_path / ("go" if program else "ours"), program=program, extra=extra):
            harness.wait_for(lambda: is_healthy(port))
            assert "etcd_server_has_leader 1" in fetch(port, "/metrics")[1]["text"]
            assert fetch(port, "/version")[0] == 404
            assert fetch(port, "/v3/kv/range", {"key": "aw=="})[0] == 404
            with pytest.raises(grpc.RpcError):
                put_by_grpc(port)


def test_debug_vars_describe_the_process(member):
    status, body = member.get("/debug/vars")
    assert status == 200 and body["cmdline"][0].endswith("etcd") and body["file_descriptor_limit"] > 0
    assert body["raft.status"]["raftState"] == "StateLeader"


def test_passwords_of_the_command_line_are_hidden(tmp_path):
    with harness.Member(tmp_path / "data", extra=["--discovery-password", "geheim", "--enable-pprof"]) as member:
        shown = member.get("/debug/vars")[1]["cmdline"]
        assert shown[shown.index("--discovery-password") + 1] == "xxxxx"
        assert "--discovery-password\0xxxxx" in member.get("/debug/pprof/cmdline")[1]["text"]


def test_too_large_requests_are_refused(either):
    """A request over etcd's limit gets a different error from one over the larger limit of the gRPC server."""
    for size, status, sentence in (
            (1_600_000, 400, "etcdserver: request is too large"), (2_200_000, 429, "grpc: received message larger than max (2200"),
            (15_000_000, 429, "grpc: received message larger than max (")):
        got, body = either.post("/v3/kv/put", {"key": b64("k"), "value": b64("v" * size)})
        assert got == status and body["message"].startswith(sentence), (size, got, body)
    assert either.put("k", "v")


def test_header_fields_become_metadata(either):
    """As in grpc-gateway, `Grpc-Timeout` sets a deadline, and fields with the prefix `Grpc-Metadata-` become metadata."""
    body = json.dumps({"key": b64("k"), "value": b64("v")}).encode()
    status, answer = either.request("/v3/kv/put", body, {"Grpc-Timeout": "10S", "Grpc-Metadata-HasLeader": "true"})
    assert status == 200, answer
    status, answer = either.request("/v3/kv/put", body, {"Grpc-Timeout": "soon"})
    assert (status, answer["message"]) == (400, "invalid grpc-timeout: soon")
    status, answer = either.request("/v3/kv/put", body, {"Grpc-Timeout": "-1S"})
    assert (status, answer["code"], answer["message"]) == (504, 4, "context deadline exceeded")
    # A watch ends at its deadline.
    request = json.dumps({"create_request": {"key": b64("k")}}).encode()
    begun = time.monotonic()
    status, answer = either.request("/v3/watch", request, {"Grpc-Timeout": "500m"})
    assert time.monotonic() - begun >= 0.5 and "context deadline exceeded" in json.dumps(answer)


def test_tokens_are_taken_from_header_fields(member):
    harness.etcdctl(member, "user", "add", "root:pw")
    harness.etcdctl(member, "auth", "enable")
    token = member.post("/v3/auth/authenticate", {"name": "root", "password": "pw"})[1]["token"]
    body = json.dumps({"key": b64("k"), "value": b64("v")}).encode()
    for name, value in (("Authorization", token), ("Grpc-Metadata-Token", token), ("Grpc-Metadata-Authorization", "Bearer " + token)):
        assert member.request("/v3/kv/put", body, {name: value})[0] == 200, name
    assert member.request("/v3/kv/put", body, {"Token": token})[0] != 200


def test_sharing_a_port_needs_socket_reuse_port(tmp_path):
    """Two processes can listen on one port only if both have `--socket-reuse-port`."""
    ports = (harness.free_port(), harness.free_port())
    with harness.Member(tmp_path / "a", ports=ports, extra=["--socket-reuse-port"]):
        second = harness.Member(tmp_path / "b", ports=ports)
        second.start(wait=False)
        assert second.process.wait(20) == 1 and "address already in use" in second.log()
        third = harness.Member(tmp_path / "c", ports=ports, extra=["--socket-reuse-port"])
        third.start(wait=False)
        try:
            harness.wait_for(lambda: "serving client traffic" in third.log() or third.process.poll() is not None)
            assert third.process.poll() is None, third.log_tail()
        finally:
            third.kill()


def test_ours_and_go_can_share_a_port(tmp_path):
    """The operating system distributes the connections between both processes."""
    ports = (harness.free_port(), harness.free_port())
    theirs = harness.Member(tmp_path / "go", program=harness.go_program("etcd"), ports=ports, extra=["--socket-reuse-port"])
    ours = harness.Member(tmp_path / "ours", ports=ports, extra=["--socket-reuse-port"])
    with theirs:
        ours.start(wait=False)
        try:
            seen, deadline = set(), time.monotonic() + 60
            while len(seen) < 2:
                assert ours.process.poll() is None and time.monotonic() < deadline, (seen, ours.log_tail())
                with contextlib.suppress(TimeoutError):
                    seen.add(re.search(r'server_go_version="([a-z]+)', ours.get("/metrics")[1]["text"])[1])
            assert seen == {"go", "swift"}
        finally:
            ours.kill()


@pytest.mark.parametrize("program", ["ours", "go"])
def test_socket_reuse_address_does_not_share_a_port(tmp_path, program):
    """With `--socket-reuse-address` a member can listen on a port whose last connections are still in TIME_WAIT, but not on a port
    on which another process listens."""
    program = None if program == "ours" else harness.go_program("etcd")
    ports = (harness.free_port(), harness.free_port())
    member = harness.Member(tmp_path / "a", program=program, ports=ports, extra=["--socket-reuse-address"])
    with member:
        # The member ends this connection first, so that it stays in TIME_WAIT on the member's port.
        with socket.create_connection(("127.0.0.1", member.client)) as connection:
            connection.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            assert b"true" in connection.makefile("rb").read()
        second = harness.Member(tmp_path / "b", program=program, ports=ports, extra=["--socket-reuse-address"])
        second.start(wait=False)
        try:
            assert second.process.wait(20) == 1
        finally:
            second.kill()
        assert "address already in use" in second.log()
        member.put("a", "1")
        member.stop()
    with member:
        assert member.all_keys()


def test_socket_reuse_port_ignores_unix_sockets(tmp_path):
    """`--socket-reuse-port` applies only to TCP ports, and must not fail for a Unix socket."""
    path = tmp_path / "etcd.sock:1"
    member = harness.Member(tmp_path / "data", wrapper=["env", f"--chdir={tmp_path}"])
    member.extra = ["--socket-reuse-port", "--listen-client-urls", f"http://127.0.0.1:{member.client},unix://etcd.sock:1"]
    with member, socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(10)
        connection.connect(str(path))
        connection.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        assert b'"health":"true"' in connection.makefile("rb").read()


def test_unix_sockets_serve_grpc_and_http(tmp_path):
    """A Unix socket serves gRPC and HTTP like a port. A restart works although the killed member has left the socket's file."""
    for program in (None, harness.go_program("etcd")):
        folder = tmp_path / ("go" if program else "ours")
        folder.mkdir()
        # Go requires a host and a port in the URL, and uses both together as the file's name.
        path = folder / "etcd.sock:1"
        member = harness.Member(folder / "data", program=program, wrapper=["env", f"--chdir={folder}"])
        urls = f"http://127.0.0.1:{member.client},unix://etcd.sock:1"
        member.extra = ["--listen-client-urls", urls]
        for turn in (1, 2):
            with member:
                with grpc.insecure_channel(f"unix:{path}") as channel:
                    channel.unary_unary("/etcdserverpb.KV/Put")(field(1, b"k") + field(2, b"%d" % turn), timeout=10)
                with socket.socket(socket.AF_UNIX) as connection:
                    connection.settimeout(10)
                    connection.connect(str(path))
                    connection.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                    answer = connection.makefile("rb").read()
                assert b" 200 " in answer.splitlines()[0] and b'"health":"true"' in answer
                body = member.post("/v3/kv/range", {"key": b64("k")})[1]
                assert body["kvs"][0]["value"] == b64(str(turn))


def test_pipelined_requests_get_responses_in_order(either):
    """Pipelined requests of every kind: fast and slow ones, calls that fail, requests without a body, and a large one."""
    post = "POST {} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{}"

    def call(path, **body):
        text = json.dumps(body)
        return post.format(path, len(text), text)

    requests, expected = [], []
    for number in range(300):
        value = b64(f"{number}" * (20_000 if number == 7 else 1))
        requests.append(call("/v3/kv/put", key=b64("k"), value=value))
        expected.append((200, b'"revision"'))
        requests.append(call("/v3/kv/range", key=b64("k"), serializable=True))
        expected.append((200, value.encode()))
        if number % 50 == 0:
            requests.append("GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            expected.append((200, b"etcdserver"))
            requests.append(call("/v3/lease/revoke", ID="77"))
            expected.append((404, b"requested lease not found"))
            requests.append(call("/nothing"))
            expected.append((404, b""))
    with socket.create_connection(("127.0.0.1", either.client), timeout=30) as connection:
        sender = threading.Thread(target=connection.sendall, args=("".join(requests).encode(),))
        sender.start()
        reader = connection.makefile("rb")
        for status, part in expected:
            got, body = read_answer(reader)
            assert got == status and part in body
        sender.join()


def test_expect_100_continue_is_supported(either):
    """With `Expect: 100-continue` the client sends the body only after a first response, as curl does above a megabyte."""
    body = json.dumps({"key": b64("k"), "value": b64("v" * 1_000_000)}).encode()
    with socket.create_connection(("127.0.0.1", either.client), timeout=10) as connection:
        reader = connection.makefile("rb")
        for _ in range(2):
            connection.sendall(
                f"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n".encode())
            assert reader.readline() == b"HTTP/1.1 100 Continue\r\n" and reader.readline() == b"\r\n"
            connection.sendall(body)
            status, answer = read_answer(reader)
            assert status == 200 and b'"revision"' in answer


def read_answer(reader):
    """The status and the body of a response."""
    status = int(reader.readline().split()[1])
    size, is_chunked = 0, False
    while (line := reader.readline()) != b"\r\n":
        name, value = line.split(b":", 1)
        if name.lower() == b"content-length":
            size = int(value)
        is_chunked |= name.lower() == b"transfer-encoding"
    if not is_chunked:
        return status, reader.read(size)
    body = b""
    while size := int(reader.readline(), 16):
        body += reader.read(size)
        reader.readline()
    reader.readline()
    return status, body
