"""Tests the page `/status`: who gets it, what it may load, and what it says about the other members."""

import base64
import hashlib
import re
import urllib.error
import urllib.request

import pytest

import harness
from cluster import Cluster
from test_auth import CHEAP, expect, log_in
from support.tls import Authority, SecureMember, etcdctl

FLAG = ["--enable-status-page"]


def page(member, port=None, method="GET", headers=None):
    """The status, header fields and text of the page."""
    request = urllib.request.Request(f"http://127.0.0.1:{port or member.client}/status", method=method, headers=headers or {})
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            return response.status, response.headers, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.headers, error.read().decode()


def test_the_page_exists_only_with_the_flag(member):
    assert page(member)[0] == 404


def test_the_policy_allows_only_the_page_s_own_style_and_script(tmp_path):
    with harness.Member(tmp_path / "m", extra=FLAG) as member:
        status, fields, text = page(member)
        assert status == 200 and fields["Content-Type"] == "text/html; charset=utf-8"
        rules = dict(rule.split(" ", 1) for rule in fields["Content-Security-Policy"].split("; "))
        assert rules["default-src"] == "'none'" and rules["connect-src"] == "'self'"
        for part in ("style", "script"):
            content, = re.findall(f"<{part}>(.*?)</{part}>", text, re.DOTALL)
            digest = base64.b64encode(hashlib.sha256(content.encode()).digest()).decode()
            assert rules[f"{part}-src"] == f"'sha256-{digest}'"
        assert fields["Access-Control-Allow-Origin"] is None, "pages of other sites must not read it"
        assert page(member, method="POST")[0] == 405


def test_the_busiest_clients_and_keys_are_shown(tmp_path):
    with harness.Member(tmp_path / "m", extra=FLAG) as member:
        assert "No requests since" in page(member)[2], "counting begins with the first page"

        def is_shown():
            member.put("/app/<b>/1", "secret")
            text = page(member)[2]
            assert "secret" not in text
            return "<bdi>127.0.0.1</bdi>" in text and "<bdi>/app/" in text

        harness.wait_for(is_shown)


@pytest.mark.parametrize("serves_gateway", [True, False])
def test_a_port_that_serves_no_keys_shows_no_names(tmp_path, serves_gateway):
    port = harness.free_port()
    flags = ["--listen-client-http-urls", f"http://127.0.0.1:{port}", f"--enable-grpc-gateway={str(serves_gateway).lower()}"]
    member = harness.Member(tmp_path / "m", extra=FLAG + flags)
    member.start(wait=False)
    try:
        harness.wait_for(lambda: "ready to serve client requests" in member.log())
        status, _, text = page(member, port)
        assert status == 200 and (f"127.0.0.1:{member.client}" in text) == serves_gateway
    finally:
        member.kill()


def test_names_are_shown_only_to_callers_who_may_see_everything(tmp_path):
    metrics = harness.free_port()
    extra = FLAG + CHEAP + ["--listen-metrics-urls", f"http://127.0.0.1:{metrics}"]
    with harness.Member(tmp_path / "m", extra=extra) as member:
        assert member.endpoint in page(member)[2]
        assert member.endpoint not in page(member, headers={"Host": "rebound.example:2379"})[2]
        assert member.endpoint not in page(member, port=metrics)[2]
        for name in ("root", "reader"):
            expect(member, "/v3/auth/user/add", {"name": name, "password": "x"})
        expect(member, "/v3/auth/user/grant", {"user": "root", "role": "root"})
        expect(member, "/v3/auth/enable")
        tokens = {name: log_in(member, name, "x") for name in ("root", "reader")}
        assert member.endpoint not in page(member)[2]
        assert member.endpoint not in page(member, headers={"Authorization": tokens["reader"]})[2]
        assert member.endpoint not in page(member, headers={"Authorization": "wrong"})[2]
        text = page(member, headers={"Authorization": tokens["root"]})[2]
        assert member.endpoint in text and "Who and what is busy" in text
        assert "Who and what is busy" not in page(member, headers={"Authorization": tokens["reader"]})[2]
        assert member.endpoint not in page(member, port=metrics, headers={"Authorization": tokens["root"]})[2]


def test_the_client_certificate_of_root_shows_the_names(tmp_path):
    authority = Authority(tmp_path)
    server = authority.issue("server")
    certificates = {name: authority.issue(name, common_name=name) for name in ("root", "reader")}
    files = ["--cert-file", server[0], "--key-file", server[1], "--trusted-ca-file", authority.path, "--client-cert-auth"]
    with SecureMember(tmp_path / "m", extra=FLAG + CHEAP + files) as member:
        def sees_names(name):
            context = authority.client_context()
            context.load_cert_chain(*certificates[name][:2])
            with urllib.request.urlopen(f"https://127.0.0.1:{member.client}/status", context=context, timeout=10) as response:
                return "Who and what is busy" in response.read().decode()

        assert sees_names("root") and sees_names("reader"), "without authentication, every client may read the keys"
        for arguments in (
            ["user", "add", "root", "--no-password"], ["user", "grant-role", "root", "root"], ["user", "add", "reader", "--no-password"],
            ["auth", "enable"],
        ):
            done = etcdctl(member, authority.path, certificates["root"], arguments)
            assert done.returncode == 0, done.stderr
        assert sees_names("root") and not sees_names("reader")


def rows(text):
    """The cells of the table of members, by the member's name."""
    found = re.findall(r'<tr role="row"><th scope="row" role="rowheader"><bdi>(\w+)</bdi>.*?</tr>', text, re.DOTALL)
    bodies = re.findall(r'<tr role="row"><th scope="row".*?</tr>', text, re.DOTALL)
    cells = [dict(re.findall(r'data-label="(\w+)">(?:<strong[^>]*>)?([^<]*)', body)) for body in bodies]
    return dict(zip(found, cells))


def test_every_member_knows_the_state_of_the_others(tmp_path):
    with Cluster(tmp_path, extra=lambda kind: FLAG) as cluster:
        leader = cluster.leader()
        leader.put("a", "1")
        cluster.wait_equal()
        expected = {member.name: ("3.7.1", "up to date") for member in cluster.members}

        def is_complete(member):
            """A page lacks what another member does not say within a second, or is just applying."""
            text = page(member)[2]
            found = {name: (row["Version"], row["Behind"]) for name, row in rows(text).items()}
            return found == expected and "<h1>Healthy</h1>" in text and rows(text)[cluster.leader().name]["Role"] == "Leader"

        for member in cluster.members:
            harness.wait_for(lambda: is_complete(member), 60)
        lost = next(member for member in cluster.members if member is not leader)
        lost.kill()

        def is_missed():
            text = page(leader)[2]
            return (f"member-silent: {lost.name}" in text and f"etcdctl member replace {lost.name} --peer-urls=URL" in text
                    and rows(text)[lost.name]["Connection"] == "not connected")

        harness.wait_for(is_missed, 60)


def test_members_of_go_etcd_are_shown_without_their_size(tmp_path):
    with Cluster(tmp_path, ("ours", "go", "ours"), extra=lambda kind: FLAG if kind == "ours" else []) as cluster:
        for member in cluster.members:
            if member.kind == "ours":
                # A member of ours is "unknown", too, if it needs longer than a second.
                harness.wait_for(
                    lambda: [row["Version"] for row in rows(page(member)[2]).values()] == ["3.7.1", "unknown", "3.7.1"])
