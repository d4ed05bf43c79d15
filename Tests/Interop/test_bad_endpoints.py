"""One bad endpoint costs nothing: crosses states of endpoints with positions and commands. Also tests the other edges of etcdctl's
connections, and that its failures are reported."""

import contextlib
import os
import socket
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from cluster import Cluster, retry
from frames import frame, literal, message
from test_etcdctl_ours import OURS, Running, call, ctl, environment

pytestmark = pytest.mark.skipif(not OURS, reason="CTL_UNDER_TEST names no etcdctl to test")

PATIENT = ["--dial-timeout=15s", "--command-timeout=15s"]
HEAD = b"\x88" + literal(b"content-type", b"application/grpc")
TRAILERS = literal(b"grpc-status", b"0")
RESPONSE = [(1, 4, HEAD), (0, 0, message(b"")), (1, 5, TRAILERS)]


@contextlib.contextmanager
def server(serve):
    """The address of a server that runs `serve` for each connection."""
    def run(connection):
        with connection, contextlib.suppress(OSError, struct.error):
            serve(connection)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=run, args=[listener.accept()[0]], daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


def scripted(*responses):
    """A server of HTTP/2 that sends these lists of frames to one call after the other, and the last one to all further calls."""
    left = list(responses)

    def serve(connection):
        reader = connection.makefile("rb")
        reader.read(24)
        connection.sendall(frame(4, 0, 0))
        while True:
            word, _, stream = struct.unpack(">IBI", reader.read(9))
            reader.read(word >> 8)
            if word & 255 == 1:
                frames = left.pop(0) if len(left) > 1 else left[0]
                connection.sendall(b"".join(frame(kind, flags, stream, payload) for kind, flags, payload in frames))

    return server(serve)


@pytest.fixture(scope="module")
def endpoints(tmp_path_factory):
    """A voter, and a bad endpoint in each state."""
    with (
        Cluster(tmp_path_factory.mktemp("cluster"), ["ours"], extra=["--bcrypt-cost=4"], ceiling=False) as cluster,
        Cluster(tmp_path_factory.mktemp("leaderless"), ["ours", "ours"], ceiling=False) as leaderless,
        socket.create_server(("127.0.0.1", 0), backlog=512) as frozen,
        scripted([(1, 5, literal(b":status", b"503"))]) as unavailable,
    ):
        voter, alone = cluster.members[0], leaderless.members[0]
        leaderless.members[1].kill()
        learner = cluster.add("ours", learner=True)
        retry(lambda: cluster.status(learner))
        harness.wait_for(lambda: leaderless.status(alone, timeout=30).get("leader", "0") == "0")
        yield {
            "voter": voter.endpoint, "frozen": f"127.0.0.1:{frozen.getsockname()[1]}", "refusing": "127.0.0.1:1",
            "learner": learner.endpoint, "without leader": alone.endpoint, "503": unavailable}


def crossed(endpoints, state):
    return [f"{endpoints[state]},{endpoints['voter']}", f"{endpoints['voter']},{endpoints[state]}"]


STATES = ["frozen", "refusing", "learner", "without leader", "503"]


@pytest.mark.parametrize("state", STATES)
def test_commands_succeed_beside_a_bad_endpoint(endpoints, state):
    voter = endpoints["voter"]
    ctl(voter, *PATIENT, "put", "k", "v")

    def run(listed):
        lease = ctl(listed, *PATIENT, "lease", "grant", "600").split()[1]
        for line, expected in [
            ("get k", "k\nv\n"), ("get k --stream", "k\nv\n"), ("member list", voter), ("alarm list", ""),
            (f"lease keep-alive --once {lease}", "keepalived"), (f"lease revoke {lease}", "revoked"), ("lock name echo held", "held"),
        ]:
            assert expected in ctl(listed, *PATIENT, *line.split()), (listed, line)
        with Running(listed, "watch", "k", "--rev=1") as watch:
            assert watch.lines(3) == ["PUT", "k", "v"]

    with ThreadPoolExecutor() as pool:
        list(pool.map(run, crossed(endpoints, state)))
    first, last = crossed(endpoints, state)
    if state == "503":
        # The write was sent, so it must not go to another member. Long timeouts give the first endpoint a long head start.
        assert call(OURS, first, "--dial-timeout=10m", "--command-timeout=10m", "put", state, "v").returncode == 1
        assert ctl(voter, *PATIENT, "get", state) == ""
    elif state != "without leader":
        assert ctl(first, *PATIENT, "put", state, "v") == "OK\n"
    assert ctl(last, *PATIENT, "put", state, "v") == "OK\n"


def test_logging_in_succeeds_beside_a_bad_endpoint(endpoints):
    for line in ["user add root:x", "user grant-role root root", "auth enable"]:
        ctl(endpoints["voter"], *PATIENT, *line.split())
    try:
        for state in STATES:
            for listed in crossed(endpoints, state):
                assert ctl(listed, *PATIENT, "--user=root:x", "put", "login", state) == "OK\n"
    finally:
        ctl(endpoints["voter"], *PATIENT, "--user=root:x", "auth", "disable")


def test_calls_for_one_member_stay_there_and_learners_alone_refuse(endpoints):
    got = call(OURS, crossed(endpoints, "learner")[0], *PATIENT, "endpoint", "health")
    assert got.returncode == 1 and f"{endpoints['learner']} is unhealthy" in got.stderr
    got = call(OURS, f"{endpoints['learner']},http://{endpoints['learner']}", *PATIENT, "put", "k", "v")
    assert got.returncode == 1 and "not supported for learner" in got.stderr.splitlines()[-1]


def test_a_failure_has_few_lines_and_ends_with_its_cause(endpoints):
    got = call(OURS, endpoints["503"], "--command-timeout=2s", "get", "k")
    lines = got.stderr.splitlines()
    assert len(lines) <= 4 and lines[-1].startswith("Error: context deadline exceeded: ") and "503" in lines[-1], lines


def test_a_port_alone_is_this_machine(endpoints):
    for form in (":", "http://:"):
        fields = ctl(form + endpoints["voter"].split(":")[1], *PATIENT, "endpoint", "status", "-w", "fields")
        assert fields.count('"RaftTerm"') == 1


NOT_UTF8 = b"\x40\x03x-a\x010" + b"\x40\x03x-b\x7f\xdd\x0a" + b"\xe4" * 1500


@pytest.mark.parametrize("responses, error", [
    ([[(1, 0, HEAD), (9, 0, b""), (9, 4, b""), *RESPONSE[1:]]], ""),
    ([[(1, 4, HEAD + NOT_UTF8), RESPONSE[1], (1, 5, b"\xbf" + TRAILERS)]], ""),
    ([[(3, 0, struct.pack(">I", 8))], RESPONSE], ""),
    ([[RESPONSE[0], RESPONSE[1], *RESPONSE[1:]]], "cardinality violation"),
], ids=["empty continuations", "field that is not UTF-8", "cancelled read", "second response"])
def test_rare_responses(responses, error):
    with scripted(*responses) as address:
        got = call(OURS, address, *PATIENT, "get", "k")
    assert got.returncode == (1 if error else 0) and error in got.stderr, got.stderr


def test_https_proxy():
    heads = []

    def refuse(connection):
        heads.append(connection.recv(4096).decode())
        connection.sendall(b"HTTP/1.1 407 Who are you\r\n\r\n")

    with server(refuse) as proxy, scripted(RESPONSE) as member:
        def get(endpoint, exceptions, timeout="15s"):
            variables = {"HTTPS_PROXY": f"http://u:p%40@{proxy}", "NO_PROXY": exceptions}
            return call(OURS, endpoint, f"--command-timeout={timeout}", "get", "k", **variables)

        # The address 0.0.0.0 leads to this machine, but does not count as loopback.
        other = member.replace("127.0.0.1", "0.0.0.0")
        for endpoint, exceptions in [(member, "x"), (other, "*"), (other, "a.test, 0.0.0.0/8"), (other, other)]:
            assert get(endpoint, exceptions).returncode == 0 and not heads
        assert "407 Who are you" in get(other, "0.0.0.0:1", "2s").stderr.splitlines()[-1]
        assert heads[0].startswith(f"CONNECT {other} HTTP/1.1\r\n") and "Proxy-Authorization: Basic dTpwQA==\r\n" in heads[0]


@pytest.mark.parametrize("line", ["get out", "watch out --rev=1", "lock out", "--help"])
def test_lost_output_is_a_failure(endpoints, line):
    ctl(endpoints["voter"], *PATIENT, "put", "out", "v")
    with open("/dev/full", "w") as full:
        got = subprocess.run(
            [OURS, "--endpoints", endpoints["voter"], *PATIENT, *line.split()], stdout=full, stderr=subprocess.PIPE, text=True,
            env=environment(), timeout=60)
    assert got.returncode == 1 and got.stderr.endswith("Error: write /dev/stdout: no space left on device\n")


def test_a_lost_lock_is_a_failure(endpoints):
    voter = endpoints["voter"]
    got = call(OURS, voter, *PATIENT, "lock", "lost", "--", "sh", "-c", f'"{OURS}" --endpoints={voter} del "$ETCD_LOCK_KEY"')
    assert got.returncode == 1 and "the lock was lost" in got.stderr
    for words in (["lock", "lost"], ["elect", "lost", "me"]):
        with Running(voter, *PATIENT, *words) as holder:
            ctl(voter, *PATIENT, "del", holder.lines(1)[0])
            assert holder.process.wait(60) == 1


def test_tabs_and_bytes_are_kept(endpoints):
    voter = endpoints["voter"]
    assert ctl(voter, *PATIENT, "txn", stdin='version("none")\t=\t"0"\n\n\n\n') == "SUCCESS\n"
    text = os.fsdecode(b"a\xfc")
    assert ctl(voter, *PATIENT, "lock", "bytes", "printenv", "TEXT", TEXT=text) == text + "\n"
