"""Workloads that need much memory, and the faults that meet them. A seed draws the pairs."""

import contextlib
import http.client
import itertools
import json
import random
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import harness
from cluster import ClusterWriters, retry
from harness import b64
from sick.disk import DATABASE, HANGS, WAL

SECONDS = 8
LARGE_PUTS = [json.dumps({"key": b64(f"/load/{number}"), "value": b64("v" * 1_000_000)}).encode() for number in range(30)]


def attempt(member, path, body):
    """Errors are allowed: a member may refuse, hang or be down."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        return member.request(path, body, timeout=3)[0] == 200
    time.sleep(0.05)
    return False


def command(member, *words):
    return [harness.go_program("etcdctl"), f"--endpoints={member.endpoint}", *words]


def run(member, *words):
    with contextlib.suppress(subprocess.TimeoutExpired):
        subprocess.run(command(member, *words), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=5, check=False)


def repeat(members, clients, work):
    """Calls `work(member, number)` from several threads for the time of a round."""
    end, numbers = time.monotonic() + SECONDS, itertools.count()

    def client(position):
        while time.monotonic() < end:
            work(members[position % len(members)], next(numbers))

    with ThreadPoolExecutor(clients) as threads:
        list(threads.map(client, range(clients)))


def put_large(member, number):
    attempt(member, "/v3/kv/put", LARGE_PUTS[number % len(LARGE_PUTS)])


def new_keys(number, prefix="/load/"):
    puts = [{"request_put": {"key": b64(f"{prefix}{(number * 128 + one) * 7919 % 9999991:07}/" + "k" * 240)}} for one in range(128)]
    return json.dumps({"success": puts}).encode()


def large_puts(members, _):
    repeat(members, 9, put_large)


def large_lists(members, _):
    repeat(members, 9, lambda member, number: put_large(member, number) if number < 30 else run(member, "get", "--prefix", "/load/"))


def slow_watchers(members, folder):
    watchers = [subprocess.Popen(command(member, "watch", "--prefix", "/load/"), stdout=subprocess.DEVNULL) for member in members * 3]
    try:
        time.sleep(1)
        for watcher in watchers:
            watcher.send_signal(signal.SIGSTOP)
        large_puts(members, folder)
    finally:
        for watcher in watchers:
            watcher.kill()
            watcher.wait()


def growing_keys(members, _):
    repeat(members, 3, lambda member, number: attempt(member, "/v3/kv/txn", new_keys(number)))


def defragmentation(members, _):
    repeat(members, 7, lambda member, number: run(member, "defrag") if number % 40 == 39 else put_large(member, number))


def backups(members, folder):
    def work(member, number):
        if number % 40 == 39:
            run(member, "snapshot", "save", str(folder / f"{member.name}.db"))
        put_large(member, number)

    repeat(members, 7, work)


def slowed(seconds):
    @contextlib.contextmanager
    def fault(cluster, victims):
        for victim in victims:
            victim.disks.seconds.update(seconds)
        yield
        for victim in victims:
            victim.disks.seconds = {WAL: 0, DATABASE: 0}

    return fault


@contextlib.contextmanager
def killed_behind(cluster, victims):
    """Its database lacks the whole round at its next start."""
    victims[0].disks.seconds[DATABASE] = HANGS
    yield
    victims[0].kill()
    victims[0].disks.seconds[DATABASE] = 0
    victims[0].start()


@contextlib.contextmanager
def away(cluster, victims):
    victims[0].kill()
    yield
    victims[0].start()


@contextlib.contextmanager
def joining(cluster, victims):
    with ThreadPoolExecutor(1) as thread:
        learner = thread.submit(cluster.add, "ours", learner=True)
        yield
    cluster.promote(learner.result())
    cluster.remove(victims[0])


WORKLOADS = {one.__name__: one for one in [large_puts, large_lists, slow_watchers, growing_keys, defragmentation, backups]}
# Each with the number of members that it meets.
FAULTS = {
    "hung_log": (slowed({WAL: SECONDS}), 1),
    "hung_database": (slowed({DATABASE: SECONDS}), 1),
    "slow_disk": (slowed({WAL: 0.3, DATABASE: 1}), 1),
    "hung_majority": (slowed({WAL: SECONDS, DATABASE: SECONDS}), 2),
    "killed_behind": (killed_behind, 1),
    "away": (away, 1),
    "joining": (joining, 1),
}


def draw(seed, count):
    generator = random.Random(seed)
    # A new member replays all earlier rounds without a pause, which is the hardest case.
    faults = [*FAULTS, "joining", "joining"]
    return [(generator.choice(list(WORKLOADS)), generator.choice(faults), generator.randrange(3)) for _ in range(count)]


def clear(cluster, prefix="/load/"):
    """Deletes as many keys at once as the leader allows, and compacts."""
    def delete():
        end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
        status, body = cluster.leader().post("/v3/kv/deleterange", {"key": b64(prefix), "range_end": b64(end)})
        assert status == 200 or "delete smaller ranges" in body["message"], body
        return body

    body = retry(delete)
    if "header" not in body:
        for digit in range(10):
            clear(cluster, f"{prefix}{digit}")
    elif "deleted" in body:
        cluster.ctl("compaction", "--physical", body["header"]["revision"])


def play(cluster, rounds):
    """Fails if a member is killed for memory, does not start, or has lost an acknowledged write."""
    with ClusterWriters(cluster, count=2, pause=0.02) as writers:
        for workload, name, position in rounds:
            print(workload, name, position, flush=True)
            fault, count = FAULTS[name]
            members = list(cluster.members)
            with fault(cluster, (members * 2)[position:position + count]):
                WORKLOADS[workload](members, cluster.folder)
            assert not cluster.killed()
            cluster.wait_ready_all()
            clear(cluster)
    cluster.wait_equal()
    stored = {pair["key"]: int(pair["mod_revision"]) for pair in cluster.leader().all_keys()}
    assert writers.acknowledged
    assert not [key for key, (revision, _) in writers.acknowledged.items() if stored.get(b64(key), 0) < revision]
