"""`--auto-restore`: when members without data bring their cluster back, and when they must not."""

import math
import os
import re
import shutil
import time

import pytest

import harness
from harness import wait_for
from support.backups import age
from support.buckets import URL, error
from support.members import RIGHT, automatic, call, findings, lose, reason, start, value, voters, wait_served
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

FLAGS = (f"--backup-to={URL}", "--auto-restore")


def wait_backed_up(*members):
    written = time.time()
    wait_for(lambda: all(time.time() - age(member) > written + 1 for member in members))


def count(cluster, words):
    return sum(member.log().count(words) for member in cluster.members)


def revision(member):
    return int(call(member, "kv/range", key=harness.b64("k"))["header"]["revision"])


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_two_minutes_pass_by_the_clock_of_a_real_server(tmp_path, server):
    with automatic(tmp_path, *FLAGS) as cluster:
        cluster.members[0].put("k", RIGHT)
        wait_backed_up(cluster.members[0])
        cluster.members[0].stop()
        stopped = time.monotonic()
        lose(*cluster.members)
        start(*cluster.members)
        wait_for(lambda: all(value(member) == RIGHT for member in cluster.members), 240)
        assert time.monotonic() - stopped > 110


def test_members_wait_for_silence_for_each_other_and_for_their_first_snapshot(tmp_path, proxy):
    with automatic(tmp_path, *FLAGS) as cluster:
        first, second, last = cluster.members
        first.put("k", RIGHT)
        assert call(first, "lease/grant", TTL=15, ID=7) and call(first, "kv/put", key=harness.b64("expires"), lease=7)
        wait_backed_up(*cluster.members)
        lose(*cluster.members)
        start(*cluster.members)
        wait_for(lambda: "no new file for two minutes" in reason(first) and "to restore the cluster" in reason(second))

        lose(*cluster.members)
        proxy.interfere = proxy.forward_aged
        first.start(wait=False)
        second.start(wait=False)
        wait_for(lambda: f"waiting for an answer from {last.name}" in reason(first) and "backup" not in reason(first))
        assert count(cluster, "restoring the cluster from") == 0

        proxy.interfere = lambda r: error(403, "AccessDenied") if (r.method, r.name[:9]) == ("PUT", "snapshot-") else proxy.forward_aged(r)
        last.start(wait=False)
        wait_for(lambda: all("has its first full snapshot" in reason(member) for member in cluster.members), 90)
        # The lease expires meanwhile, so this history has a revision of its own.
        wait_for(lambda: re.search(r"revisions (\d+) to (?!\1)\d+, no full snapshot", tool("etcdutl", "backup", "list", URL).stdout), 90)
        assert value(first) is None

        lose(*cluster.members)
        proxy.interfere = proxy.forward_aged
        start(*cluster.members)
        wait_served(*cluster.members)
        assert revision(first) > 2_000_000_000 and len(voters(first)) == 3
        assert count(cluster, "restored the cluster") == 2 and count(cluster, "founding a new cluster") == 1
        wait_backed_up(*cluster.members)
        assert tool("etcdutl", "backup", "verify", URL).returncode == 0
        assert not [code for member in cluster.members for code in findings(member) if code == "history-continued"]

        # The flag can stay: a member that loses its disk joins, and a restart changes nothing.
        first.put("later", RIGHT)
        first.kill()
        shutil.rmtree(first.directory)
        first.start()
        assert call(first, "kv/range", key=harness.b64("later"))["count"] == "1" and count(cluster, "restored the cluster") == 2


def test_a_damaged_snapshot_and_a_closed_peer_port_are_findings_and_leave_no_data(tmp_path, proxy):
    with automatic(tmp_path, *FLAGS) as cluster:
        first = cluster.members[0]
        first.put("k", RIGHT)
        wait_for(lambda: len(voters(first)) == 3 and all(age(member) < math.inf for member in cluster.members))
        harness.etcdctl(first, "user", "add", "root:password")
        harness.etcdctl(first, "auth", "enable")
        for member in cluster.members:
            member.stop()
        lose(*cluster.members)

        def damage(request):
            response = proxy.forward_aged(request)
            if request.name.startswith("snapshot-"):
                response.body = response.body[:-1] + bytes([response.body[-1] ^ 1])
            return response

        proxy.interfere = damage
        start(*cluster.members)
        wait_for(lambda: re.search("restore-blocked.*SHA-256", reason(first)))
        proxy.interfere = proxy.forward_aged
        wait_for(lambda: re.search("restore-blocked.*--allow-unverified-join", reason(first)))
        assert "member" not in os.listdir(first.directory) and "etcdutl snapshot restore" not in reason(first)

        lose(*cluster.members)
        for member in cluster.members:
            member.extra = [*member.extra, "--allow-unverified-join"]
        start(*cluster.members)
        cluster.wait_ready_all()
        assert value(first) is None and RIGHT in harness.etcdctl(first, "--user=root:password", "get", "k").stdout


def test_a_reason_against_bootstrapping_allows_only_what_the_backup_shows(tmp_path, proxy):
    proxy.interfere = proxy.forward_aged
    with automatic(tmp_path, *FLAGS) as cluster:
        first, flags = cluster.members[0], cluster.members[0].extra

        def lose_all(url):
            lose(*cluster.members)
            for member in cluster.members:
                member.extra = [*(flag.replace(URL, url) for flag in flags), "--no-bootstrap-reason=it had a cluster"]
            start(*cluster.members)

        wait_backed_up(*cluster.members)
        lose_all(URL)
        cluster.wait_ready_all()
        first.put("k", RIGHT)
        wait_backed_up(*cluster.members)
        lose_all(URL + "-mistyped")
        wait_for(lambda: all("no empty cluster is bootstrapped: it had a cluster" in reason(member) for member in cluster.members))
        lose_all(URL)
        wait_served(*cluster.members)


def test_a_cluster_without_keys_comes_back_if_it_has_users(tmp_path, proxy):
    proxy.interfere = proxy.forward_aged
    with automatic(tmp_path, *FLAGS, "--allow-unverified-join") as cluster:
        first = cluster.members[0]
        wait_backed_up(*cluster.members)
        lose(*cluster.members)
        start(*cluster.members)
        cluster.wait_ready_all()
        assert count(cluster, "founding a new cluster") == 2 and revision(first) == 1
        wait_backed_up(*cluster.members)
        harness.etcdctl(first, "user", "add", "root:password")
        harness.etcdctl(first, "auth", "enable")
        first.stop()
        lose(*cluster.members)
        start(*cluster.members)
        cluster.wait_ready_all()
        assert not call(first, "kv/put", key=harness.b64("k"))
        harness.etcdctl(first, "--user=root:password", "put", "k", RIGHT)
