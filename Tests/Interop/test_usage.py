"""Tests `etcdctl top`, the metrics of `--prefix-metrics`, and the dashboard and alerts in `container/monitoring`."""

import http.client
import json
import os
import pty
import re
import shutil
import signal
import subprocess
import threading
from pathlib import Path

import pytest

import harness
from cluster import Cluster, retry
from harness import b64, wait_for
from test_auth import CHEAP, expect, log_in, set_up
from test_etcdctl_ours import OURS, Running, call, ctl, environment

pytestmark = pytest.mark.skipif(not OURS, reason="CTL_UNDER_TEST names no etcdctl to test")
MONITORING = Path(__file__).parents[2] / "container" / "monitoring"


# A busy machine may give a client no time while `etcdctl top` counts, so tests of its numbers repeat it.
PATIENCE = 60


def top(member, *words):
    return json.loads(ctl(member, "top", *words, "--interval", "1s", "-w", "json"))


class Busy:
    """A client with an address of its own that puts keys until it is stopped."""

    def __init__(self, member, address, keys=("/a/b/c",), pause=0.0):
        self.member, self.address, self.keys, self.pause = member, address, keys, pause
        self.end = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def request(self, number):
        return "/v3/kv/put", {"key": b64(self.keys[number % len(self.keys)]), "value": b64("v" * 100)}

    def run(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.member.client, source_address=(self.address, 0), timeout=60)
        number = 0
        while not self.end.is_set():
            path, body = self.request(number)
            connection.request("POST", path, json.dumps(body))
            connection.getresponse().read()
            number += 1
            self.end.wait(self.pause)
        connection.close()

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.end.set()
        self.thread.join()


class Hashing(Busy):
    """A client that sends few, small requests, for each of which the member hashes a password."""

    def request(self, number):
        return "/v3/auth/user/add", {"name": f"user{number}", "password": "secret"}


def test_processor_time_shows_a_client_with_few_expensive_requests(member):
    with Hashing(member, "127.0.0.3"), Busy(member, "127.0.0.4", pause=0.01):
        def check():
            first, second = top(member, "clients", "--sort", "cpu")["clients"][:2]
            assert (first["address"], second["address"]) == ("127.0.0.3", "127.0.0.4")
            assert first["requests_per_second"] < second["requests_per_second"]
            assert 130 > first["cpu_percent"] > 5 * second["cpu_percent"] > 0

        retry(check, PATIENCE)


def test_the_busiest_client_comes_first(member):
    with Busy(member, "127.0.0.3"), Busy(member, "127.0.0.4", pause=0.1), Running(member, "watch", "/a", "--prefix") as watcher:
        watcher.lines(1)

        def check():
            clients = top(member, "clients")["clients"]
            assert [client["address"] for client in clients][:2] == ["127.0.0.3", "127.0.0.4"]
            first, second = clients[:2]
            assert first["requests_per_second"] > 2 * second["requests_per_second"] > 5
            assert first["received_bytes_per_second"] > 100 * first["requests_per_second"]
            assert first["slowest_method"] == "Put" and 0 < first["mean_seconds"] <= first["slowest_seconds"] < 10
            (local,) = [client for client in clients if client["address"] == "127.0.0.1"]
            assert local["watches"] == 1 and local["sent_bytes_per_second"] > 1000, "its watch gets all events"

        retry(check, PATIENCE)
        by_watches = top(member, "clients", "--sort", "watches", "--limit", "1")["clients"]
        assert [client["address"] for client in by_watches] == ["127.0.0.1"]


def test_prefixes(member):
    for number in range(50):
        member.put(f"/registry/pods/default/p{number}", "x" * 100)
    for number in range(5):
        member.put(f"/registry/secrets/default/s{number}", "x" * 5000)
    with Busy(member, "127.0.0.3", keys=("/registry/pods/default/p1", "/other")), \
            Running(member, "watch", "/registry/secrets/", "--prefix"):
        wait_for(lambda: "etcd_debugging_mvcc_watcher_total 1" in member.get("/metrics")[1]["text"])

        def check():
            rows = {row["prefix"]: row for row in top(member, "prefixes")["prefixes"]}
            assert set(rows) == {"/registry/pods/", "/registry/secrets/", "/"}
            pods, secrets = rows["/registry/pods/"], rows["/registry/secrets/"]
            assert pods["keys"] == 50 and secrets["keys"] == 5 and secrets["bytes"] > 25_000 > pods["bytes"] > 5000
            assert pods["puts_per_second"] > 10 and secrets["puts_per_second"] == 0 and secrets["watches"] == 1

        retry(check, PATIENCE)
        shallow = top(member, "prefixes", "--depth", "1")["prefixes"]
        assert {row["prefix"]: row["keys"] for row in shallow} == {"/registry/": 55, "/": 1}
    refused = call(OURS, member, "top", "prefixes", "--depth", "17")
    assert refused.returncode == 1 and "the depth of prefixes must be between 1 and 16" in refused.stderr


def test_only_root_may_use_it_and_sees_names_but_no_tokens(tmp_path):
    with harness.Member(tmp_path / "m", extra=CHEAP) as member:
        set_up(member)
        token = log_in(member, "u", "up")
        for words in (("--user", "u:up"), ()):
            refused = call(OURS, member, *words, "top", "clients")
            assert refused.returncode != 0 and "127.0.0.1" not in refused.stdout
        end = threading.Event()

        def put():
            while not end.is_set():
                expect(member, "/v3/kv/put", {"key": b64("x"), "value": b64("1")}, token)

        def check():
            text = ctl(member, "--user", "root:rp", "top", "clients", "--interval", "1s", "-w", "json")
            users = {client["user"]: client for client in json.loads(text)["clients"]}
            assert {"u", "root"} <= set(users)
            assert users["u"]["requests_per_second"] > 5 and users["u"]["address"] == "127.0.0.1"
            return text

        thread = threading.Thread(target=put)
        thread.start()
        try:
            text = retry(check, PATIENCE)
        finally:
            end.set()
            thread.join()
        assert token not in text and token.split(".")[0] not in text


def test_members_of_go_are_named(tmp_path):
    with Cluster(tmp_path, ("ours", "go", "ours")) as cluster:
        ours = cluster.members[0]
        with Busy(ours, "127.0.0.3"), Busy(cluster.members[2], "127.0.0.3"):
            def check():
                found = top(ours, "clients")
                assert [client["address"] for client in found["clients"]][:1] == ["127.0.0.3"]
                assert [each["member"] for each in found["not_included"]] == ["m1"]
                assert "does not count requests" in found["not_included"][0]["reason"]

            retry(check, PATIENCE)
            plain = ctl(ours, "top", "clients", "--interval", "500ms")
            assert plain.splitlines()[0].split()[0] == "REQ/S" and "Not included: m1" in plain.splitlines()[-1]
            assert call(OURS, ours, "top", "clients", "--interval", "500ms").stderr == ""


def test_a_member_that_answers_for_another_one_is_not_counted_twice(tmp_path):
    """Members may advertise the address of a load balancer."""
    cluster = Cluster(tmp_path, ("ours", "ours"))
    first, second = cluster.members
    second.extra = [*second.extra, "--advertise-client-urls", f"http://{first.endpoint}"]
    with cluster:
        reason = "its address leads to a proxy or to another member"

        def check():
            assert top(first, "clients")["not_included"] == [{"member": "m1", "reason": reason}]

        retry(check, PATIENCE)


def test_in_a_terminal_the_table_is_updated(member):
    controller, terminal = pty.openpty()
    process = subprocess.Popen(
        [OURS, "--endpoints", member.endpoint, "top", "clients", "--interval", "500ms"], stdin=subprocess.DEVNULL, stdout=terminal,
        stderr=terminal, env=environment())
    os.close(terminal)
    try:
        text = ""
        while text.count("REQ/S") < 3:
            text += os.read(controller, 4096).decode()
        assert "1 of 1 members" in text and text.count("\x1b[H") >= 3
        process.send_signal(signal.SIGINT)
        process.wait(10)
    finally:
        process.kill()
        process.wait()
        os.close(controller)


def test_metrics_of_prefixes(tmp_path):
    with harness.Member(tmp_path / "m", extra=["--prefix-metrics", "/a/,/b\""]) as member:
        for key in ("/a/1", "/a/2", "/c"):
            member.put(key, "1")
        member.post("/v3/kv/range", {"key": b64("/a/1")})
        member.post("/v3/kv/deleterange", {"key": b64("/a/2")})
        lines = member.get("/metrics")[1]["text"].splitlines()
        for line in (
                'etcd_prefix_keys{prefix="/a/"} 1', 'etcd_prefix_keys{prefix="/b\\""} 0',
                'etcd_prefix_requests_total{prefix="/a/",type="put"} 2', 'etcd_prefix_requests_total{prefix="/a/",type="read"} 1',
                'etcd_prefix_requests_total{prefix="/a/",type="delete"} 1', 'etcd_prefix_requests_total{prefix="/b\\"",type="put"} 0'):
            assert line in lines


def selectors(text):
    """The metrics in the expressions of a file, each with the names of its labels."""
    return [(name, set(re.findall(r"(\w+)\s*(?:=~|!~|!=|=)", labels))) for name, labels in re.findall(r"([a-z]\w*)\{([^{}]*)\}", text)]


def test_dashboard_and_alerts_use_metrics_that_exist(tmp_path):
    """A member shows some metrics only with a flag, with other members, or while there is an alarm."""
    dashboard = json.loads((MONITORING / "grafana.json").read_text())
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    used = selectors("\n".join(expressions)) + selectors((MONITORING / "alerts.yaml").read_text())
    assert len(used) > 50
    pages = ""
    with Cluster(tmp_path, ("ours", "ours")) as cluster:
        first = cluster.members[0]
        wait_for(lambda: first.post("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": "5", "alarm": "NOSPACE"})[0] == 200)
        # Members measure the round trip time every few seconds.
        wait_for(lambda: all(
            name in first.get("/metrics")[1]["text"] for name in ("etcd_debugging_server_alarms{", "etcd_network_peer_round_trip_time_seconds_bucket")))
        pages += first.get("/metrics")[1]["text"]
    with harness.Member(tmp_path / "m", extra=["--prefix-metrics", "/a/", "--backup-to", str(tmp_path / "backup")]) as member:
        member.put("/a/1", "1")
        pages += member.get("/metrics")[1]["text"]
    shown = {}
    for name, labels in re.findall(r"^([a-z]\w*)(?:\{(.*)\})? ", pages, re.MULTILINE):
        shown.setdefault(name, set()).update(re.findall(r'(\w+)="', labels))
    # Prometheus itself adds these.
    shown["up"] = set()
    missing = [(name, labels) for name, labels in used if name not in shown or labels - shown[name] - {"job", "instance"}]
    assert not missing


PROMTOOL = shutil.which("promtool") or shutil.which(MONITORING.parents[1] / ".build-image/bin/promtool")


@pytest.mark.skipif(not PROMTOOL, reason="there is no promtool; `make interop-tools` installs it")
def test_alerts_are_valid():
    checked = subprocess.run([PROMTOOL, "check", "rules", str(MONITORING / "alerts.yaml")], capture_output=True, text=True)
    assert checked.returncode == 0 and "35 rules found" in checked.stdout, checked.stdout + checked.stderr
    tested = subprocess.run([PROMTOOL, "test", "rules", "alerts_test.yaml"], cwd=Path(__file__).parent, capture_output=True, text=True)
    assert tested.returncode == 0, tested.stdout + tested.stderr
