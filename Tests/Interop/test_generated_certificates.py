"""Go etcd 3.7 judges generated certificates: our member must give clients the same verdicts and user names as Go's, and our etcdctl
must accept the same servers.

Go's verdicts for the first seeds are recorded. If `ETCD_GO_PROGRAMS` has 3.7, it judges live, and `ETCD_CERTIFICATE_SEEDS` may name
a greater number of seeds. After a change of the generator, record again: run this file with `PYTHONPATH=Tests` and
`ETCD_GO_PROGRAMS`.
"""

import concurrent.futures
import contextlib
import os
import socket
import ssl
import subprocess
import tempfile
import zlib
from pathlib import Path

import grpc
import pytest

import harness
from certificate_chains import KEYS, USERS, Certificate, Chain, key_pem, revocation_list
from support.rpc import field

RECORDING = Path(__file__).parent.parent / "Golden" / "3.7.1" / "certificate-verdicts.txt"
RECORDED_SEEDS = {"client": 300, "server": 200}
# A member sends the names of all anchors in each handshake, and Go's reads them all again.
CHAINS_PER_MEMBER = 150
CHAINS_PER_ETCDCTL = 50
# Only a hanging program reaches this. It fails the test, and never counts as a refusal.
PATIENCE = 120
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def batches(values, size):
    return [values[start:start + size] for start in range(0, len(values), size)]


def write_identity(folder, chain):
    path = folder / f"{chain.role}-{chain.seed}.pem"
    path.write_text("".join(one.pem for one in chain.presented) + key_pem(chain.presented[0].key))
    return path


def write_anchors(folder, chains):
    path = folder / "trusted.pem"
    path.write_text("".join(anchor.pem for chain in chains for anchor in chain.anchors))
    return path


def presenting(folder, chain):
    """A context that presents the chain, however weak it is, and checks nothing."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT if chain.role == "client" else ssl.PROTOCOL_TLS_SERVER)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.set_alpn_protocols(["h2"])
    if chain.seed % 4 == 0:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(write_identity(folder, chain))
    return context


# A member judges clients


def frame(kind, flags, stream, payload=b""):
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def user_get(stream, user):
    headers = {
        ":method": "POST", ":scheme": "https", ":path": "/etcdserverpb.Auth/UserGet", ":authority": "localhost",
        "content-type": "application/grpc", "te": "trailers"}
    block = b"".join(bytes([0, len(key)]) + key.encode() + bytes([len(value)]) + value.encode() for key, value in headers.items())
    message = field(1, user.encode())
    return frame(1, 4, stream, block) + frame(0, 1, stream, b"\0" + len(message).to_bytes(4) + message)


def client_verdict(port, context):
    """Asks for each user: only the client's own is shown to it. grpcio would refuse to present many of these certificates."""
    users = {2 * number + 1: user for number, user in enumerate(USERS)}
    with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as raw, contextlib.ExitStack() as stack:
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            connection = stack.enter_context(context.wrap_socket(raw))
            reader = stack.enter_context(connection.makefile("rb"))
            connection.sendall(PREFACE + frame(4, 0, 0))
            head = reader.read(9)
        except (ssl.SSLError, ConnectionError):
            return "refused"
        if not head:
            return "refused"
        connection.sendall(frame(4, 1, 0) + b"".join(user_get(*pair) for pair in users.items()))
        shown, waiting = set(), set(users)
        while True:
            assert len(head) == 9, "the member closed a connection that it had accepted"
            payload, kind, stream = reader.read(int.from_bytes(head[:3])), head[3], int.from_bytes(head[5:])
            if kind == 0 and payload:
                shown.add(users[stream])
            if kind == 1 and head[4] & 1:
                waiting.remove(stream)
            if not waiting:
                return "+".join(sorted(shown)) or "accepted"
            head = reader.read(9)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def judging_member(directory, program, flags):
    """Starts a member that has all users, and yields its port with TLS."""
    member, port = harness.Member(directory, program), harness.free_port()
    member.extra = ["--listen-client-urls", f"http://{member.endpoint},https://127.0.0.1:{port}", "--client-cert-auth", *flags]
    member.extra += ["--heartbeat-interval=20", "--election-timeout=200"]
    # Go's gateway may pass requests on to the port with TLS, which does not trust the member's own certificate.
    with member, grpc.insecure_channel(member.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        root, no_password = field(1, b"root"), field(3, field(1, 1))
        calls = [("UserAdd", field(1, user.encode()) + no_password) for user in ("root", *USERS)]
        for method, request in [*calls, ("RoleAdd", root), ("UserGrantRole", root + field(2, b"root")), ("AuthEnable", b"")]:
            channel.unary_unary(f"/etcdserverpb.Auth/{method}")(request, timeout=PATIENCE)
        harness.wait_for(lambda: is_listening(port))
        yield port


def judge_clients(folder, program, chains):
    """For each chain the verdicts without and with a revocation list: "refused", the user, or "accepted" if there is none."""
    own = Certificate("member", [], KEYS[0], serial=2)
    (identity := folder / "member.pem").write_text(own.pem + key_pem(own.key))
    (revoked := folder / "revoked.der").write_bytes(revocation_list([serial for chain in chains for serial in chain.revoked]))
    flags = [f"--cert-file={identity}", f"--key-file={identity}", f"--trusted-ca-file={write_anchors(folder, chains)}"]
    contexts = [presenting(folder, chain) for chain in chains]
    columns = []
    for name, more in (("plain", []), ("revoking", [f"--client-crl-file={revoked}"])):
        with judging_member(folder / name, program, flags + more) as port, concurrent.futures.ThreadPoolExecutor(4) as pool:
            columns.append(list(pool.map(client_verdict, [port] * len(contexts), contexts)))
    return [" ".join(pair) for pair in zip(*columns, strict=True)]


# etcdctl judges servers


def server_verdict(listener, context):
    """A client that accepts the server begins to speak HTTP/2."""
    raw, _ = listener.accept()
    raw.settimeout(PATIENCE)
    try:
        with raw, context.wrap_socket(raw, server_side=True) as connection:
            return "accepted" if connection.recv(1) else "refused"
    except (ssl.SSLError, ConnectionError):
        return "refused"


def judge_servers(folder, program, chains):
    """One etcdctl dials a server for each chain. It is ended when all servers know their verdicts."""
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in chains]
        for listener in listeners:
            listener.settimeout(PATIENCE)
        contexts = [presenting(folder, chain) for chain in chains]
        endpoints = ",".join(f"https://{chain.host}:{one.getsockname()[1]}" for chain, one in zip(chains, listeners, strict=True))
        command = [
            program, f"--endpoints={endpoints}", f"--cacert={write_anchors(folder, chains)}", f"--dial-timeout={2 * PATIENCE}s",
            f"--command-timeout={2 * PATIENCE}s", "endpoint", "health"]
        environment = {key: value for key, value in harness.clean_environment().items() if not key.lower().endswith("_proxy")}
        log = stack.enter_context((folder / "etcdctl.log").open("w"))
        process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, env=environment))
        stack.callback(process.kill)
        with concurrent.futures.ThreadPoolExecutor(len(chains)) as pool:
            return list(pool.map(server_verdict, listeners, contexts))


# The comparison


def verdicts_of(kind, folder, chains):
    if chains[0].role == "client":
        judge, size, program = judge_clients, CHAINS_PER_MEMBER, harness.OURS if kind == "ours" else harness.go_program("etcd")
    else:
        judge, size = judge_servers, CHAINS_PER_ETCDCTL
        program = os.environ["CTL_UNDER_TEST"] if kind == "ours" else harness.go_program("etcdctl")
    found = []
    for batch in batches(chains, size):
        (place := folder / f"{kind}-{batch[0].role}-{batch[0].seed}").mkdir()
        found += judge(place, program, batch)
    return found


def generate(role, count):
    return [Chain(role, seed) for seed in range(count)]


def label(chain):
    """The start of a recorded line. Its checksum shows whether the generator still makes the chain that Go has judged."""
    return f"{chain.role} {chain.seed} {zlib.crc32(str(chain).encode()) & 0xFFFF:04x}"


def go_can_judge():
    return bool(harness.GO_PROGRAMS) and harness.go_version() >= (3, 7)


@pytest.mark.parametrize("role", ["client", "server"])
def test_certificates_get_gos_verdicts(tmp_path, role):
    if role == "server" and not os.environ.get("CTL_UNDER_TEST"):
        pytest.skip("CTL_UNDER_TEST names no etcdctl to test")
    chains = generate(role, int(os.environ.get("ETCD_CERTIFICATE_SEEDS", RECORDED_SEEDS[role])))
    if go_can_judge():
        expected = verdicts_of("go", tmp_path, chains)
    else:
        assert len(chains) <= RECORDED_SEEDS[role], "more seeds than are recorded need Go etcd 3.7 in ETCD_GO_PROGRAMS"
        recorded = dict(line.split(": ") for line in RECORDING.read_text(encoding="utf-8").splitlines())
        assert all(label(chain) in recorded for chain in chains), "the generator has changed: record Go's verdicts again"
        expected = [recorded[label(chain)] for chain in chains]
    found = verdicts_of("ours", tmp_path, chains)
    differences = [f"Go: {go}, ours: {ours}, for {chain}" for chain, go, ours in zip(chains, expected, found, strict=True) if go != ours]
    if differences:
        pytest.fail(f"{len(differences)} of {len(chains)} verdicts differ:\n" + "\n".join(differences), pytrace=False)


def record():
    assert go_can_judge(), "ETCD_GO_PROGRAMS must name the programs of Go etcd 3.7"
    lines = []
    with tempfile.TemporaryDirectory() as folder:
        for role, count in RECORDED_SEEDS.items():
            chains = generate(role, count)
            verdicts = verdicts_of("go", Path(folder), chains)
            lines += [f"{label(chain)}: {verdict}\n" for chain, verdict in zip(chains, verdicts, strict=True)]
    RECORDING.write_text("".join(lines), encoding="utf-8")


if __name__ == "__main__":
    record()
