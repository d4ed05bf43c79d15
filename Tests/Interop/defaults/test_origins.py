"""Requests with the field `Origin`, as libraries and browsers send them. Tests/Page has the same with a real browser."""

import http.client
import json
import subprocess

import pytest

import harness
from support.tls import Authority, SecureMember
from websocket import WebSocket

PUT = json.dumps({"key": harness.b64("k")})


def status(port, method, path, **fields):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    connection.request(method, path, PUT if method == "POST" else None, {name.replace("_", "-"): text for name, text in fields.items()})
    found = connection.getresponse().status
    connection.close()
    return found


def test_a_websocket_library_connects(member):
    assert WebSocket(member, "/v3/watch", [f"Origin: http://{member.endpoint}"]).status == 101
    assert WebSocket(member, "/v3/watch", ["Origin: http://other.example"]).status == 403


@pytest.mark.parametrize("flags, wanted", [([], 403), (["--host-whitelist=*"], 403), (["--host-whitelist=*,m.example"], 200)])
def test_an_origin_that_equals_the_host_needs_a_known_name(tmp_path, flags, wanted):
    with harness.Member(tmp_path / "data", extra=flags) as member:
        assert status(member.client, "POST", "/v3/kv/put", Host="m.example:2379", Origin="http://m.example:2379") == wanted
        assert status(member.client, "POST", "/v3/kv/put", Host="m.example:2379") == 200


def test_a_page_is_refused_over_http2_with_tls(tmp_path):
    authority = Authority(tmp_path)
    certificate, key, _ = authority.issue("m")
    with SecureMember(tmp_path / "data", extra=[f"--cert-file={certificate}", f"--key-file={key}"]) as member:
        for origin, wanted in ("https://other.example", "403 2"), (f"https://{member.endpoint}", "200 2"):
            curl = ["curl", "-so", "/dev/null", "-w", "%{http_code} %{http_version}", "--noproxy", "*", "--cacert", authority.path]
            curl += ["-H", f"Origin: {origin}", "-d", PUT, f"https://{member.endpoint}/v3/kv/put"]
            assert subprocess.run(curl, capture_output=True, text=True, timeout=60).stdout == wanted


def test_the_peer_port_refuses_browsers(tmp_path):
    with harness.Member(tmp_path / "data", extra=["--cors=*"]) as member:
        assert status(member.peer, "GET", "/members") == 200
        assert status(member.peer, "POST", "/raft", Origin=f"http://127.0.0.1:{member.peer}") == 403
        assert status(member.peer, "GET", "/members", Accept_Language="en") == 403
