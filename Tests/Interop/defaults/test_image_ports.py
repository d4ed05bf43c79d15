"""The image's defaults open no port that the user has not asked for. They run here on free ports, and 127.0.0.2 stands for the outside."""

import contextlib
import http.client
import random
import re
import socket
import sys
from pathlib import Path

import pytest

import harness
from support.operating import tool
from support.tls import Authority

sys.path.insert(0, str(Path(__file__).parents[3] / "container"))
from imagetool import recipe

OUTSIDE = "127.0.0.2"


class ImageMember(harness.Member):
    def __init__(self, folder, *flags, **variables):
        super().__init__(folder / "data", name="m", extra=flags)
        defaults = recipe.DEFAULTS.replace(recipe.DATA_DIRECTORY, str(self.directory))
        defaults = defaults.replace(":2379", f":{self.client}").replace(":2380", f":{self.peer}")
        self.environment = {"SWIFT_ETCD_DEFAULTS": defaults, **variables}

    def arguments(self):
        return [self.program, "--name=m", *self.extra]

    @contextlib.contextmanager
    def started(self):
        """Does not ask for the member's health, which may need TLS."""
        self.start(wait=False)
        try:
            yield
        finally:
            self.kill()

    def wait_for_log(self, text):
        """False if the member ends first."""
        harness.wait_for(lambda: text in self.log() or self.process.poll() is not None)
        return text in self.log()

    def refusal(self):
        self.log_path.unlink(missing_ok=True)
        with self.started():
            assert self.process.wait(60) == 1
        return self.log().splitlines()[-1]


def is_open(port):
    with socket.socket() as connection:
        return connection.connect_ex((OUTSIDE, port)) == 0


def answers_plainly(port):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        try:
            connection.request("GET", "/version")
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False


@pytest.mark.parametrize("seed", range(16))
def test_drawn_settings(tmp_path, seed):
    rng = random.Random(seed)
    authority = Authority(tmp_path)
    certificate, key, _ = authority.issue("m")
    member = ImageMember(tmp_path)

    def tls(prefix):
        pair = [f"--{prefix}cert-file={certificate}", f"--{prefix}key-file={key}"]
        checks = [f"--{prefix}client-cert-auth", f"--{prefix}trusted-ca-file={authority.path}"]
        return rng.choice([[], pair, pair + checks, [f"--{prefix}auto-tls"]])

    def urls(flags, port, has_tls):
        scheme = rng.choice(["http", "https", "https"]) if has_tls else "http"
        return [f"--{flag}={scheme}://127.0.0.1:{port}" for flag in rng.choice(flags)]

    client_tls, peer_tls = tls(""), tls("peer-")
    clients = urls([[], [], ["listen-client-urls", "advertise-client-urls"]], member.client, client_tls)
    peers = urls([[], [], ["initial-advertise-peer-urls"]], member.peer, peer_tls)
    member.extra = client_tls + peer_tls + clients + peers
    with member.started():
        assert member.wait_for_log('"msg":"serving client traffic'), member.log_tail()
        assert answers_plainly(member.client) == (not client_tls or "http://" in "".join(clients)), member.extra
        assert answers_plainly(member.peer) == (not peer_tls or "http://" in "".join(peers)), member.extra
        assert (is_open(member.client), is_open(member.peer)) == (not clients, bool(peers)), member.extra


def test_checks_of_clients_without_a_certificate_stop_the_start(tmp_path):
    assert "add --cert-file and --key-file" in ImageMember(tmp_path, "--client-cert-auth").refusal()


def test_the_peer_port_opens_for_a_cluster(tmp_path):
    member = ImageMember(tmp_path)
    add = ["etcdctl", f"--endpoints={member.endpoint}", "member", "add", "n", "--learner", "--peer-urls=http://127.0.0.1:1"]
    with member:
        refused = tool(*add)
        assert refused.returncode != 0 and not is_open(member.peer)
        update = re.search(r"etcdctl (member update \w+ --peer-urls=)", refused.stderr)[1] + f"http://{OUTSIDE}:{member.peer}"
        assert tool(*add[:2], *update.split()).returncode == 0
    member.extra = [re.search(r"--listen-peer-urls=[\w:/.]+", refused.stderr)[0]]
    with member:
        assert tool(*add).returncode == 0 and is_open(member.peer)
        member.stop()
    member.extra = []
    with member:
        assert is_open(member.peer) and answers_plainly(member.peer)


def test_the_advice_for_bitnamis_password_protects_a_new_member(tmp_path):
    member = ImageMember(tmp_path, "--bcrypt-cost=4", ETCD_ROOT_PASSWORD="made-up")
    advice = dict(re.findall(r"(ETCD_\w+)=([^ \"]+)", member.refusal()))
    (tmp_path / "password").write_text("made-up\n")
    member.environment |= advice | {"ETCD_INITIAL_ROOT_PASSWORD_FILE": str(tmp_path / "password")}
    # The default would have this URL, if the test did not change the ports.
    member.environment["ETCD_INITIAL_ADVERTISE_PEER_URLS"] = advice["ETCD_LISTEN_PEER_URLS"]
    with member:
        assert member.post("/v3/kv/put", {"key": harness.b64("k")})[0] != 200 and not is_open(member.peer)
        harness.etcdctl(member, "--user=root:made-up", "put", "k", "v")
    assert "made-up" not in member.log()


def test_data_start_with_bitnamis_password_only_if_they_have_authentication(tmp_path):
    member = ImageMember(tmp_path, "--bcrypt-cost=4")
    with member:
        member.put("k", "v")
    member.environment["ETCD_ROOT_PASSWORD"] = "made-up"
    assert "etcdctl user add root && etcdctl auth enable" in member.refusal() and "serving client traffic" not in member.log()
    del member.environment["ETCD_ROOT_PASSWORD"]
    with member:
        for words in ["user", "add", "root:made-up"], ["auth", "enable"]:
            assert tool("etcdctl", f"--endpoints={member.endpoint}", *words).returncode == 0
    # The member was killed, so only its WAL may know of the authentication.
    member.environment["ETCD_ROOT_PASSWORD"] = "made-up"
    with member:
        assert harness.etcdctl(member, "--user=root:made-up", "get", "k").stdout == "k\nv\n"
