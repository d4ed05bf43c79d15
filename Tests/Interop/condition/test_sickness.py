"""One member or link is sick. The clients go on, the finding names the cause, and it ends with the cause."""

import contextlib
import json
import os
import re
import shutil
import signal
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import grpc
import pytest

from cluster import Cluster
from harness import Member, b64, etcdctl, wait_for
from loop_disk import LoopDisk
from network import PartitionedCluster
from processes import Faults
from support.members import RIGHT, call, findings, finish, paste, value, wait_served
from support.tls import Authority
from test_faults import frozen, needs_root

CLIENT_V3 = ("client-api-version", "3.5.1")
needs_fsfreeze = pytest.mark.skipif(shutil.which("fsfreeze") is None, reason="needs fsfreeze")


def checked(member):
    output = paste("etcdctl check cluster -w json 2>/dev/null", member).communicate()[0]
    return {finding["code"]: finding for finding in json.loads(output)["findings"]}


def wait_finding(member, code):
    finding = wait_for(lambda: checked(member).get(code), 60)
    assert "member re" not in "".join(finding["commands"])
    return finding


def wait_end(member, code):
    wait_for(lambda: code not in checked(member), 60)


@contextlib.contextmanager
def own_disk(folder, flags=(), others="ours"):
    """A cluster that the first member leads, and the disk with the last one's log. Among ours, the last one has the lowest peer URL."""
    disk = LoopDisk(folder, 400)
    try:
        cluster = Cluster(folder, kinds=(others, others, "ours"))
        if others == "ours":
            cluster.members.sort(key=lambda member: member.peer_url, reverse=True)
        cluster.members[2].extra += [f"--wal-dir={disk.mount}/wal", *flags]
        with cluster:
            cluster.lead(cluster.members[0])
            cluster.members[2].put("k", RIGHT)
            yield cluster, disk
    finally:
        disk.detach()


@needs_root
@needs_fsfreeze
def test_a_member_with_a_stalled_log_serves_and_stores_nothing_ahead_of_it(tmp_path):
    with own_disk(tmp_path, flags=[f"--backup-to={tmp_path}/backup"]) as (cluster, disk):
        first, second, sick = cluster.members
        with frozen(disk.mount, 120):
            # A new leader has to probe, and these are more appends than its window holds.
            sick.put("k", "unsaved", timeout=20)
            cluster.lead(second)
            for number in range(600):
                sick.put("k", f"unsaved-{number}", timeout=20)
            assert value(sick) == "unsaved-599"
            finding = wait_finding(first, "disk-stalled")
            assert (finding["members"], finding["severity"]) == ([sick.name], "warning") and sick.get("/readyz")[0] == 503
            saving = paste(f"etcdctl snapshot save {tmp_path}/snapshot", sick)
            wait_for(lambda: re.search(r'grpc_server_started_total{grpc_method="Snapshot".*} 1', sick.get("/metrics")[1]["text"]))
            assert "a write of its log does not end" in str(cluster.status(sick)["errors"]) and saving.poll() is None
            assert b"unsaved" not in (sick.directory / "member/snap/db").read_bytes()
        finish(saving)
        assert b"unsaved-599" in (tmp_path / "snapshot").read_bytes()
        wait_end(first, "disk-stalled")
        sick.stop()
        assert b"unsaved-599" in (sick.directory / "member/snap/db").read_bytes() and "the log cannot continue the backup" not in sick.log()
        finish(paste(f"etcdutl backup verify {tmp_path}/backup", first))


@needs_root
@needs_fsfreeze
def test_endpoint_health_fails_at_a_hanging_disk_of_an_idle_cluster(tmp_path):
    with own_disk(tmp_path) as (cluster, disk):
        first, _, sick = cluster.members
        etcdctl(sick, "endpoint", "health")
        with frozen(disk.mount, 120):
            failed = etcdctl(sick, "endpoint", "health", "--command-timeout=2s", check=False)
            assert failed.returncode == 1
            assert "Unable to fetch the alarm list" in finish(paste("etcdctl endpoint health --command-timeout=2s", sick), 1)
            etcdctl(first, "endpoint", "health")
        wait_end(first, "disk-stalled")
        etcdctl(sick, "endpoint", "health")


@needs_root
@needs_fsfreeze
def test_endpoint_health_fails_while_only_the_database_hangs(tmp_path):
    disk = LoopDisk(tmp_path, 200)
    try:
        cluster = Cluster(tmp_path)
        first, _, sick = cluster.members
        sick.directory = disk.mount / "data"
        sick.extra += [f"--wal-dir={tmp_path}/wal"]
        with cluster:
            cluster.lead(first)
            with frozen(disk.mount, 120):
                sick.put("k", RIGHT)
                wait_for(lambda: "a write of its database does not end" in str(cluster.status(sick).get("errors")))
                assert "Unable to fetch the alarm list" in finish(paste("etcdctl endpoint health --command-timeout=2s", sick), 1)
            etcdctl(sick, "endpoint", "health")
    finally:
        disk.detach()


@needs_root
@needs_fsfreeze
def test_a_hanging_disk_raises_no_alarm_for_the_cluster(tmp_path):
    with own_disk(tmp_path, flags=["--quota-backend-bytes=4000000"]) as (cluster, disk):
        first, _, sick = cluster.members
        with frozen(disk.mount, 120):
            for _ in range(50):
                revision = first.put("large", "v" * 100_000)
                assert call(first, "kv/compaction", revision=revision)
            wait_for(lambda: not call(sick, "kv/put", key=b64("small")) and "calls-fail" in findings(sick), 60)
            assert "alarms" not in first.post("/v3/maintenance/alarm", {})[1]
            first.put("k", RIGHT)


@needs_root
@needs_fsfreeze
def test_a_new_member_prefers_a_list_of_members_that_is_not_stale(tmp_path):
    with own_disk(tmp_path) as (cluster, disk):
        first, _, sick = cluster.members
        new = cluster.make("ours")
        with frozen(disk.mount, 120):
            wait_for(lambda: call(first, "cluster/member/add", peerURLs=[new.peer_url], isLearner=True))
            wait_for(lambda: "disk-stalled" in findings(sick))
            cluster.members.append(new)
            # The new member asks the lowest URL first.
            new.initial, new.state = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members), "existing"
            new.start(wait=False)
            wait_for(lambda: new.process.poll() is not None or call(new, "kv/range", key=b64("k"), serializable=True))
            assert new.process.poll() is None, new.log_tail()


@needs_root
@needs_fsfreeze
def test_commands_do_their_job_although_the_first_endpoint_has_a_hanging_disk(tmp_path):
    with own_disk(tmp_path) as (cluster, disk):
        first, _, sick = cluster.members
        both, new = SimpleNamespace(endpoint=f"{sick.endpoint},{first.endpoint}"), cluster.make("ours")
        with frozen(disk.mount, 120):
            finish(paste("etcdctl alarm list", both))
            wait_for(lambda: "disk-stalled" in findings(sick))
            assert f"FAIL  disk-stalled: {sick.name}" in finish(paste("etcdctl check upgrade --to=3.7", both), 1)
            with paste(f"etcdctl member replace {sick.name} --peer-urls={new.peer_url}", both) as replacing:
                assert any(line.startswith("ETCD_NAME=") for line in replacing.stdout)
                # The command would go on to wait for the new member.
                replacing.terminate()
            wait_for(lambda: "calls-fail" in findings(sick))
            assert new.peer_url in finish(paste("etcdctl member list", both))


@needs_root
@needs_fsfreeze
def test_a_stalled_member_that_cannot_apply_sends_its_clients_elsewhere(tmp_path):
    with own_disk(tmp_path) as (cluster, disk), grpc.insecure_channel(cluster.members[2].endpoint) as channel:
        first, _, sick = cluster.members
        health = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=120)
        assert next(health) == b"\x08\x01"

        def watch(*metadata):
            # The request creates a watch of the key "k".
            return channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([b"\x0a\x03\x0a\x01k"]), metadata=metadata, timeout=120)

        resuming, other = watch(CLIENT_V3), watch()
        assert next(resuming) and next(other)
        with frozen(disk.mount, 120):
            # A change of the members waits for the disk, and so does all that follows it.
            assert call(first, "cluster/member/update", ID=str(cluster.id(first)), peerURLs=[first.peer_url])
            assert next(health) == b"\x08\x02"
            assert resuming.code() == watch(CLIENT_V3).code() == grpc.StatusCode.UNAVAILABLE
            assert wait_finding(first, "calls-fail")["members"] == wait_finding(first, "member-lags")["members"] == [sick.name]
            assert "unhealthy cluster" in finish(paste("etcdctl put k refused", sick), 1)
            assert call(sick, "kv/range", key=b64("k"), serializable=True)
            finish(paste("etcdctl put once v", SimpleNamespace(endpoint=f"{sick.endpoint},{first.endpoint}")))
            assert call(first, "kv/range", key=b64("once"))["kvs"][0]["version"] == "1"
        assert next(health) == b"\x08\x01"
        first.put("k", RIGHT)
        assert RIGHT.encode() in next(other)
        wait_served(sick)


@needs_root
@needs_fsfreeze
def test_beside_go_a_stalled_member_serves_until_a_new_leader_probes_it(tmp_path):
    with own_disk(tmp_path, others="go") as (cluster, disk):
        first, second, sick = cluster.members
        with frozen(disk.mount, 120):
            first.put("other", "unsaved")
            wait_served(sick)
            cluster.lead(second)
            for number in range(100):
                first.put("other", str(number))
            wait_for(lambda: value(sick) is None and "calls-fail" in findings(sick), 60)
            assert {"disk-stalled", "writes-stalled"} & checked(first).keys() == {"disk-stalled"}
        wait_served(sick)


def test_leadership_goes_to_the_member_that_reaches_all(tmp_path):
    with PartitionedCluster(tmp_path, extra=["--enable-status-page"]) as cluster:
        leader, follower, third = cluster.members
        cluster.lead(leader)
        leader.put("k", RIGHT)
        leader.relay.block({cluster.ids[follower.name]})
        follower.relay.block({cluster.ids[leader.name]})
        wait_for(lambda: cluster.leader() is third, 60)
        wait_served(*cluster.members)
        assert "between m0 and m1 is down (" in wait_finding(third, "link-down")["cause"]
        wait_for(lambda: "link-down" in findings(leader) and '"finding":"link-down"' in follower.log())
        wait_for(lambda: "link-down: m" in third.get("/status")[1]["text"])
        cluster.heal()
        wait_end(third, "link-down")


def test_a_starved_leader_gives_way(tmp_path):
    def throttle():
        while not stop.wait(0.02):
            leader.process.send_signal(signal.SIGSTOP)
            time.sleep(0.3)
            leader.process.send_signal(signal.SIGCONT)

    stop = threading.Event()
    with Cluster(tmp_path, extra=["--election-timeout=2000"]) as cluster, ThreadPoolExecutor(1) as threads:
        leader = cluster.leader()
        Faults.injected = True
        threads.submit(throttle)
        try:
            wait_for(lambda: "a member that is much quicker" in leader.log() and cluster.leader() is not leader, 60)
            wait_for(lambda: "process-starved" in findings(leader))
        finally:
            stop.set()
        wait_end(leader, "process-starved")


def test_a_member_that_only_the_others_reach_is_not_replaced(tmp_path):
    cluster = Cluster(tmp_path)
    first, _, hidden = cluster.members
    hidden.extra += [f"--advertise-client-urls={hidden.peer_url}"]
    with cluster:
        assert "it runs and talks to" in wait_finding(first, "status-refused")["cause"]
        wait_end(hidden, "status-refused")


def test_certificate_files_are_tried_before_a_restart_needs_them(tmp_path):
    (tmp_path / "other").mkdir()
    authority = Authority(tmp_path)
    own, foreign = (issuer.issue("peer", last_day=20)[:2] for issuer in (authority, Authority(tmp_path / "other")))
    member = Member(tmp_path / "m")
    url = f"https://127.0.0.1:{member.peer}"
    member.extra += [
        f"--peer-cert-file={own[0]}", f"--peer-key-file={own[1]}", f"--peer-trusted-ca-file={authority.path}", f"--listen-peer-urls={url}",
        f"--initial-advertise-peer-urls={url}", f"--initial-cluster=default={url}"]
    with member:
        os.replace(foreign[0], own[0])
        assert "is not the key of" in wait_finding(member, "certificate-unusable")["cause"]
        os.replace(foreign[1], own[1])
        assert "unknown authority" in wait_finding(member, "certificate-refused")["cause"]
        for renewed, path in zip(authority.issue("renewed", last_day=20)[:2], own, strict=True):
            os.replace(renewed, path)
        wait_for(lambda: not {"certificate-unusable", "certificate-refused"} & checked(member).keys())


def test_only_administrators_read_the_errors_of_a_backup(tmp_path):
    flags = [f"--backup-to={tmp_path}/backup", f"--backup-command=cp %p {tmp_path}/secret/%f", "--bcrypt-cost=4"]
    with Member(tmp_path / "m", extra=flags) as member:
        wait_for(lambda: "secret" in wait_finding(member, "backup-failing")["cause"])
        finish(paste("etcdctl user add root:r && etcdctl user add bob:b && etcdctl auth enable", member))
        assert "secret" in finish(paste("etcdctl check cluster --user root:r", member), 7)
        with urllib.request.urlopen(f"http://127.0.0.1:{member.peer}/members/status", timeout=20) as response:
            for_peers = response.read().decode(errors="replace")
        for text in for_peers, finish(paste("etcdctl check cluster --user bob:b", member), 7):
            assert "backup-failing" in text and "secret" not in text
