"""Tests that a member outlasts full disks, floods of connections, limits and signals, and that its log and pages are true."""

import contextlib
import gzip
import http.client
import os
import random
import resource
import select
import signal
import socket
import socketserver
import ssl
import struct
import subprocess
import threading
from pathlib import Path

import pytest

import harness
import test_auth
from boltfile import database
from cluster import Cluster, retry
from harness import b64, wait_for
from support.tls import SecureMember, refusals
from test_backup import needs_etcdutl, restore
from test_proxy import Proxy

CTL, UTL = os.environ.get("CTL_UNDER_TEST", ""), os.environ.get("UTL_UNDER_TEST", "")
needs_etcdctl = pytest.mark.skipif(not CTL, reason="CTL_UNDER_TEST names no etcdctl to test")


def test_signals_act_as_on_go(member):
    for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGXFSZ, signal.SIGRTMAX):
        member.process.send_signal(number)
        member.put("a", "b")
    member.process.send_signal(signal.SIGQUIT)
    assert member.process.wait(60) == 2


@pytest.mark.parametrize("kind", ["metrics", "peer"])
def test_idle_connections_leave_descriptors_and_their_port_usable(tmp_path, kind):
    metrics = harness.free_port()
    flags = ["--snapshot-count=5", f"--listen-metrics-urls=http://127.0.0.1:{metrics}"]
    with harness.Member(tmp_path / "data", extra=flags, wrapper=["prlimit", "--nofile=256"]) as member:
        port, path = (metrics, "/health") if kind == "metrics" else (member.peer, "/version")
        idle = [socket.create_connection(("127.0.0.1", port), 60) for _ in range(300)]
        probe = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        probe.request("GET", path)
        assert probe.getresponse().status == 200
        for _ in range(20):
            member.put("a", "b")
        for each in idle:
            each.close()


def test_a_member_that_cannot_open_a_client_socket_creates_no_data(tmp_path):
    member = harness.Member(tmp_path / "data", extra=["--listen-client-urls", f"unix://{tmp_path}/missing/s"]).start(wait=False)
    assert member.process.wait(60) == 1
    assert not (member.directory / "member").exists()


def test_the_mapping_follows_the_quota(tmp_path):
    with harness.Member(tmp_path / "data", extra=["--quota-backend-bytes=100000000"]) as member:
        with open(f"/proc/{member.process.pid}/maps") as maps:
            ranges = [line.split()[0].split("-") for line in maps if line.endswith("/snap/db\n")]
        assert 0 < sum(int(end, 16) - int(start, 16) for start, end in ranges) < 400_000_000


def test_the_wal_directory_may_be_a_link_to_a_formatted_volume(tmp_path):
    (tmp_path / "volume" / "lost+found").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "volume")
    with harness.Member(tmp_path / "data", extra=[f"--wal-dir={tmp_path}/link"]) as member:
        member.put("a", "b")
    assert list((tmp_path / "volume").glob("*.wal"))
    with member:
        assert len(member.all_keys()) == 1


@pytest.mark.parametrize(("accepted", "encoding"), [("deflate, gzip", "gzip"), ("gzip;q=0", None), ("identity", None)])
def test_metrics_are_compressed_on_request(member, accepted, encoding):
    connection = http.client.HTTPConnection(member.endpoint, timeout=60)
    connection.request("GET", "/metrics", headers={"Accept-Encoding": accepted})
    response = connection.getresponse()
    assert response.getheader("Content-Encoding") == encoding
    assert b"etcd_server_has_leader 1" in (gzip.decompress(response.read()) if encoding else response.read())


def test_display_controls_are_escaped_in_the_access_log(tmp_path):
    with harness.Member(tmp_path / "data", extra=[f"--access-log={tmp_path}/access.log"]) as member:
        member.put("a\u202eb\u009bé", "v")
        member.stop()
    assert '"a\\u202eb\\u009bé"' in (tmp_path / "access.log").read_text(encoding="utf-8")


@contextlib.contextmanager
def on_small_disk(tmp_path, *flags):
    """Runs a member whose database is on a disk of 64 MiB at `tmp_path/disk`. Yields it, and the path by which the test sees the disk."""
    disk = tmp_path / "disk"
    disk.mkdir()
    wrapper = ["unshare", "-m", "sh", "-c", f'mount -t tmpfs -o size=64m none "{disk}" && exec "$@"', "sh"]
    if subprocess.run([*wrapper, "true"], capture_output=True).returncode != 0:
        pytest.skip("mounting a small disk needs root")
    flags = [f"--data-dir={disk}/data", f"--wal-dir={tmp_path}/wal", *flags]
    with harness.Member(tmp_path / "data", extra=flags, wrapper=wrapper) as member:
        yield member, Path(f"/proc/{member.process.pid}/root{disk}")


def free_bytes(disk):
    space = os.statvfs(disk)
    return space.f_bavail * space.f_frsize


def fill(disk, leaving):
    """Takes the free space with the file `other`, except for `leaving` bytes."""
    with open(disk / "other", "wb") as other:
        os.posix_fallocate(other.fileno(), 0, free_bytes(disk) - leaving)


def test_a_defragmentation_leaves_space_for_writes(tmp_path):
    with on_small_disk(tmp_path) as (member, disk):
        for number in range(4):
            member.put(f"k{number}", "v" * 1_000_000)
        # The copy would fit, with little to spare.
        fill(disk, leaving=10_000_000)
        status, body = member.post("/v3/maintenance/defragment", {})
        assert status == 500 and "no space left on device" in body["message"]
        assert os.listdir(disk / "data/member/snap") == ["db"]
        member.put("a", "b")
        os.truncate(disk / "other", os.path.getsize(disk / "other") - 10_000_000)
        assert member.post("/v3/maintenance/defragment", {})[0] == 200


def test_a_backup_leaves_space_for_writes(tmp_path):
    with on_small_disk(tmp_path, f"--backup-to={tmp_path}/disk/backup") as (member, disk):
        wait_for(lambda: list(disk.glob("backup/*.db")))
        # A tenth of the disk is 6.7 MB.
        fill(disk, leaving=6_750_000)
        # The branch that is not taken goes into the backup, but not into the database.
        unused = {"request_put": {"key": b64("a"), "value": b64(random.Random(1).randbytes(150_000))}}
        assert member.post("/v3/kv/txn", {"failure": [unused]})[0] == 200
        wait_for(lambda: "the backup failed and will be tried again" in member.log())
        assert sum(file.stat().st_size for file in disk.glob("backup/*")) < 100_000
        member.put("a", "b")


def test_logs_leave_space_for_writes(tmp_path):
    flags = [f"--access-log={tmp_path}/disk/access.log", f"--log-outputs=stderr,{tmp_path}/disk/member.log"]
    with on_small_disk(tmp_path, *flags) as (member, disk):
        fill(disk, leaving=2_000_000)
        member.put("left-out", "v")
        assert member.post("/v3/auth/role/add", {"name": "left-out"})[0] == 200
        wait_for(lambda: "lost lines of the access log" in member.log(), 20)
        wait_for(lambda: "logging only errors until the disk has space" in (disk / "member.log").read_text())
        assert "left-out" not in (disk / "access.log").read_text() + (disk / "member.log").read_text()
        (disk / "other").unlink()
        assert member.post("/v3/auth/role/add", {"name": "written"})[0] == 200
        wait_for(lambda: all("written" in (disk / name).read_text() for name in ("access.log", "member.log")))


def test_a_follower_passes_on_that_the_leader_has_forgotten_a_token(tmp_path):
    with Cluster(tmp_path, extra=["--bcrypt-cost=4", "--strict-reconfig-check=false"]) as cluster:
        follower = cluster.leader()
        restarted = next(member for member in cluster.members if member is not follower)
        number = str(cluster.id(restarted))
        added = {"peerURLs": [f"http://127.0.0.1:{harness.free_port()}"], "isLearner": True}
        learner = test_auth.expect(follower, "/v3/cluster/member/add", added)["member"]["ID"]
        test_auth.set_up(follower)
        token = test_auth.log_in(follower, "root", "rp")
        # A member that applied the login only after its restart would know the token.
        test_auth.expect(restarted, "/v3/kv/put", {"key": b64("a")}, token)
        restarted.stop()
        restarted.start()

        def lead():
            for member in cluster.members:
                if member is not restarted:
                    test_auth.send(member, "/v3/maintenance/transfer-leadership", {"targetID": number}, token)
            assert test_auth.expect(follower, "/v3/maintenance/status", token=token).get("leader") == number

        retry(lead)
        body = test_auth.expect(follower, "/v3/cluster/member/promote", {"ID": learner}, token, status=401)
        assert body["message"] == "etcdserver: invalid auth token"


def test_served_clients_that_reset_are_not_logged_as_rejected(tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with SecureMember(tmp_path / "data", extra=["--auto-tls"]) as member:
        for _ in range(5):
            with context.wrap_socket(socket.create_connection(("127.0.0.1", member.client), 60)) as client:
                client.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
                assert b" 200 " in client.recv(1000)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with socket.create_connection(("127.0.0.1", member.client), 60) as plain:
            plain.sendall(b"GET /version HTTP/1.1\r\n\r\n")
            wait_for(lambda: refusals(member))
            address = f"127.0.0.1:{plain.getsockname()[1]}"
        member.stop()
        assert [line for line in refusals(member) if address not in line] == []


def test_a_tls_handshake_with_a_silent_peer_ends(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent, harness.Member(tmp_path / "data", extra=["--peer-auto-tls"]) as member:
        added = {"peerURLs": [f"https://127.0.0.1:{silent.getsockname()[1]}"], "isLearner": True}
        assert member.post("/v3/cluster/member/add", added)[0] == 200
        wait_for(lambda: "TLS handshake timeout" in member.log(), 30)


@needs_etcdutl
def test_a_data_directory_of_3_4_is_refused_with_a_way_out_that_works(tmp_path):
    with harness.Member(tmp_path / "data", extra=harness.ceiling((3, 5))) as member:
        member.put("a", "b")
        member.stop()
    # 3.4 has no key index, and neither of these rows. The other names sort into the same places.
    (member.directory / "member" / "key-index").unlink()
    file = database(member.directory)
    file.write_bytes(file.read_bytes().replace(b"term", b"tern").replace(b"storageVersion", b"storageVersioo"))
    assert member.start(wait=False).process.wait(60) == 1
    assert "older than 3.5" in member.log() and "etcdutl snapshot restore" in member.log()
    with restore(UTL, tmp_path / "new", file, "--skip-hash-check") as restored:
        assert [row["value"] for row in restored.all_keys()] == [b64("b")]


@pytest.mark.parametrize("kind", ["gateway", "grpc-proxy"])
def test_proxies_raise_their_limit_of_open_files(tmp_path, member, kind):
    proxy = Proxy(tmp_path, kind, member.endpoint)
    proxy.command = ["prlimit", "--nofile=256:1024", *proxy.command]
    with proxy:
        assert resource.prlimit(proxy.process.pid, resource.RLIMIT_NOFILE) == (1024, 1024)


def test_idle_connections_to_the_proxys_metrics_leave_both_ports_usable(tmp_path, member):
    port = harness.free_port()
    proxy = Proxy(tmp_path, "grpc-proxy", member.endpoint, f"--metrics-addr=http://127.0.0.1:{port}")
    proxy.command = ["prlimit", "--nofile=256", *proxy.command]
    with proxy, contextlib.ExitStack() as idle:
        wait_for(lambda: "listening for metrics" in proxy.log())
        for _ in range(300):
            idle.enter_context(socket.create_connection(("127.0.0.1", port), 60))
        probe = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        probe.request("GET", "/metrics")
        assert probe.getresponse().status == 200
        harness.etcdctl(proxy, "put", "a", "b")


def test_the_proxys_metrics_are_compressed_on_request(tmp_path, member):
    with Proxy(tmp_path, "grpc-proxy", member.endpoint) as proxy:
        for path in ("/metrics", "/proxy/metrics"):
            for encoding in ("gzip", None):
                connection = http.client.HTTPConnection(proxy.endpoint, timeout=60)
                connection.request("GET", path, headers={"Accept-Encoding": encoding or "identity"})
                response = connection.getresponse()
                assert response.getheader("Content-Encoding") == encoding, path
                assert b"# TYPE " in (gzip.decompress(response.read()) if encoding else response.read())


def signal_that_ends(command):
    """Waits for a line of output, sends SIGUSR1, SIGUSR2 and SIGTERM, and returns the signal of which the program dies."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        process.stdout.readline()
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGTERM):
            process.send_signal(number)
        return -process.wait(60)


@needs_etcdctl
def test_etcdctl_ignores_user_signals(member):
    member.put("a", "b")
    assert signal_that_ends([CTL, f"--endpoints={member.endpoint}", "--dial-timeout=15s", "watch", "a", "--rev=1"]) == signal.SIGTERM


@needs_etcdutl
def test_etcdutl_ignores_user_signals(tmp_path):
    os.mkfifo(tmp_path / "waiting")
    assert signal_that_ends([UTL, "snapshot", "restore", tmp_path / "waiting", "--data-dir", tmp_path / "new"]) == signal.SIGTERM


@needs_etcdutl
def test_a_restore_accepts_a_link_to_a_formatted_volume_for_the_wal(tmp_path, member):
    member.put("a", "b")
    harness.etcdctl(member, "snapshot", "save", tmp_path / "saved.db")
    (tmp_path / "volume" / "lost+found").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "volume")
    restored = restore(UTL, tmp_path / "new", tmp_path / "saved.db", f"--wal-dir={tmp_path}/link")
    restored.extra.append(f"--wal-dir={tmp_path}/link")
    with restored:
        assert len(restored.all_keys()) == 1
    assert list((tmp_path / "volume").glob("*.wal")) and (tmp_path / "volume" / "lost+found").is_dir()


@needs_etcdutl
def test_a_failed_restore_keeps_the_volume_for_the_wal(tmp_path):
    with harness.Member(tmp_path / "data", extra=[f"--backup-to={tmp_path}/backup"]):
        wait_for(lambda: list(tmp_path.glob("backup/*.db")))
    (tmp_path / "volume" / "lost+found").mkdir(parents=True)
    # The revision overflows, which shows only after the database was copied.
    flags = [f"--from={tmp_path}/backup", f"--data-dir={tmp_path}/new", f"--wal-dir={tmp_path}/volume", f"--bump-revision={(1 << 64) - 1}"]
    result = subprocess.run([UTL, "snapshot", "restore", *flags], capture_output=True, text=True, timeout=60)
    assert result.returncode == 1 and "restoring snapshot" in result.stderr, result.stderr
    assert os.listdir(tmp_path / "volume") == ["lost+found"]


@needs_etcdctl
def test_etcdctl_gives_up_a_silent_metrics_page(member):
    class Relay(socketserver.BaseRequestHandler):
        """Passes on everything but requests for a page."""

        def handle(self):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", member.client)) as behind:
                while True:
                    source = select.select([self.request, behind], [], [])[0][0]
                    if not (data := source.recv(65536)):
                        return
                    if not data.startswith(b"GET "):
                        (self.request if source is behind else behind).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            command = [CTL, f"--endpoints=127.0.0.1:{relay.server_address[1]}", "--dial-timeout=15s", "check", "datascale"]
            result = subprocess.run(command, capture_output=True, text=True, timeout=30)
        finally:
            relay.shutdown()
    assert result.returncode == 1 and "fetch error: the member does not respond" in result.stdout
