"""Members and etcdctl prefer the post-quantum key exchange X25519MLKEM768, like Go's. Python's OpenSSL may lack it, so these tests
write and read the first messages of a handshake themselves."""

import os
import socket
import subprocess

import pytest
from cryptography.hazmat.primitives.asymmetric import x25519

import harness
from support.tls import Authority
from test_tls_rotation import RotatingMember

HYBRID, X25519 = b"\x11\xec", b"\x00\x1d"
GROUPS, SIGNATURES, VERSIONS, KEY_SHARE = 10, 13, 43, 51
ENCAPSULATION_KEY_SIZE, CIPHERTEXT_SIZE, X25519_SIZE = 1184, 1088, 32


def sized(width, data):
    return len(data).to_bytes(width) + data


def split(width, data):
    """The field with a length at the start of `data`, and the rest."""
    end = width + int.from_bytes(data[:width])
    return data[width:end], data[end:]


def client_hello(groups):
    point = x25519.X25519PrivateKey.generate().public_key().public_bytes_raw()
    # Zeros are a valid key of ML-KEM.
    shares = {HYBRID: bytes(ENCAPSULATION_KEY_SIZE) + point, X25519: point}
    extensions = {
        GROUPS: sized(2, b"".join(groups)), SIGNATURES: sized(2, b"\x04\x03"), VERSIONS: sized(1, b"\x03\x04"),
        KEY_SHARE: sized(2, b"".join(group + sized(2, shares[group]) for group in groups))}
    body = b"\x03\x03" + bytes(32) + sized(1, b"") + sized(2, b"\x13\x01") + sized(1, b"\0")
    body += sized(2, b"".join(kind.to_bytes(2) + sized(2, value) for kind, value in extensions.items()))
    return b"\x16\x03\x01" + sized(2, b"\x01" + sized(3, body))


def first_key_share(connection):
    """Reads a ClientHello or a ServerHello, and returns the group and the size of its first key share."""
    connection.settimeout(60)
    with connection.makefile("rb") as reader:
        head = reader.read(5)
        assert head[:1] == b"\x16", head
        message = reader.read(int.from_bytes(head[3:]))
    is_client = message[0] == 1
    _, rest = split(1, message[38:])
    rest, _ = split(2, split(1, split(2, rest)[1])[1] if is_client else rest[3:])
    extensions = {}
    while rest:
        kind = int.from_bytes(rest[:2])
        extensions[kind], rest = split(2, rest[2:])
    share = extensions[KEY_SHARE][2 if is_client else 0:]
    return share[:2], len(split(2, share[2:])[0])


def offer_to(listener):
    listener.settimeout(60)
    with listener.accept()[0] as connection:
        return first_key_share(connection)


def test_members_choose_the_hybrid_key_exchange(tmp_path):
    with RotatingMember(tmp_path, "m", Authority(tmp_path)) as member:
        for port in (member.secure_port, member.peer):
            for groups, size in (([HYBRID, X25519], CIPHERTEXT_SIZE + X25519_SIZE), ([X25519], X25519_SIZE)):
                with socket.create_connection(("127.0.0.1", port)) as connection:
                    connection.sendall(client_hello(groups))
                    assert first_key_share(connection) == (groups[0], size)


def test_members_offer_the_hybrid_key_exchange_to_peers(tmp_path):
    member = RotatingMember(tmp_path, "m", Authority(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        member.initial += f",other=https://127.0.0.1:{listener.getsockname()[1]}"
        try:
            member.start(wait=False)
            assert offer_to(listener) == (HYBRID, ENCAPSULATION_KEY_SIZE + X25519_SIZE)
        finally:
            member.kill()


@pytest.mark.skipif(not os.environ.get("CTL_UNDER_TEST"), reason="CTL_UNDER_TEST names no etcdctl to test")
def test_etcdctl_offers_the_hybrid_key_exchange(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [
            os.environ["CTL_UNDER_TEST"], f"--endpoints=https://127.0.0.1:{listener.getsockname()[1]}",
            f"--cacert={Authority(tmp_path).path}", "--dial-timeout=60s", "--command-timeout=60s", "get", "key"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL, env=harness.clean_environment()) as process:
            try:
                assert offer_to(listener) == (HYBRID, ENCAPSULATION_KEY_SIZE + X25519_SIZE)
            finally:
                process.kill()
