"""Tests that a member outlasts full disks, floods of connections, limits and signals, and that its log and pages are true."""

import gzip
import http.client
import os
import signal
import socket
import subprocess

import pytest

import harness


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


def test_a_defragmentation_leaves_space_for_writes(tmp_path):
    disk = tmp_path / "disk"
    disk.mkdir()
    wrapper = ["unshare", "-m", "sh", "-c", f'mount -t tmpfs -o size=64m none "{disk}" && exec "$@"', "sh"]
    if subprocess.run([*wrapper, "true"], capture_output=True).returncode != 0:
        pytest.skip("mounting a small disk needs root")
    with harness.Member(tmp_path / "data", extra=[f"--data-dir={disk}/data", f"--wal-dir={tmp_path}/wal"], wrapper=wrapper) as member:
        for number in range(4):
            member.put(f"k{number}", "v" * 1_000_000)
        inside = f"/proc/{member.process.pid}/root{disk}"
        with open(f"{inside}/other", "wb") as other:
            space = os.statvfs(inside)
            # The copy would fit, with little to spare.
            os.posix_fallocate(other.fileno(), 0, space.f_bavail * space.f_frsize - 10_000_000)
        status, body = member.post("/v3/maintenance/defragment", {})
        assert status == 500 and "no space left on device" in body["message"]
        assert os.listdir(f"{inside}/data/member/snap") == ["db"]
        member.put("a", "b")
        os.truncate(f"{inside}/other", os.path.getsize(f"{inside}/other") - 10_000_000)
        assert member.post("/v3/maintenance/defragment", {})[0] == 200
