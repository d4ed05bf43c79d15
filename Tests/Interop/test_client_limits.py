"""Tests `--client-limits` with gRPC's own client and with Go's etcdctl, which must report a refused call and go on."""

import contextlib
import http.client
import signal
import socket
import struct
import subprocess
from pathlib import Path

import grpc
import pytest

import harness
from harness import etcdctl, wait_for
from support.rpc import field

LIMITS = "- address: 127.0.0.*\n  requests-per-second: 2\n  watches: 1\n"


def write_limits(member, text):
    """Replaces the file at once, because the member could otherwise read it while it is incomplete."""
    new = member.limits.with_suffix(".new")
    new.write_text(text)
    new.replace(member.limits)


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    folder = tmp_path_factory.mktemp("limits")
    (folder / "limits.yaml").write_text(LIMITS)
    with harness.Member(folder / "data", extra=["--client-limits", str(folder / "limits.yaml")]) as member:
        wait_for(lambda: "read client limits" in member.log())
        member.limits = folder / "limits.yaml"
        yield member


def refusal(member):
    """Makes calls until one is refused."""
    with grpc.insecure_channel(member.endpoint) as channel:
        get = channel.unary_unary("/etcdserverpb.KV/Range")
        for _ in range(50):
            try:
                get(field(1, b"k"), timeout=10)
            except grpc.RpcError as error:
                return error
    return None


def test_a_refused_call_says_when_to_try_again(member):
    error = refusal(member)
    assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and error.details() == "etcdserver: too many requests"
    assert 0 < int(dict(error.trailing_metadata())["grpc-retry-pushback-ms"]) <= 1000


def test_the_gateway_says_when_to_try_again(member):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=10)) as connection:
        for _ in range(50):
            connection.request("POST", "/v3/kv/range", '{"key":"YQ=="}')
            response = connection.getresponse()
            response.read()
            if response.status != 200:
                break
    assert response.status == 429 and response.headers["Retry-After"] == "1"


def test_a_client_cannot_hide_its_address_by_resetting_its_connection(tmp_path):
    with harness.Member(tmp_path / "data") as member:
        member.process.send_signal(signal.SIGSTOP)
        try:
            wait_for(lambda: "(stopped)" in Path(f"/proc/{member.process.pid}/status").read_text())
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client, timeout=10)) as connection:
                connection.request("POST", "/v3/kv/put", '{"key":"YQ=="}')
                connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        finally:
            member.process.send_signal(signal.SIGCONT)
        for _ in range(3):
            etcdctl(member, "put", "later", "v")
        assert len(member.all_keys()) == 1


def test_go_clients_go_on(member):
    assert refusal(member)
    refused = etcdctl(member, "put", "k", "v", check=False)
    # Go's client library does not repeat the call. The program may try again when the time is over.
    assert refused.returncode == 0 or "too many requests" in refused.stderr
    watch = subprocess.Popen(
        [harness.go_program("etcdctl"), "--endpoints", member.endpoint, "watch", "k", "--rev", "1"], stdout=subprocess.PIPE, text=True)
    try:
        wait_for(lambda: etcdctl(member, "put", "k", "seen", check=False).returncode == 0)
        assert watch.stdout.readline() == "PUT\n"
    finally:
        watch.kill()
        watch.wait()


def test_a_changed_file_is_read_and_an_invalid_or_empty_one_is_not_used(member):
    write_limits(member, "- requests: 5\n")
    wait_for(lambda: 'rule 1 has the unknown key \\"requests\\"' in member.log())
    assert refusal(member)
    write_limits(member, "")
    wait_for(lambda: "the file is empty" in member.log())
    assert refusal(member)
    write_limits(member, "[]")
    wait_for(lambda: refusal(member) is None)
