"""TLS on the client port, with valid and invalid certificates, checked with clients of OpenSSL and Go."""

import ipaddress
import os
import socket
import ssl
import struct
import subprocess

import grpc
import harness
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from support.tls import Authority, SecureMember, etcdctl, refusals


def own_etcdctl(member, *arguments):
    """The output of our etcdctl, which accepts any certificate here."""
    if not os.environ.get("CTL_UNDER_TEST"):
        pytest.skip("CTL_UNDER_TEST names no etcdctl to test")
    command = [os.environ["CTL_UNDER_TEST"], "--endpoints", f"https://localhost:{member.client}", "--insecure-skip-tls-verify", "--insecure-transport=false",
               "--command-timeout", "15s"]
    done = subprocess.run(command + list(arguments), capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stderr
    return done.stdout


def shown(member, **options):
    """The member's certificate in DER, the ALPN protocol and the TLS version that a client gets."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if "alpn" in options:
        context.set_alpn_protocols(options["alpn"])
    if "maximum" in options:
        context.maximum_version = options["maximum"]
    with socket.create_connection(("127.0.0.1", member.client), timeout=5) as raw, context.wrap_socket(raw) as wrapped:
        return wrapped.getpeercert(True), wrapped.selected_alpn_protocol(), wrapped.version()


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


def test_clients_verify_the_server_certificate(tmp_path, authority):
    server = authority.issue("server")
    with SecureMember(tmp_path / "m", extra=["--cert-file", server[0], "--key-file", server[1]]) as member:
        assert etcdctl(member, authority.path).stdout == "OK\n"
        other = Authority(tmp_path, "other")

        def is_logged():
            assert etcdctl(member, other.path, limit="2s").returncode != 0
            return any('"error":"remote error: tls: ' in line for line in refusals(member))

        harness.wait_for(is_logged)
        assert shown(member, alpn=["h2"])[1] == "h2" and shown(member, alpn=["http/1.1"])[1] == "http/1.1"
        done = subprocess.run(["curl", "-s", "--cacert", authority.path, f"https://127.0.0.1:{member.client}/health"], capture_output=True, text=True)
        assert '"health":"true"' in done.stdout
        # Plain text at a TLS port is logged, and the member keeps running.
        with socket.create_connection(("127.0.0.1", member.client)) as raw:
            raw.sendall(b"GET /health HTTP/1.1\r\n\r\n")
            raw.settimeout(5)
            assert not raw.recv(100).startswith(b"HTTP/1.1 200")
        harness.wait_for(lambda: '"error":"tls: first record does not look like a TLS handshake"' in member.log())
        rejections = refusals(member)
        # The lines are about the client with another authority and about the plain text. Connections that only test whether
        # the port is open are not logged.
        assert all("tls: " in line for line in rejections) and ".cc:" not in member.log()
        for piece in (b"", b"\x16\x03"):
            with socket.create_connection(("127.0.0.1", member.client)) as raw:
                raw.sendall(piece)
        assert shown(member, alpn=["h2"])[1] == "h2"
        # The line about the last connection of etcdctl can be late.
        assert all('"error":"remote error: tls: ' in line for line in refusals(member)[len(rejections):])
        assert "serving client traffic securely" in member.log()
        # A renewed certificate is used without a restart.
        renewed = authority.issue("server", common_name="renewed")
        assert shown(member)[0] == renewed[2].public_bytes(serialization.Encoding.DER)
        assert etcdctl(member, authority.path).stdout == "OK\n"


def test_a_client_that_resets_its_connection_in_the_handshake_is_not_rejected(tmp_path, authority):
    server = authority.issue("server")
    with SecureMember(tmp_path / "m", extra=["--cert-file", server[0], "--key-file", server[1]]) as member:
        sent = ssl.MemoryBIO()
        with pytest.raises(ssl.SSLWantReadError):
            authority.client_context().wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost").do_handshake()
        with socket.create_connection(("127.0.0.1", member.client), timeout=30) as raw:
            raw.sendall(sent.read())
            assert raw.recv(1)
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        assert shown(member, alpn=["h2"])[1] == "h2"
    assert refusals(member) == []


def test_invalid_client_certificates_are_refused(tmp_path, authority):
    server, client, revoked = authority.issue("server"), authority.issue("client"), authority.issue("revoked")
    crl = authority.revoke(revoked[2])
    extra = ["--cert-file", server[0], "--key-file", server[1], "--client-cert-auth", "--trusted-ca-file", authority.path, "--client-crl-file", crl]
    with SecureMember(tmp_path / "m", extra=extra) as member:
        assert etcdctl(member, authority.path, client).stdout == "OK\n"
        strangers = {
            "nobody": None, "another authority's": Authority(tmp_path, "other").issue("stranger"), "revoked": revoked,
            "expired": authority.issue("expired", first_day=-9, last_day=-2), "early": authority.issue("early", first_day=2),
        }
        for name, certificate in strangers.items():
            before = len(refusals(member))

            def is_logged():
                assert etcdctl(member, authority.path, certificate, limit="2s").returncode != 0, name
                return len(refusals(member)) > before

            harness.wait_for(is_logged)
        assert "revoked" in member.log()
        for reason in ("tls: client didn't provide a certificate", "tls: failed to verify certificate"):
            assert f'"error":"{reason}' in member.log()
        assert etcdctl(member, authority.path, client).stdout == "OK\n"


class SecurePeerMember(SecureMember):
    """A member with TLS on the peer port, too."""

    def arguments(self):
        return [text.replace(f"http://127.0.0.1:{self.peer}", f"https://127.0.0.1:{self.peer}") for text in super().arguments()]


def answers(port, authority, certificate):
    """Whether a port answers a client with that certificate."""
    context = authority.client_context()
    context.load_cert_chain(certificate[0], certificate[1])
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as raw, context.wrap_socket(raw, server_hostname="localhost") as secured:
            secured.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            return secured.recv(100).startswith(b"HTTP/1.1 200")
    except OSError:
        return False


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_certificates_of_a_revoked_authority_are_refused(tmp_path, authority, kind):
    """When an authority is revoked, both ports refuse all certificates that it has issued, without a restart."""
    middle, other = Authority(tmp_path, "middle", authority), Authority(tmp_path, "other", authority)
    server, client, sibling = authority.issue("server"), middle.issue("client"), other.issue("sibling")
    crl = authority.revoke(authority.issue("revoked")[2])
    files = ["cert-file", server[0], "key-file", server[1], "client-cert-auth", None, "trusted-ca-file", authority.path]
    extra = [text for text in (
        f"--{prefix}{name}" + (f"={value}" if value else "")
        for prefix in ("", "peer-") for name, value in zip(files[::2], files[1::2]))]
    extra += ["--client-crl-file", crl, "--peer-crl-file", crl]
    program = harness.go_program("etcd") if kind == "go" else None
    with SecurePeerMember(tmp_path / "m", program=program, extra=extra) as member:
        for port in (member.client, member.peer):
            assert answers(port, authority, client) and answers(port, authority, sibling)
            assert not answers(port, authority, Authority(tmp_path, "stranger").issue("stranger"))
        authority.revoke(middle.certificate)
        for port in (member.client, member.peer):
            assert not answers(port, authority, client) and answers(port, authority, sibling)
        harness.wait_for(lambda: member.log().count(" revoked") >= 2)


def test_unfinished_handshakes_time_out(tmp_path, authority):
    """The member and the proxy close connections whose handshake takes longer than ten seconds."""
    from test_proxy import Proxy

    server = authority.issue("server")
    flags = ["--cert-file", server[0], "--key-file", server[1]]
    with SecureMember(tmp_path / "m", extra=flags) as member:
        with Proxy(tmp_path, "grpc-proxy", f"https://{member.endpoint}", "--cacert", authority.path, *flags) as proxy:
            connections = [socket.create_connection(("127.0.0.1", port)) for port in (member.client, proxy.client) for _ in range(2)]
            try:
                for connection in connections[::2]:
                    connection.sendall(b"\x16\x03\x01\x00\xc8\x01\x00\x00\xc4\x03\x03")
                for connection in connections:
                    connection.settimeout(30)
                    assert connection.recv(1) == b""
            finally:
                for connection in connections:
                    connection.close()


def test_client_certificates_need_the_allowed_hostname(tmp_path, authority):
    server = authority.issue("server")
    inside, outside = authority.issue("inside", hosts=["a.example.com"]), authority.issue("outside", hosts=["b.example.org"])
    extra = ["--cert-file", server[0], "--key-file", server[1], "--client-cert-auth", "--trusted-ca-file", authority.path,
             "--client-cert-allowed-hostname", "a.example.com"]
    with SecureMember(tmp_path / "m", extra=extra) as member:
        assert etcdctl(member, authority.path, inside).stdout == "OK\n"
        assert etcdctl(member, authority.path, outside, limit="2s").returncode != 0


def test_tls_versions_can_be_limited(tmp_path, authority):
    server = authority.issue("server")
    extra = ["--cert-file", server[0], "--key-file", server[1], "--tls-min-version", "TLS1.3"]
    with SecureMember(tmp_path / "m", extra=extra) as member:
        assert shown(member)[2] == "TLSv1.3"
        with pytest.raises(ssl.SSLError):
            shown(member, maximum=ssl.TLSVersion.TLSv1_2)
    extra = ["--cert-file", server[0], "--key-file", server[1], "--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "--tls-max-version", "TLS1.2"]
    with SecureMember(tmp_path / "n", extra=extra) as member:
        assert shown(member)[2] == "TLSv1.2"


def test_auto_tls_keeps_its_certificate(tmp_path):
    with SecureMember(tmp_path / "m", extra=["--auto-tls"]) as member:
        first = shown(member)[0]
        assert etcdctl(member, insecure=True).stdout == "OK\n"
        assert own_etcdctl(member, "get", "a", "--print-value-only") == "1\n"
        names = x509.load_der_x509_certificate(first).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert names.get_values_for_type(x509.IPAddress) == [ipaddress.ip_address("127.0.0.1")]
        member.stop()
        member.start()
        assert shown(member)[0] == first, "kept in the data directory"


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_one_port_serves_http_and_https(tmp_path, authority, kind):
    """A port that is listed with both schemes serves both."""
    server = authority.issue("server")
    member = harness.Member(tmp_path / "m", program=harness.go_program("etcd") if kind == "go" else None)
    urls = f"http://127.0.0.1:{member.client},https://127.0.0.1:{member.client}"
    member.extra = ["--listen-client-urls", urls, "--advertise-client-urls", urls, "--cert-file", server[0], "--key-file", server[1]]
    with member:
        if kind == "go":
            # Its JSON gateway may lose the first connection that it makes to its own port.
            harness.wait_for(lambda: member.post("/v3/kv/range", {"key": harness.b64("a")})[0] == 200)
        member.put("a", "1")
        assert etcdctl(member, authority.path).stdout == "OK\n"
        assert harness.etcdctl(member, "get", "a", "--print-value-only").stdout == "1\n"
        trusting = authority.client_context()
        with socket.create_connection(("127.0.0.1", member.client)) as raw, trusting.wrap_socket(raw, server_hostname="localhost") as secured:
            # The request arrives in pieces, and the response comes over TLS.
            for piece in (b"GET /hea", b"lth HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"):
                secured.sendall(piece)
            assert b'"health":"true"' in secured.makefile("rb").read()
        # Data that is neither HTTP nor TLS does no harm.
        with socket.create_connection(("127.0.0.1", member.client)) as raw:
            raw.sendall(b"\x16\x03\x01\x00\x05hello")
        assert member.get("/health")[0] == 200


def test_our_etcdctl_connects_to_gos_auto_tls(tmp_path):
    """Its certificate's key uses a curve that our TLS library does not offer by default."""
    with SecureMember(tmp_path / "m", program=harness.go_program("etcd"), extra=["--auto-tls"]) as member:
        assert etcdctl(member, insecure=True).stdout == "OK\n"
        assert own_etcdctl(member, "get", "a", "--print-value-only") == "1\n"


def test_invalid_certificate_files_prevent_a_start(tmp_path, authority):
    server, other = authority.issue("server"), authority.issue("other")
    broken = authority.write("broken.pem", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
    for certificate, key in ((server[0], str(tmp_path / "missing")), (broken, server[1]), (server[0], other[1]), (server[0], "")):
        member = SecureMember(tmp_path / "m", extra=["--cert-file", certificate, "--key-file", key])
        member.start(wait=False)
        assert member.process.wait(20) == 1
        assert any(word in member.log_tail() for word in ("certificate", "key"))


def test_the_common_name_of_a_certificate_is_the_user(tmp_path, authority):
    server, alice = authority.issue("server"), authority.issue("alice", common_name="alice")
    extra = ["--cert-file", server[0], "--key-file", server[1], "--client-cert-auth", "--trusted-ca-file", authority.path]
    with SecureMember(tmp_path / "m", extra=extra) as member:
        def run(*arguments):
            return etcdctl(member, authority.path, alice, arguments)

        for arguments in (
            ("user", "add", "root:secret"), ("role", "add", "root"), ("user", "grant-role", "root", "root"),
            ("user", "add", "alice", "--no-password"), ("role", "add", "writer"),
            ("role", "grant-permission", "writer", "readwrite", "a", "b"), ("user", "grant-role", "alice", "writer"), ("auth", "enable"),
        ):
            done = run(*arguments)
            assert done.returncode == 0, (arguments, done.stderr)
        assert run("put", "a1", "mine").stdout == "OK\n"
        denied = run("put", "c1", "not mine")
        assert denied.returncode != 0 and "permission denied" in denied.stderr
        assert run("--user", "root:secret", "put", "c1", "root's").stdout == "OK\n"


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_unix_sockets_serve_tls(tmp_path, authority, kind):
    """`unixs://` serves gRPC and HTTP over TLS, and nothing without TLS."""
    server = authority.issue("server")
    program = harness.go_program("etcd") if kind == "go" else None
    # Go requires a host and a port in the URL, and uses both together as the file's name.
    path = tmp_path / "etcd.sock:1"
    member = harness.Member(tmp_path / "m", program=program, wrapper=["env", f"--chdir={tmp_path}"])
    urls = f"http://127.0.0.1:{member.client},unixs://etcd.sock:1"
    member.extra = ["--listen-client-urls", urls, "--cert-file", server[0], "--key-file", server[1]]
    with member:
        with open(authority.path, "rb") as file:
            credentials = grpc.ssl_channel_credentials(file.read())
        override = [("grpc.ssl_target_name_override", "localhost")]
        with grpc.secure_channel(f"unix:{path}", credentials, options=override) as channel:
            channel.unary_unary("/etcdserverpb.KV/Put")(b"\x0a\x01k\x12\x01v", timeout=10)
        assert member.all_keys()[0]["value"] == harness.b64("v")
        trusting = authority.client_context()
        with unix_connection(path) as raw, trusting.wrap_socket(raw, server_hostname="localhost") as secured:
            assert secured.getpeercert(True) == server[2].public_bytes(serialization.Encoding.DER)
            secured.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            assert b'"health":"true"' in secured.makefile("rb").read()
        stranger = Authority(tmp_path, "other").client_context()
        with unix_connection(path) as raw, pytest.raises(ssl.SSLCertVerificationError):
            stranger.wrap_socket(raw, server_hostname="localhost")
        # Plain text gets no response, and the member keeps running.
        with unix_connection(path) as raw:
            raw.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            try:
                assert not raw.recv(100).startswith(b"HTTP/1.1 200")
            except ConnectionResetError:
                pass
        # Clients compare the certificate's names with the socket's file name, without the part that looks like a port.
        good, other = tmp_path / "localhost:7", tmp_path / "other:7"
        for link in (good, other):
            link.symlink_to(path)
        for program in filter(None, (harness.go_program("etcdctl"), os.environ.get("CTL_UNDER_TEST"))):
            for link, expected, limit in ((good, "k\nv\n", "15s"), (other, "", "2s")):
                command = [program, f"--endpoints=unixs://{link}", f"--cacert={authority.path}", f"--command-timeout={limit}", "get", "k"]
                done = subprocess.run(command, capture_output=True, text=True, timeout=30, env=harness.clean_environment())
                assert done.stdout == expected, (command, done.stderr)


def unix_connection(path):
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(10)
    connection.connect(str(path))
    return connection
