"""A cluster under load moves to a new authority, and no member is started again."""

import concurrent.futures
import http.client
import ipaddress
import json
import socket
import ssl
import threading
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

import harness
from cluster import Cluster, ClusterMember, retry
from harness import b64
from support.tls import Authority


def replace(path, content):
    """Replaces a file in one step, so that a member never reads half of it."""
    draft = path.with_suffix(".new")
    draft.write_bytes(content)
    draft.replace(path)


class RotatingMember(ClusterMember):
    """A member that requires certificates from peers, and from clients at `secure_port`. It keeps its key, because a key and a
    certificate cannot be replaced in one step."""

    def __init__(self, folder, name, authority):
        super().__init__(folder / name, name=name, ceiling=False)
        self.secure_port, self.trusted = harness.free_port(), folder / f"{name}-trusted.pem"
        path, key, self.certificate = authority.issue(name)
        self.certificate_path = Path(path)
        self.trust(authority)
        self.extra = ["--listen-client-urls", f"http://{self.endpoint},https://127.0.0.1:{self.secure_port}"]
        self.extra += ["--strict-reconfig-check=false"]
        for prefix in ("--", "--peer-"):
            self.extra += [
                f"{prefix}cert-file={path}", f"{prefix}key-file={key}", f"{prefix}trusted-ca-file={self.trusted}",
                f"{prefix}client-cert-auth"]

    @property
    def peer_url(self):
        return f"https://127.0.0.1:{self.peer}"

    def arguments(self):
        return [self.peer_url if word == f"http://127.0.0.1:{self.peer}" else word for word in super().arguments()]

    def wait_ready(self, seconds=60):
        super().wait_ready(seconds)
        retry(lambda: socket.create_connection(("127.0.0.1", self.secure_port)).close())

    def trust(self, *authorities):
        replace(self.trusted, b"".join(Path(authority.path).read_bytes() for authority in authorities))

    def renew(self, authority):
        builder = authority.builder(self.certificate.subject, self.certificate.public_key(), -1, 5)
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        replace(self.certificate_path, builder.sign(authority.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))


class RotatingCluster(Cluster):
    def __init__(self, folder, authority):
        self.authority = authority
        super().__init__(folder)

    def make(self, kind):
        self.count += 1
        return RotatingMember(self.folder, f"m{self.count}", self.authority)


def client(issuer, *trusted):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for authority in trusted:
        context.load_verify_locations(authority.path)
    context.load_cert_chain(*issuer.issue("client", common_name=None)[:2])
    return context


def status_of(port, context, path, body=None):
    """Makes one request on a new connection."""
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)
    try:
        connection.request("POST" if body else "GET", path, body and json.dumps(body))
        return connection.getresponse().status
    finally:
        connection.close()


class Writer:
    """Writes to a member until `ended`, with a handshake for each key. A failed handshake is an error."""

    def __init__(self, pool, ended, member, context):
        self.context, self.acknowledged = context, []
        self.future = pool.submit(self.run, ended, member)

    def run(self, ended, member):
        while not ended.wait(0.005):
            key = b64(f"{member.name}-{len(self.acknowledged)}")
            status = status_of(member.secure_port, self.context, "/v3/kv/put", {"key": key, "value": key})
            # A busy machine may cause an election.
            assert status in (200, 503, 504)
            if status == 200:
                self.acknowledged.append(key)

    def wait_for_writes(self):
        # The first may have begun before the latest change.
        goal = len(self.acknowledged) + 2
        harness.wait_for(lambda: self.future.result() if self.future.done() else len(self.acknowledged) >= goal)


def test_a_cluster_changes_its_authority_under_load(tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    ended = threading.Event()
    with RotatingCluster(tmp_path, old) as cluster, concurrent.futures.ThreadPoolExecutor(3) as pool:
        members = list(cluster.members)

        def expect_only(accepted, refused):
            for port in [port for member in members for port in (member.secure_port, member.peer)]:
                assert status_of(port, client(accepted, accepted), "/version") == 200
                with pytest.raises((ssl.SSLError, ConnectionError)):
                    status_of(port, client(refused, accepted), "/version")

        def go_on(context=None):
            for writer in writers:
                writer.context = context or writer.context
            for writer in writers:
                writer.wait_for_writes()

        expect_only(old, new)
        try:
            writers = [Writer(pool, ended, member, client(old, old, new)) for member in members]
            for member in members:
                member.trust(old, new)
                go_on()
            for member in members:
                member.renew(new)
                go_on()
            go_on(client(new, new))
            for member in members:
                member.trust(new)
                go_on()
            expect_only(new, old)

            # The connections between the members are still the first ones. With a new member, each dials and is dialled again.
            cluster.authority = new
            added = cluster.add("ours")
            added.put("joined", "yes")
            go_on()
        finally:
            ended.set()
        for writer in writers:
            writer.future.result()
        cluster.wait_equal()
        assert {pair["key"] for pair in added.all_keys()} >= {key for writer in writers for key in writer.acknowledged}
        assert all(member.process.is_running() for member in members)
