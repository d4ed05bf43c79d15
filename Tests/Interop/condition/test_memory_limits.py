"""A member stays within its limit of memory: it slows down or refuses, and is never killed."""

import contextlib
import ctypes
import itertools
import os
import random
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

import harness
from confined import rounds
from confined.groups import MIB, ConfinedCluster, entering, limit_processors, needs_groups, new_group, remove
from harness import b64
from sick.disk import DATABASE, WAL
from support.members import findings, finish, paste
from support.rpc import field

CTL = os.environ.get("CTL_UNDER_TEST", "")
pytestmark = [needs_groups, pytest.mark.skipif(not CTL, reason="CTL_UNDER_TEST names no etcdctl to test")]
SEEDS = [int(seed) for seed in os.environ.get("ETCD_MEMORY_SEEDS", "").split()] or range(1, 31)
# The fields of a PutRequest: a key of one byte, and a value of a million.
LARGE_PUT = b"\x0a\x01k\x12\xc0\x84\x3d" + b"v" * 1_000_000
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 17, 0x4206, 0x4207, 0x4000_0000


def ctl(member, *words, stdin=None):
    command = [CTL, f"--endpoints={member.endpoint}", "--command-timeout=60s", *words]
    return subprocess.run(command, capture_output=True, text=True, input=stdin, check=False)


def metric(member, name):
    page = member.get("/metrics")[1]["text"]
    return next(float(line.split()[-1]) for line in page.splitlines() if line.startswith(name + " "))


def fill_index(member, mebibytes):
    for number in itertools.count():
        assert member.request("/v3/kv/txn", rounds.new_keys(number))[0] == 200
        if number % 10 == 0 and metric(member, 'etcd_server_memory_store_bytes{part="index"}') > mebibytes * MIB:
            return


def test_followers_fall_behind_and_join(tmp_path):
    with ConfinedCluster(tmp_path, 128) as cluster:
        cluster.lead(cluster.members[0])
        rounds.play(cluster, [("large_puts", "killed_behind", 1), ("large_puts", "joining", 2)])


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_drawn_workloads_and_faults(tmp_path, seed):
    with ConfinedCluster(tmp_path, random.Random(seed).choice([128, 256, 512])) as cluster:
        rounds.play(cluster, rounds.draw(seed, 6))


def test_a_start_fits_although_the_journal_has_more_keys_than_the_memory(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        for _ in range(3):
            rounds.clear(cluster)
            first = int(member.put("/load/0", "v"))
            for number in range(first, first + 4000):
                puts = [{"request_put": {"key": b64(f"/load/{number * 7919 % 9973:04}/{one}" + "k" * 3000)}} for one in range(100)]
                if member.post("/v3/kv/txn", {"success": puts})[0] != 200:
                    break
        member.kill()
        member.start()


@pytest.mark.long
def test_new_members_replay_a_store_that_was_full_several_times(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        leader, = cluster.members
        for _ in range(3):
            for number in itertools.count():
                if leader.request("/v3/kv/txn", rounds.new_keys(number))[0] != 200:
                    break
            rounds.clear(cluster)
        for _ in range(3):
            learner = cluster.add("ours", learner=True)
            learner.wait_ready(120)
            cluster.remove(learner)


@pytest.mark.parametrize("mebibytes", [128, *(pytest.param(size, marks=pytest.mark.long) for size in [256, 512])])
def test_a_snapshot_reaches_a_member_whose_key_index_takes_half_its_limit(tmp_path, mebibytes):
    with ConfinedCluster(tmp_path, mebibytes, extra=["--snapshot-count=10", "--snapshot-catchup-entries=10"]) as cluster:
        leader, _, behind = cluster.members
        cluster.lead(leader)
        fill_index(leader, mebibytes / 2)
        cluster.wait_equal()
        behind.stop()
        for number in range(200):
            leader.put("/load/again", str(number))
        behind.start()
        cluster.wait_equal()
        assert metric(behind, "etcd_snap_db_save_total_duration_seconds_count") == 1


def test_a_start_compares_an_older_key_index_with_a_long_log(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        member.put("first", "v")
        member.stop()
        key_index = member.directory / "member/key-index"
        older = key_index.read_bytes()
        member.start()
        for _ in range(170):
            revision = member.put("large", "v" * 1_000_000)
        member.kill()
        # A crash can leave the file's journal behind the database.
        key_index.write_bytes(older)
        member.start()
        assert member.put("last", "v") == revision + 1


def put_over_json(member):
    return rounds.attempt(member, "/v3/kv/put", rounds.LARGE_PUTS[0])


def put_over_grpc(member):
    with grpc.insecure_channel(member.endpoint.removeprefix("http://"), options=[("grpc.use_local_subchannel_pool", 1)]) as channel:
        return channel.unary_unary("/etcdserverpb.KV/Put").future(LARGE_PUT, timeout=20).exception() is None


@pytest.mark.parametrize("put", [put_over_grpc, put_over_json])
@pytest.mark.parametrize("mebibytes", [40, 60])
def test_many_large_puts_at_once_fit_beside_the_store(tmp_path, mebibytes, put):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        fill_index(member, mebibytes)
        with ThreadPoolExecutor(150) as threads:
            results = list(threads.map(put, [member] * 600))
        assert not cluster.killed() and any(results)


@pytest.mark.parametrize("connections", [1, 200])
def test_a_burst_of_large_puts_is_taken(tmp_path, connections):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster, contextlib.ExitStack() as stack:
        member, = cluster.members
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [stack.enter_context(grpc.insecure_channel(member.endpoint, options)) for _ in range(connections)]
        with stalled(member, "etcd-member"):
            calls = [channel.unary_unary("/etcdserverpb.KV/Put").future(LARGE_PUT, timeout=60) for channel in (channels * 200)[:200]]
            time.sleep(1)
        assert [call.details() for call in calls if call.exception()] == []


def test_one_connection_may_bring_a_whole_burst(tmp_path):
    put = field(1, b"k") + field(2, b"v" * 100_000)
    with ConfinedCluster(tmp_path, 512, size=1) as cluster, grpc.insecure_channel(cluster.members[0].endpoint) as channel:
        with stalled(cluster.members[0], "etcd-member"):
            calls = [channel.unary_unary("/etcdserverpb.KV/Put").future(put, timeout=60) for _ in range(1000)]
            time.sleep(1)
        assert [call.details() for call in calls if call.exception()] == []


def test_a_burst_of_large_puts_over_json_is_taken(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster, ThreadPoolExecutor(80) as threads:
        member, = cluster.members
        with stalled(member, "etcd-member"):
            answers = threads.map(lambda body: member.request("/v3/kv/put", body, timeout=60), rounds.LARGE_PUTS[:1] * 80)
            time.sleep(1)
        assert [body for status, body in answers if status != 200] == []


def test_a_follower_that_catches_up_gets_the_backlog_at_most_three_times(tmp_path):
    with ConfinedCluster(tmp_path, 1024, extra=["--election-timeout=5000"]) as cluster:
        leader, _, follower = cluster.members
        follower.stop()
        follower.limit(128)
        follower.start()
        cluster.lead(leader)
        sent = f'etcd_network_peer_sent_bytes_total{{To="{cluster.id(follower):x}"}}'
        follower.disks.seconds[WAL] = 4
        for number in range(160):
            leader.put(f"/{number % 10}", "v" * 500_000)
        follower.disks.seconds[WAL] = 0.02
        cluster.wait_equal()
        assert metric(leader, sent) < 3 * 80_000_000


def test_a_stop_writes_all_waiting_changes_at_once(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        member.disks.seconds[DATABASE] = 4
        for number in range(120):
            member.put(f"/{number}", "v" * 100_000)
        member.process.terminate()
        time.sleep(1)
        member.disks.seconds[DATABASE] = 0.01
        member.disks.delayed.clear()
        member.process.wait(60)
        # Three commits, and the file of the key index.
        assert member.disks.delayed[DATABASE] <= 9


@contextlib.contextmanager
def stalled(member, thread_name):
    """A signal would stop all threads."""
    threads = Path(f"/proc/{member.process.pid}/task").iterdir()
    thread = next(int(path.name) for path in threads if (path / "comm").read_text().strip() == thread_name)
    ptrace = ctypes.CDLL(None).ptrace
    assert ptrace(PTRACE_SEIZE, thread, None, None) == ptrace(PTRACE_INTERRUPT, thread, None, None) == 0
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        # A thread that was killed meanwhile ends only when its tracer has seen that.
        if ptrace(PTRACE_DETACH, thread, None, None) != 0:
            os.waitpid(thread, WAIT_FOR_THREADS)


def test_large_puts_do_not_pile_up_while_the_members_thread_stalls(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        with grpc.insecure_channel(member.endpoint.removeprefix("http://")) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            put(LARGE_PUT)
            calls = []
            with stalled(member, "etcd-member"):
                # Even the small first windows of so many do not fit.
                for _ in range(500):
                    calls.append(put.future(LARGE_PUT, timeout=60))
                    time.sleep(0.004)
            assert {call.details() for call in calls if call.exception()} == {"etcdserver: too many requests"}
            put(LARGE_PUT)
        assert not cluster.killed()


def test_large_requests_on_streams_do_not_pile_up_either(tmp_path):
    # A WatchRequest that creates a watcher of a key with a million bytes.
    large_watch = b"\x0a\xc4\x84\x3d\x0a\xc0\x84\x3d" + b"k" * 1_000_000
    has_stalled = threading.Event()

    def requests():
        yield b"\x0a\x03\x0a\x01k"
        has_stalled.wait()
        yield from [large_watch] * 200

    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        with grpc.insecure_channel(member.endpoint.removeprefix("http://")) as channel:
            responses = channel.stream_stream("/etcdserverpb.Watch/Watch")(requests(), timeout=20)
            next(responses)
            with stalled(member, "etcd-member"):
                has_stalled.set()
                assert responses.exception().details() == "etcdserver: too many requests"
        member.put("after", "v")
        assert not cluster.killed()


def test_the_largest_delete_that_is_taken_fits(tmp_path):
    with ConfinedCluster(tmp_path, 256, size=1) as cluster:
        member, = cluster.members
        for number in range(1100):
            member.request("/v3/kv/txn", rounds.new_keys(number))
        for end in range(100, 0, -1):
            status, body = member.post("/v3/kv/deleterange", {"key": b64("/load/"), "range_end": b64(f"/load/{end * 99999:07}")})
            if status == 200:
                break
            assert "delete smaller ranges" in body["message"]
        assert int(body["deleted"]) > 90_000
        assert ctl(member, "compaction", "--physical", body["header"]["revision"]).returncode == 0


@pytest.mark.parametrize("kept", ["small", "large"])
def test_a_compaction_between_values_that_stay_fits(tmp_path, kept):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        for number in range(150):
            member.put(f"large-{number}" if kept == "large" else "large", "v" * 1_000_000)
            revision = member.put(f"small-{number}" if kept == "small" else "small", "v")
        # The removals wait for the compaction's hash, and so come in small parts, unless the next compaction has begun.
        for at in [revision - 1, revision]:
            assert member.post("/v3/kv/compaction", {"revision": at, "physical": at == revision})[0] == 200
        assert not cluster.killed()


def test_a_sorted_list_is_refused_only_if_it_could_never_fit(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        for number in range(150):
            member.put(f"/data/{number:03}", "v" * 1_000_000)
        words = ["get", "--prefix", "/data/", "--sort-by=MODIFY"]
        for refused in [ctl(member, *words), ctl(member, "txn", stdin="\nget --prefix /data/\n\n\n")]:
            assert refused.returncode == 1 and "ResourceExhausted" in refused.stderr and "in pages" in refused.stderr
        assert len(ctl(member, "get", "--stream", "--prefix", "/data/").stdout) > 150_000_000
        lists = [[CTL, f"--endpoints={member.endpoint}", "--command-timeout=60s", *words, "--limit=80"]] * 3
        assert [one.wait() for one in [subprocess.Popen(words, stdout=subprocess.DEVNULL) for words in lists]] == [0, 0, 0]
        assert metric(member, 'etcd_server_memory_refusals_total{kind="read"}') == 2
        harness.wait_for(lambda: '"queue":"response_memory"' in member.log())
        for limit, status in [(25, 200), (80, 429)]:
            request = {"key": b64("/data/"), "range_end": b64("/data0"), "limit": limit, "sort_target": "MOD"}
            assert member.post("/v3/kv/range", request)[0] == status


def test_files_in_a_tmpfs_count(tmp_path):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", tmp_path], check=True)
    try:
        with ConfinedCluster(tmp_path, 256, size=1) as cluster:
            member, = cluster.members
            for _ in range(600):
                revision = member.put("same", "v" * 500_000)
                assert member.post("/v3/kv/compaction", {"revision": revision, "physical": True})[0] == 200
            answers = (member.post("/v3/kv/put", {"key": b64(f"/{number}"), "value": b64("v" * 500_000)}) for number in itertools.count())
            assert re.search("room on their volumes.*memory limit", next(body for status, body in answers if status != 200)["message"])
            assert "tmpfs" in ctl(member, "check", "cluster").stdout
            member.kill()
            member.start()
            assert ctl(member, "del", "--prefix", "/").returncode == 0
    finally:
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


def test_the_start_names_the_limit_and_etcd_dev_divides_it(tmp_path):
    with ConfinedCluster(tmp_path, 768, size=1) as cluster:
        member, = cluster.members
        assert f'"a memory limit applies","memory-limit-bytes":{768 * MIB},"from":"cgroup"' in member.log()
        words = [*entering(member.group), harness.OURS, "dev", f"--data-dir={tmp_path}/dev"]
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stdin=subprocess.DEVNULL) as dev:
            try:
                harness.wait_for((tmp_path / "dev/env").exists)
            finally:
                dev.terminate()
        for name in ["m1", "m2", "m3"]:
            assert f'"memory-limit-bytes":{256 * MIB},"from":"--memory-limit"' in (tmp_path / f"dev/{name}.log").read_text()
    with harness.Member(tmp_path / "free", extra=["--memory-limit=none"]) as member:
        assert "no memory limit applies" in member.log()


def test_a_growing_store_warns_refuses_starts_and_follows_a_new_limit(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        has_warned = False
        for number in itertools.count():
            status, body = member.request("/v3/kv/txn", rounds.new_keys(number))
            if status != 200:
                break
            if number % 50 == 0 and not has_warned:
                has_warned = "memory-filling" in findings(member)
        assert has_warned and "memory limit" in body["message"]
        assert "memory-full" in ctl(member, "check", "cluster").stdout
        for end in [member.kill, member.stop]:
            end()
            member.start()
        for more in itertools.count(number):
            if member.request("/v3/kv/txn", rounds.new_keys(more))[0] != 200:
                break
        member.limit(256)
        harness.wait_for(lambda: member.post("/v3/kv/put", {"key": b64("new")})[0] == 200)
        assert metric(member, "etcd_server_memory_limit_bytes") == 256 * MIB


def fill_with_small_keys(member, name):
    """Returns the number of puts that were taken, a thousand in each transaction."""
    for first in itertools.count(step=1000):
        puts = [{"request_put": {"key": b64(name(number))}} for number in range(first, first + 1000)]
        status, body = member.post("/v3/kv/txn", {"success": puts})
        if status != 200:
            assert "memory limit" in body["message"]
            return first


@pytest.mark.long
def test_a_member_that_is_full_of_history_survives_the_advised_compaction(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1, extra=["--max-txn-ops=1000"]) as cluster:
        member, = cluster.members
        fill_with_small_keys(member, lambda number: f"/{number % 1000}")
        finish(paste(re.search("etcdctl compaction .*", ctl(member, "check", "cluster").stdout)[0], member))
        harness.wait_for(lambda: member.post("/v3/kv/put", {"key": b64("new")})[0] == 200)


def test_puts_that_arrive_together_keep_the_bound_of_their_lease(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        assert member.post("/v3/lease/grant", {"ID": 1, "TTL": 600})[0] == 200
        member.disks.seconds[WAL] = 2
        with grpc.insecure_channel(member.endpoint) as channel:
            requests = [field(1, b"/%d" % number + b"k" * 60_000) + field(3, 1) for number in range(200)]
            calls = [channel.unary_unary("/etcdserverpb.KV/Put").future(request, timeout=60) for request in requests]
            refusals = {call.details() for call in calls if call.exception()}
        assert any("another lease" in refusal for refusal in refusals)
        member.disks.seconds[WAL] = 0
        assert member.post("/v3/lease/revoke", {"ID": 1})[0] == 200


def test_users_count(tmp_path):
    with ConfinedCluster(tmp_path, 128, size=1) as cluster:
        member, = cluster.members
        assert member.post("/v3/auth/role/add", {"name": "role"})[0] == 200
        for number in range(300):
            permission = {"permType": "READWRITE", "key": b64(f"/{number}")}
            assert member.post("/v3/auth/role/grant", {"name": "role", "perm": permission})[0] == 200
        for name in map(str, itertools.count()):
            status, body = member.post("/v3/auth/user/add", {"name": name, "options": {"no_password": True}})
            if status != 200:
                break
            member.post("/v3/auth/user/grant", {"user": name, "role": "role"})
        assert "memory limit" in body["message"] and "memory-full" in findings(member)
        member.kill()
        member.start()
        assert member.post("/v3/auth/role/delete", {"role": "role"})[0] == 200
        member.put("after", "v")


def test_a_member_that_is_full_of_keys_can_delete_them_all_and_start(tmp_path):
    name = "/jobs/{:014}".format
    with ConfinedCluster(tmp_path, 128, size=1, extra=["--max-txn-ops=1000"]) as cluster:
        member, = cluster.members
        count = fill_with_small_keys(member, name)
        for first in range(0, count, 5000):
            assert member.post("/v3/kv/deleterange", {"key": b64(name(first)), "range_end": b64(name(first + 5000))})[0] == 200
        member.kill()
        member.start()
        assert ctl(member, "get", "--prefix", "/jobs/").stdout == ""


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two processors")
def test_a_member_notices_a_new_limit_of_processors(tmp_path):
    group = new_group("cpu")
    try:
        limit_processors(group, 1)
        with harness.Member(tmp_path / "data", wrapper=entering(group)) as member:
            limit_processors(group, 2)
            harness.wait_for(lambda: '"threads":1,"after-restart":2' in member.log())
            assert '"the CPU limit has changed","processors":2' in member.log()
    finally:
        remove(group)


def test_the_advised_compaction_frees_the_memory_of_old_revisions(tmp_path):
    with harness.Member(tmp_path / "data", extra=["--memory-limit=32MiB"]) as member:
        assert "below the smallest supported" in member.log()
        same_keys = rounds.new_keys(0)
        while member.request("/v3/kv/txn", same_keys)[0] == 200:
            pass
        assert "memory-full" in findings(member)
        finish(paste(re.search("etcdctl compaction .*", ctl(member, "check", "cluster").stdout)[0], member))
        assert member.request("/v3/kv/txn", same_keys)[0] == 200 and not findings(member)
