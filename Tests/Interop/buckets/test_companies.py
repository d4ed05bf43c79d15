"""Buckets that archive, demand encryption, and lie behind proxies and bad lines."""

import base64
import contextlib
import dataclasses
import math
import select
import socket
import socketserver
import threading
from datetime import UTC, datetime

import pytest

from harness import wait_for
from support.backups import age, restored_keys
from support.buckets import BUCKET, URL, Server, error, fill, self_signed, writer
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

SSE = "x-amz-server-side-encryption"


@contextlib.contextmanager
def tunnels(server, password):
    """A proxy that leads every CONNECT to `server`. Yields its URL, and the targets so far."""
    targets = []

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            head = list(iter(lambda: self.rfile.readline().strip(), b""))
            if b"Proxy-Authorization: Basic " + base64.b64encode(password) not in head:
                self.wfile.write(b"HTTP/1.1 407 Who\r\n\r\n")
                return
            targets.append(head[0].split()[1].decode())
            self.wfile.write(b"HTTP/1.0 200 Connection established\r\n\r\n")
            with socket.create_connection(("127.0.0.1", server.port)) as far, contextlib.suppress(OSError):
                ends = {far: self.connection, self.connection: far}
                while data := (ready := select.select(ends, [], [])[0][0]).recv(1 << 16):
                    ends[ready].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{listener.server_address[1]}", targets
        finally:
            listener.shutdown()


def upload_snapshots(member, count):
    before = member.log().count("uploaded full backup")
    wait_for(lambda: member.log().count("uploaded full backup") >= before + count, 120)


def generations(folder):
    """A stopped member's backup, with full snapshots after each of three values of `k`. Returns their revisions."""
    revisions = []
    with writer(folder, "--backup-every=1s", "--backup-keep=0") as member:
        upload_snapshots(member, 1)
        for number in range(3):
            revisions.append(member.put("k", str(number)))
            upload_snapshots(member, 2)
        member.stop()
    return revisions


def test_a_proxy_with_a_password_carries_many_requests_in_each_tunnel(tmp_path, use):
    files = self_signed(tmp_path)
    (tmp_path / "auth").write_bytes(b"\xef\xbb\xbfann:p@ss:word\r\n")
    with Server("rclone", tmp_path, certificate=files) as server, tunnels(server, b"ann:p@ss:word") as (proxy, targets):
        # Only the proxy knows this name.
        use({**server.variables, "AWS_CA_BUNDLE": files[0], "AWS_ENDPOINT_URL": "https://bucket.test"})
        flags = [f"--backup-proxy={proxy}", f"--backup-proxy-auth-file={tmp_path / 'auth'}"]
        with writer(tmp_path, "--backup-every=1s", "--backup-keep=0", *flags) as member:
            keys = fill(member, 2)
            upload_snapshots(member, 12)
            member.stop()
        assert set(targets) == {"bucket.test:443"} and len(targets) < len(server.names("etcd/"))
        assert restored_keys(tmp_path, f"--from={URL}", *flags) == keys
        assert "--backup-proxy-auth-file" in tool("etcdutl", "backup", "list", URL, flags[0]).stderr
        done = tool("etcdutl", "backup", "list", URL, *flags, variables={"AWS_ENDPOINT_URL": "https://other.test", "AWS_MAX_ATTEMPTS": "1"})
        assert done.returncode != 0 and "certificate" in done.stderr, done.stderr


def test_a_password_in_the_url_of_the_proxy_is_refused_and_not_logged(tmp_path, use):
    url = "http://ann:hidden@127.0.0.1:3128"
    for flags, variables in (([f"--backup-proxy={url}"], {}), ([], {"ETCD_BACKUP_PROXY": url})):
        done = tool("etcd", f"--data-dir={tmp_path / 'data'}", f"--backup-to={URL}", *flags, variables=variables)
        assert done.returncode != 0 and "takes no password" in done.stderr and "hidden" not in done.stderr, done.stderr


def test_a_policy_that_demands_a_key_gets_it_and_cut_downloads_go_on(tmp_path, proxy):
    def policy(request):
        creates = request.method == "PUT" and not request.query or request.method == "POST" and "uploads" in request.query
        if [request.headers.get(name) for name in (SSE, SSE + "-aws-kms-key-id")] != (["aws:kms", "alias/etcd"] if creates else [None] * 2):
            return error(403, "AccessDenied")
        response = proxy.forward(request)
        response.cut = 700_000
        return response

    proxy.interfere = policy
    with writer(tmp_path, "--backup-every=2s") as member:
        wait_for(lambda: "this needs s3:PutObject, and the --backup-sse" in member.log())
        member.stop()
        member.extra += ["--backup-sse=aws:kms", "--backup-sse-kms-key-id=alias/etcd"]
        member.start()
        keys = fill(member, 9)
        upload_snapshots(member, 2)
        member.stop()
    assert member.log().count("does not confirm --backup-sse") == 1 and any("partNumber" in request.query for request in proxy.requests)
    assert restored_keys(tmp_path, f"--from={URL}") == keys


def test_withheld_objects_matter_only_where_they_are_needed(tmp_path, proxy):
    revisions = generations(tmp_path)
    snapshots = [key.removeprefix("etcd/") for key in proxy.server.names("etcd/snapshot-")]

    def withhold(code, fits):
        proxy.interfere = lambda request: error(403, code) if "range" in request.headers and fits(request.name) else proxy.forward(request)

    for code, words in (("InvalidObjectState", "aws s3api restore-object --bucket=backups --key=etcd/"), ("AccessDenied", "s3:GetObject")):
        withhold(code, lambda name: name.split("-")[1] < snapshots[-1].split("-")[1])
        assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"2"}
        done = tool("etcdutl", "backup", "verify", URL)
        assert done.returncode == 0 and "withholds" in done.stdout, done.stdout
        done = tool("etcdutl", "snapshot", "restore", f"--from={URL}", f"--revision={revisions[0]}", "--dry-run")
        assert done.returncode != 0 and words in done.stderr and "damaged" not in done.stderr, done.stderr
    for is_withheld in (lambda name: name.split("-")[1] >= snapshots[-1].split("-")[1], lambda name: name.startswith("log-")):
        withhold("InvalidObjectState", is_withheld)
        done = tool("etcdutl", "snapshot", "restore", f"--from={URL}", "--dry-run")
        assert done.returncode != 0 and "restore-object" in done.stderr, done.stderr
    withhold("InvalidObjectState", lambda name: name.startswith("snapshot-"))
    listing = tool("etcdutl", "backup", "list", URL).stdout
    assert "withholds" in listing and "can be restored" not in listing, listing
    assert f'"{URL}/"' in tool("etcdutl", "backup", "list", f"s3://{BUCKET}").stderr


@pytest.mark.parametrize("fault", ["unknown code", "500", "cut"])
def test_an_old_object_that_keeps_failing_stops_neither_a_restore_nor_uploads(tmp_path, proxy, monkeypatch, fault):
    def interfere(request):
        if "range" not in request.headers or request.name not in bad:
            return proxy.forward(request)
        responses = {"unknown code": error(404, "kms:Unheard"), "500": error(500, "InternalError")}
        return responses.get(fault) or dataclasses.replace(proxy.forward(request), cut=0)

    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "2")
    with writer(tmp_path, "--backup-every=1s", "--backup-keep=0") as member:
        for text in ("old", "new"):
            member.put("k", text)
            upload_snapshots(member, 2)
        member.stop()
        names = [key.removeprefix("etcd/") for key in proxy.server.names("etcd/")]
        bad, proxy.interfere = [min(name for name in names if name.startswith("log-"))], interfere
        assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"new"}
        member.start()
        member.put("k", "later")
        upload_snapshots(member, 2)
        member.stop()
    assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"later"}
    bad = [key.removeprefix("etcd/") for key in proxy.server.names("etcd/")]
    done = tool("etcdutl", "snapshot", "restore", f"--from={URL}", "--dry-run")
    assert done.returncode != 0 and f"GET {URL}" in done.stderr and "other objects" not in done.stderr, done.stderr


def test_a_member_that_may_not_read_promises_no_restore(tmp_path, proxy):
    with writer(tmp_path) as member:
        def report():
            return tool("etcdctl", f"--endpoints={member.endpoint}", "check", "cluster").stdout

        wait_for(lambda: "brings this cluster back" in report())
        proxy.interfere = lambda request: error(403, "AccessDenied") if "range" in request.headers else proxy.forward(request)
        wait_for(lambda: "s3:GetObject" in member.log(), 100)
        wait_for(lambda: "backup-failing" in report())
        assert "not known yet" in report()


def test_a_time_in_a_withheld_history_does_not_give_the_one_before(tmp_path, proxy):
    for name in ("first", "second"):
        readable = proxy.server.names("etcd/")
        (tmp_path / name).mkdir()
        with writer(tmp_path / name) as member:
            member.put(name, "1")
            wait_for(lambda: age(member) < math.inf)
            member.stop()
    proxy.interfere = lambda request: (
        proxy.forward(request) if request.query or f"etcd/{request.name}" in readable else error(400, "KMS.DisabledException"))
    for flags in ([], [f"--at={datetime.now(UTC).isoformat()}"]):
        done = tool("etcdutl", "snapshot", "restore", f"--from={URL}", "--dry-run", *flags)
        assert done.returncode != 0 and "enable the object's KMS key" in done.stderr, done.stderr


def test_a_pruning_beside_a_restore_or_a_verification_is_no_damage(tmp_path, proxy):
    def prune_before(prefix):
        """Holds the first read of such a file back, until the member has replaced all files."""
        lock, is_due = threading.Lock(), True

        def interfere(request):
            nonlocal is_due
            if request.scope[0] == "tool" and request.name.startswith(prefix):
                with lock:
                    for _ in range(2 * is_due):
                        member.put("k", "v")
                        upload_snapshots(member, 2)
                    is_due = False
            return proxy.forward(request)

        proxy.interfere = interfere

    proxy.secrets["tool"] = proxy.variables["AWS_SECRET_ACCESS_KEY"]
    with writer(tmp_path, "--backup-every=1s", "--backup-keep=1") as member:
        member.put("k", "v")
        wait_for(lambda: age(member) < math.inf)
        for prefix in ("log-", "snapshot-"):
            for command in (["backup", "verify"], ["snapshot", "restore", f"--data-dir={tmp_path / prefix}", "--from"]):
                prune_before(prefix)
                done = tool("etcdutl", *command, URL, variables={"AWS_ACCESS_KEY_ID": "tool"})
                assert done.returncode == 0 and "damaged" not in done.stderr, done.stdout + done.stderr
