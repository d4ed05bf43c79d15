"""Three members with `auto` and one bucket lose all their machines."""

import base64
import itertools
import math
import os
import re
import shutil
import threading
import time

import pytest

import harness
from harness import wait_for
from support.backups import age, restored_keys
from support.buckets import URL, error
from support.members import RIGHT, automatic, call, finish, lose, paste, reason, start, voters, wait_served

pytest_plugins = ["support.bucket_fixtures"]


def wait_command(cluster):
    """Exactly one member names the restore."""
    def named():
        return [(member, found[1]) for member in cluster.members if (found := re.search("run `(.*)`", reason(member)))]

    [(member, command)] = wait_for(named)
    assert "--auto-restore" in reason(member)
    return member, command


def test_founding_waits_until_the_bucket_is_known_to_be_empty_and_joining_does_not(tmp_path, proxy):
    proxy.interfere = lambda _: error(403, "AccessDenied")
    cluster = automatic(tmp_path, f"--backup-to={URL}")
    try:
        start(*cluster.members)
        wait_for(lambda: all("cannot read its bucket" in member.log() for member in cluster.members))
        # This takes longer than a founder listens.
        wait_for(lambda: len(proxy.requests) >= 15)
        assert not any("founding a new cluster" in member.log() for member in cluster.members)
        proxy.interfere = None
        cluster.wait_ready_all()
        proxy.interfere = lambda _: None
        last = cluster.members[2]
        last.kill()
        shutil.rmtree(last.directory)
        last.start()
    finally:
        cluster.__exit__()


@pytest.mark.long
def test_the_command_passes_over_a_cluster_that_was_given_up_before_its_first_write(tmp_path, proxy):
    with automatic(tmp_path, f"--backup-to={URL}") as cluster:
        # All entries have a mark by then, so none of them can be a write.
        founded = time.time()
        wait_for(lambda: all(time.time() - age(member) > founded + 3 for member in cluster.members))
        lose(*cluster.members)
        start(*cluster.members)
        cluster.wait_ready_all()
        cluster.members[0].put("k", RIGHT)
        written = time.time()
        wait_for(lambda: time.time() - age(cluster.members[0]) > written + 1)
        lose(*cluster.members)
        start(*cluster.members)
        member, command = wait_command(cluster)
        finish(paste(command, member))
        wait_served(*cluster.members)


MOMENTS = {
    "upload": lambda request: request.method == "PUT" and request.name.startswith("log-"),
    "pruning": lambda request: request.method == "DELETE",
    "snapshot": lambda request: request.method == "PUT" and request.name.startswith("snapshot-"),
}


@pytest.mark.timeout(3000)
@pytest.mark.parametrize("is_automatic", [pytest.param(True, marks=pytest.mark.long), False], ids=["by-themselves", "by-the-command"])
def test_all_machines_are_lost_again_and_again_under_writes(tmp_path, proxy, is_automatic):
    """The cluster must come back with its users and leases, and with every write that the age of a backup has vouched for."""
    cluster = automatic(tmp_path, f"--backup-to={URL}", "--backup-every=4s", "--backup-keep=2", f"--auto-restore={is_automatic}".lower())
    rounds = 20 if os.environ.get("ETCD_LONG_TESTS") else len(MOMENTS)
    numbers, vouched = itertools.count(), set()
    with cluster:
        harness.etcdctl(cluster.members[0], "user", "add", "alice:password")
        assert call(cluster.members[0], "lease/grant", TTL=100_000, ID=7)
        for moment in itertools.islice(itertools.cycle(MOMENTS), rounds):
            wait_for(lambda: len(voters(cluster.members[0])) == 3 and all(age(member) < math.inf for member in cluster.members), 120)
            written, is_lost = [], threading.Event()

            def write(written=written, is_lost=is_lost):
                while not is_lost.wait(0.01):
                    key = f"k{next(numbers)}"
                    if call(cluster.members[len(written) % 3], "kv/put", key=harness.b64(key), value=harness.b64("v")):
                        written.append((time.time(), key.encode()))

            def hang(request, moment=moment, is_lost=is_lost):
                """The request is carried out, but the member never learns of it."""
                response = proxy.forward(request)
                if MOMENTS[moment](request):
                    is_lost.set()
                return None if is_lost.is_set() else response

            thread = threading.Thread(target=write)
            thread.start()
            try:
                wait_for(lambda written=written: len(written) > 50 and time.time() - min(map(age, cluster.members)) > written[50][0])
                restorable = max(time.time() - age(member) for member in cluster.members)
                proxy.interfere = hang
                assert is_lost.wait(90)
            finally:
                is_lost.set()
                thread.join()
            lose(*cluster.members)
            # Otherwise the next cluster could be a test restore beside this one.
            proxy.pause()
            vouched |= {key for at, key in written if at < restorable}

            # The machine of the restore is lost, too.
            is_reading = threading.Event()
            proxy.interfere = lambda r, event=is_reading: event.set() if r.name.startswith("snapshot-") else proxy.forward_aged(r)
            start(*cluster.members)
            interrupted = None if is_automatic else paste(*reversed(wait_command(cluster)))
            assert is_reading.wait(60)
            if interrupted:
                interrupted.terminate()
                interrupted.communicate()
            lose(*cluster.members)

            proxy.interfere = proxy.forward_aged
            start(*cluster.members)
            if not is_automatic:
                finish(paste(*reversed(wait_command(cluster))))
            cluster.wait_ready_all()
            member = cluster.members[0]
            keys = call(member, "kv/range", key=harness.b64("k"), range_end=harness.b64("l"), keys_only=True)["kvs"]
            assert vouched <= {base64.b64decode(pair["key"]) for pair in keys}
            assert call(member, "auth/user/list")["users"] == ["alice"] and call(member, "lease/leases")["leases"] == [{"ID": "7"}]
        wait_for(lambda: all(age(member) < math.inf for member in cluster.members), 120)
    assert vouched <= set(restored_keys(tmp_path, f"--from={URL}"))
    assert sum(member.log().count("founding a new cluster") for member in cluster.members) == 1
