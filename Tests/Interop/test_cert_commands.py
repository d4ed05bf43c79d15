"""`etcdutl cert`, judged by members, by Go etcd and by OpenSSL; and the certificates of the examples in container/."""

import datetime
import json
import os
import re
import shlex
import shutil
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
from cryptography import x509

import harness
from processes import Process
from support.tls import Authority

UTL = os.environ.get("UTL_UNDER_TEST", "")
ROOT = Path(__file__).parents[2]
pytestmark = pytest.mark.skipif(not UTL, reason="UTL_UNDER_TEST names no program to test")


@pytest.fixture(autouse=True)
def work(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def cert(*words, code=0):
    run = subprocess.run([UTL, "cert", *map(str, words)], capture_output=True, text=True, timeout=60, umask=0)
    assert run.returncode == code, run.stdout + run.stderr
    return run.stdout + run.stderr


def faults(*words):
    """The failed checks with their findings."""
    run = subprocess.run([UTL, "cert", "check", "-w", "json", *map(str, words)], capture_output=True, text=True, timeout=60)
    failed = [each for each in json.loads(run.stdout)["checks"] if each["result"] == "FAIL"]
    assert run.returncode == (1 if failed else 0) and all(each["repair"] for each in failed)
    return {each["check"]: each["finding"] for each in failed}


def openssl(words):
    return subprocess.run(["openssl", *shlex.split(words)], capture_output=True, text=True, timeout=60).returncode == 0


def files():
    return {str(path): path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def load(path):
    return x509.load_pem_x509_certificate(Path(path).read_bytes())


def hosts(path):
    return [str(name.value) for name in load(path).extensions.get_extension_for_class(x509.SubjectAlternativeName).value]


def ask(port, trusted, certificate, request=b"GET /version HTTP/1.0\r\n\r\n"):
    """The response to a client of OpenSSL with this certificate; empty if the client is refused."""
    context = ssl.create_default_context(cafile=trusted)
    context.load_cert_chain(certificate, str(certificate).replace(".crt", ".key"))
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="localhost") as connection:
            connection.sendall(request)
            return connection.recv(4096)
    except (ssl.SSLError, ConnectionError):
        return b""


def start(folder, programs, flags):
    """A cluster with TLS. Returns the client port and the peer port of each member."""
    ports = [(harness.free_port(), harness.free_port()) for _ in programs]
    cluster = ",".join(f"m{number}=https://localhost:{peer}" for number, (_, peer) in enumerate(ports))
    for number, (program, own, (client, peer)) in enumerate(zip(programs, flags, ports, strict=True)):
        Process([
            program, f"--name=m{number}", f"--data-dir={folder}/data{number}", f"--initial-cluster={cluster}", *own,
            f"--listen-client-urls=https://127.0.0.1:{client}", f"--advertise-client-urls=https://localhost:{client}",
            f"--listen-peer-urls=https://127.0.0.1:{peer}", f"--initial-advertise-peer-urls=https://localhost:{peer}",
        ], folder / f"m{number}.log", harness.clean_environment())
    for number in range(len(ports)):
        harness.wait_for(lambda number=number: "serving client traffic securely" in (folder / f"m{number}.log").read_text())
    return ports


def test_members_of_both_kinds_accept_the_files_and_keep_clients_off_the_peer_port(tmp_path):
    cert("ca", "--dir=my certs")
    printed = [cert("member", f"m{number}", "--dir=my certs").partition("URLs and:\n")[2] for number in range(2)]
    assert "ETCDCTL_CERT='my certs/alice/client.crt'" in cert("client", "alice", "--dir=my certs")
    ports = start(tmp_path, [harness.OURS, harness.go_program("etcd")], [shlex.split(text.replace("\\\n", "")) for text in printed])
    os.chdir("my certs")
    body = b'{"key":"YQ==","value":"Yg=="}'
    put = b"POST /v3/kv/put HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    cert("member", "m0", "--dir=.", "--overwrite")
    for client, peer in ports:
        assert b" 200 " in ask(client, "alice/ca.crt", "alice/client.crt", put)
        assert b" 200 " in ask(peer, "m0/peer-ca.crt", "m0/peer.crt")
        assert ask(peer, "m0/peer-ca.crt", "alice/client.crt") == ask(peer, "m0/peer-ca.crt", "m0/server.crt") == b""
    assert "others may refuse" not in (tmp_path / "m0.log").read_text()
    verify = "verify -x509_strict -auth_level 2"
    assert openssl(f"{verify} -CAfile m0/ca.crt -purpose sslserver -verify_hostname m0 -verify_ip ::1 m0/server.crt")
    assert openssl(f"{verify} -CAfile m0/peer-ca.crt -purpose sslclient m0/peer.crt")
    assert openssl(f"{verify} -CAfile alice/ca.crt -purpose sslclient alice/client.crt")
    assert not openssl(f"{verify} -CAfile alice/ca.crt -purpose sslserver alice/client.crt")
    assert load("alice/client.crt").subject.rfc4514_string() == "CN=alice"
    private = [path for path in Path().rglob("*") if path.suffix != ".crt"]
    assert len(private) == 11 and all(path.stat().st_mode & 0o077 == 0 for path in private)


def test_keys_are_replaced_only_on_request():
    cert("ca")
    cert("member", "m1", "--hosts=*.Example.com.,10.0.0.1", "--hosts=[fd00::1]")
    cert("client", "alice")
    names = ["m1", "*.example.com", "10.0.0.1", "fd00::1", "localhost", "127.0.0.1", "::1"]
    assert hosts("certificates/m1/server.crt") == hosts("certificates/m1/peer.crt") == names
    os.remove("certificates/m1/server.key")
    os.remove("certificates/m1/server.crt")
    before = files()
    assert "never replaced" in cert("ca", code=1)
    assert "m1/peer.key" in cert("member", "m1", code=1) and "--overwrite" in cert("client", "alice", code=1)
    assert "a member's folder" in cert("client", "m1", code=1)
    assert files() == before
    key = Path("certificates/m1/peer.key")
    owner = 65532 if os.geteuid() == 0 else os.geteuid()
    os.chown(key, owner, -1)
    key.chmod(0o644)
    assert "replaced certificates/m1/peer.key" in cert("member", "m1", "--overwrite")
    assert key.read_bytes() != before[str(key)] and (key.stat().st_uid, key.stat().st_mode & 0o777) == (owner, 0o600)
    assert set(hosts("certificates/m1/peer.crt")) == set(names) and not list(Path().rglob("*.tmp"))
    os.remove("certificates/authority/peer-ca.crt")
    assert "peer-ca.key exists without" in cert("ca", code=1)


def test_mistakes_are_named_and_write_nothing():
    assert "etcdutl cert ca" in cert("member", "m1", code=1)
    cert("ca")
    before = files()
    for words, message in [
        ("member m1 --hosts=https://m1:2380", "leave out scheme"), ("member m1 --hosts=0.0.0.0", "only for listening"),
        ("member m1 --hosts=10.0.0.256", "neither"), ("member m1 --hosts='a b'", "neither"), ("member m1 --hosts=a,,b", "neither"),
        ("member m1 --days=0", "--days"), ("member m1 --days=9999999999999", "--days"), ("member ../m1", "--out"),
        ("client authority", "must not be handed out"), ("client a --out=", "--out"), ("check x --as=member", "--as must be"),
        ("check x --as=client --hosts=a", "--hosts"), ("check x --as=peer --from=m1", "--from"),
    ]:
        assert message in cert(*shlex.split(words), code=128), words
    for words, message in [("server m1", "unknown"), ("client ''", "1 to 64"), ("client " + "a" * 65, "1 to 64"), ("check x", '"as"')]:
        assert message in cert(*shlex.split(words), code=1), words
    assert files() == before


def test_an_authority_of_another_tool_issues():
    os.makedirs("certificates/authority")
    os.chdir("certificates/authority")
    make = "req -x509 -newkey rsa:2048 -noenc -days 30 -subj /O=Firm/CN=theirs -keyout ca.key -out ca.crt"
    assert openssl(make)
    Path("ca.crt").write_text(Path("ca.crt").read_text() + Path("ca.key").read_text())
    assert "kept ../authority/ca.crt" in cert("ca", "--dir=..")
    assert "when its authority ends" in cert("member", "m1", "--dir=..")
    assert openssl("verify -CAfile ../m1/ca.crt ../m1/server.crt") and "KEY" not in Path("../m1/ca.crt").read_text()
    assert load("../m1/server.crt").not_valid_after_utc == load("ca.crt").not_valid_after_utc
    shutil.copy("ca.key", "peer-ca.key")
    assert "is not the key of" in cert("member", "m2", "--dir=..", code=1)
    shutil.copy("ca.crt", "peer-ca.crt")
    assert "clients could use the peer port" in cert("member", "m2", "--dir=..", code=1)
    assert openssl(make + " -addext keyUsage=digitalSignature")
    assert "lacks keyCertSign" in cert("client", "alice", "--dir=..", code=1)


def foreign_authority(options):
    os.makedirs("certificates/authority")
    os.chdir("certificates/authority")
    assert openssl(f"req -x509 -noenc -days 30 -subj /O=Firm/CN=theirs -keyout ca.key -out ca.crt {options}")
    cert("ca", "--dir=..")


@pytest.mark.parametrize(("options", "label"), [
    ("-newkey rsa:2048 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest", "PRIVATE KEY"),
    ("-newkey rsa:1024", "RSA PRIVATE KEY"),
    ("-newkey ed25519", "ED25519 PRIVATE KEY"),
    ("-newkey ec -pkeyopt ec_paramgen_curve:P-384", "EC PRIVATE KEY"),
])
def test_rare_authorities_issue_whatever_the_label_of_their_key(options, label):
    foreign_authority(options)
    Path("ca.key").write_text(Path("ca.key").read_text().replace("PRIVATE KEY", label))
    cert("member", "m1", "--dir=..")
    assert openssl("verify -auth_level 0 -CAfile ca.crt ../m1/server.crt")


def test_an_authority_that_spells_out_a_default_issues():
    foreign_authority("-newkey rsa:2048")
    der = ssl.PEM_cert_to_DER_cert(Path("ca.crt").read_text())
    # Basic constraints with `critical FALSE`, which DER leaves out. Nobody checks the signature of a trusted certificate.
    changed = der.replace(bytes.fromhex("551d130101ff"), bytes.fromhex("551d13010100"))
    assert changed != der
    Path("ca.crt").write_text(ssl.DER_cert_to_PEM_cert(changed))
    cert("client", "alice", "--dir=..")
    assert openssl("verify -CAfile ca.crt ../alice/client.crt")


def test_an_authority_that_cannot_sign_says_why():
    foreign_authority("-newkey ec -pkeyopt ec_paramgen_curve:P-224")
    assert "ca.key: it needs RSA (from 1024 bits" in cert("client", "alice", "--dir=..", code=1)


def test_name_constraints_remove_only_hosts_that_nobody_asked_for():
    foreign_authority("-newkey rsa:2048 -addext nameConstraints=critical,permitted;DNS:example.com,permitted;IP:10.0.0.0/255.0.0.0")
    for words in (["--hosts=m1.example.com,10.0.0.1"], ["--overwrite"]):
        assert "forbid them: m1, localhost, 127.0.0.1, ::1\n" in cert("member", "m1", "--dir=..", *words)
        assert hosts("../m1/server.crt") == hosts("../m1/peer.crt") == ["m1.example.com", "10.0.0.1"]
    assert openssl("verify -CAfile ca.crt ../m1/server.crt")
    assert "localhost is not permitted" in cert("member", "m2.example.com", "--dir=..", "--hosts=10.0.0.2,localhost", code=1)
    assert "m2.other.org is not permitted" in cert("member", "m2", "--dir=..", "--hosts=m2.other.org", code=1)
    assert "name its hosts with --hosts" in cert("member", "m2", "--dir=..", code=1)


def test_files_may_be_pipes(tmp_path):
    for words in (["ca"], ["member", "m0"], ["client", "alice"]):
        cert(*words)
    os.chdir("certificates")
    # The shell keeps the pipes open for the member, which reads its files again for new connections.
    script = tmp_path / "member"
    files = {"cert-file": "server.crt", "key-file": "server.key", "trusted-ca-file": "ca.crt", "peer-cert-file": "peer.crt",
             "peer-key-file": "peer.key", "peer-trusted-ca-file": "peer-ca.crt"}
    script.write_text(f'#!/bin/bash\nexec "{harness.OURS}" "$@" ' + " ".join(f"--{flag}=<(cat m0/{name})" for flag, name in files.items()))
    script.chmod(0o755)
    [(port, _)] = start(tmp_path, [str(script)], [["--client-cert-auth"]])

    def shell(line):
        return subprocess.run(["bash", "-c", line], capture_output=True, text=True, timeout=60)

    command = f"{shlex.quote(os.environ['CTL_UNDER_TEST'])} --endpoints=https://localhost:{port} put a b"
    for line in (
        f"{command} --cacert <(cat alice/ca.crt) --cert <(cat alice/client.crt) --key <(cat alice/client.key)",
        f"cat alice/client.* | {command} --cacert alice/ca.crt --cert /dev/stdin --key /dev/stdin",
    ):
        assert (done := shell(line)).stdout == "OK\n", done.stderr
    utl = shlex.quote(UTL)
    assert "FAIL" not in shell(f"{utl} cert check <(cat alice/client.crt) --as=client --cacert <(cat alice/ca.crt) || echo FAIL").stdout
    assert "it is empty" in shell(f"{utl} cert check alice/client.crt --as=client --crl-file <(true) 2>&1").stdout
    assert "read /dev/zero: it has more than 16 MiB" in shell(f"{command} --cacert /dev/zero").stderr


def test_a_certificate_that_is_too_large_for_session_tickets_is_logged(tmp_path):
    cert("ca")
    flags = shlex.split(cert("member", "m0").partition("URLs and:\n")[2].replace("\\\n", ""))
    [(port, _)] = start(tmp_path, [harness.OURS], [flags])
    for count, is_served in [(1100, True), (2000, False)]:
        cert("member", "big", "--overwrite", "--hosts=" + ",".join(f"host-{number}.example.com" for number in range(count)))
        assert "rejected connection" not in (tmp_path / "m0.log").read_text()
        assert (b" 200 " in ask(port, "certificates/big/ca.crt", "certificates/big/server.crt")) == is_served
    harness.wait_for(lambda: "issue one with fewer names" in (tmp_path / "m0.log").read_text())


def test_the_check_says_what_a_member_says(tmp_path):
    ours, other = Authority(tmp_path), Authority(tmp_path, "other")
    own, key, _ = ours.issue("own", "member")
    cases = {
        None: ours.issue("good", "member"), "dates": ours.issue("old", "member", first_day=-9, last_day=-1),
        "authority": other.issue("stranger", "member"), "revocation": ours.issue("revoked", "member"),
        "allowed-cn": ours.issue("misnamed", "someone"), "address": ours.issue("elsewhere", "member", hosts=(), address="127.0.0.9"),
    }
    revoked = ours.revoke(cases["revocation"][2])
    (_, port), = start(tmp_path, [harness.OURS], [[
        f"--cert-file={own}", f"--key-file={key}", f"--peer-cert-file={own}", f"--peer-key-file={key}",
        f"--peer-trusted-ca-file={ours.path}", f"--peer-crl-file={revoked}", "--peer-cert-allowed-cn=member"]])
    context = ours.client_context()
    for check, (certificate, key, _) in cases.items():
        found = faults(
            certificate, "--as=peer", "--key", key, "--cacert", ours.path, "--from=127.0.0.1", "--crl-file", revoked, "--allowed-cn=member")
        assert list(found) == ([check] if check else [])
        context.load_cert_chain(certificate, key)
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="localhost") as connection:
                connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                assert bool(connection.recv(4096)) == (check is None)
        except (ssl.SSLError, ConnectionError):
            assert check
        if check:
            reason = found[check].partition("current time")[0]
            harness.wait_for(lambda reason=reason: reason in (tmp_path / "m0.log").read_text())


def test_the_check_finds_several_faults_at_once(tmp_path):
    cert("ca")
    cert("member", "m1", "--days=2")
    cert("client", "alice")
    os.chdir("certificates")
    found = faults("alice/client.crt", "--as=peer", "--key=m1/peer.key", "--cacert=m1/peer-ca.crt")
    assert list(found) == ["key", "usage", "authority", "hosts"]
    assert "lacks serverAuth" in found["usage"] and "legacy Common Name" in found["hosts"]
    assert "not m2" in faults("m1/server.crt", "--as=server", "--cacert=m1/ca.crt", "--hosts=m1,m2")["hosts"]
    assert "--cacert" in cert("check", "m1/server.crt", "--as=server", code=1)
    assert "may have been switched" in faults("m1/server.key", "--as=server")["file"]
    assert "no such file" in faults("m1/server.crt", "--as=server", "--cacert=missing")["authority"]
    end = load("m1/server.crt").not_valid_after_utc
    assert abs(end - datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=2)) < datetime.timedelta(hours=1)
    assert f'WARN  dates: "m1" ends on {end.date()}' in cert("check", "m1/server.crt", "--as=server", "--cacert=m1/ca.crt")
    # Only the name in this certificate leads to the address.
    authority = Authority(tmp_path)
    assert faults(authority.issue("named", address="127.0.0.9")[0], "--as=peer", "--cacert", authority.path, "--from=127.0.0.1") == {}


def check_example(text, folder, host):
    """Judges the files in a member's folder as the example's settings use them."""
    text = text.lower().replace("_", "-")

    def setting(name):
        return folder + re.search(rf"(?:--|etcd-){name}-file(?:=|: )/etc/etcd(\S+)", text)[1]

    for role, prefix in [("server", ""), ("peer", "peer-")]:
        names = [setting(prefix + name) for name in ("cert", "key", "trusted-ca")]
        assert faults(names[0], f"--as={role}", "--key", names[1], "--cacert", names[2], "--hosts", f"{host},127.0.0.1") == {}
    client = [f"{folder}/client.crt", "--as=client", f"--key={folder}/client.key", "--cacert"]
    assert faults(*client, setting("trusted-ca")) == {}
    assert list(faults(*client, setting("peer-trusted-ca"))) == ["authority"]


@pytest.mark.parametrize("name, folder, host", [
    ("compose.yaml", "container/certificates/etcd-2", "etcd-2"), ("kubernetes/etcd.yaml", "certificates/etcd", "etcd-1.etcd-peers")])
def test_the_commands_of_an_example_make_its_files(name, folder, host):
    text = (ROOT / "container" / name).read_text()
    commands = "\n".join(re.findall(r"(?m)^#   +((?:etcdutl |for |done).*)", text))
    subprocess.run(["sh", "-ec", f'etcdutl() {{ "{UTL}" "$@"; }}\n{commands}'], check=True, timeout=120)
    check_example(text, folder, host)
    if "--overwrite" in text:
        before = {path: path.read_bytes() for path in Path(folder).glob("*.key")}
        renewal = re.sub(r"(?m)^(etcdutl cert (member|client).*)", r"\1 --overwrite", commands[commands.index("for "):])
        subprocess.run(["sh", "-ec", f'etcdutl() {{ "{UTL}" "$@"; }}\n{renewal}'], check=True, timeout=120)
        assert len(before) == 3 and all(path.read_bytes() != content for path, content in before.items())
        check_example(text, folder, host)
