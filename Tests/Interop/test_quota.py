"""Tests that the alarm of a full database ends by itself when the database has room again."""

import pytest
from cluster import ELECTION, Cluster
from harness import b64, wait_for

QUOTA = 20_000_000
VALUE = b64("v" * 1_000_000)


FULL = "etcdserver: mvcc: database space exceeded"


def ask(member, path, body):
    status, answer = member.post(path, body)
    assert status == 200, answer
    return answer


def is_refused(member, key, value=VALUE):
    """Puts a key, and returns whether the member refuses this because the database is full."""
    status, answer = member.post("/v3/kv/put", {"key": b64(key), "value": value})
    assert status == 200 or answer.get("message") == FULL, answer
    return status != 200


def alarms(member):
    """The IDs of the members whose alarm is on."""
    return {alarm["memberID"] for alarm in ask(member, "/v3/maintenance/alarm", {"action": "GET"}).get("alarms", [])}


def fill(member, value=VALUE):
    for number in range(200):
        if is_refused(member, f"k{number}", value):
            return
    pytest.fail("the quota was never reached")


@pytest.mark.parametrize("kinds", [("ours",), ("ours", "go", "ours")])
@pytest.mark.depends_on_time("a leader of Go etcd sends no heartbeats while a slow disk takes its large values", only=ELECTION)
def test_the_alarm_ends_when_there_is_room(tmp_path, kinds):
    with Cluster(tmp_path, kinds=kinds, extra=["--quota-backend-bytes", str(QUOTA)]) as cluster:
        ours = cluster.members[0]
        fill(ours)
        own = {str(cluster.id(member)) for member in cluster.members if member.kind == "ours"}
        wait_for(lambda: alarms(ours))
        # Every full member that gets a write raises an alarm of its own. Which member is full first depends on the time.
        for member in cluster.members:
            assert is_refused(member, "k")
        raised = alarms(ours)
        foreign = raised - own

        revision = ask(ours, "/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")})["header"]["revision"]
        ask(ours, "/v3/kv/compaction", {"revision": revision, "physical": True})
        for member in cluster.members:
            ask(member, "/v3/maintenance/defragment", {})
        wait_for(lambda: alarms(ours) == foreign, 60)
        text = "disarming the NOSPACE alarm of this member"
        assert any(text in member.log() for member in cluster.members) == bool(raised & own)
        # The alarms of Go etcd's members stay until somebody disarms them.
        for member in foreign:
            ask(ours, "/v3/maintenance/alarm", {"action": "DEACTIVATE", "memberID": member, "alarm": "NOSPACE"})
        assert not is_refused(ours, "k")
        wait_for(lambda: ours.get("/health")[0] == 200)


def test_the_alarm_ends_without_a_defragmentation(tmp_path):
    """The whole file is smaller than the free space at which files with the default quota begin to shrink."""
    with Cluster(tmp_path, kinds=("ours",), extra=["--quota-backend-bytes=2000000"]) as cluster:
        member, = cluster.members
        value = b64("v" * 100_000)
        fill(member, value)
        wait_for(lambda: alarms(member))
        revision = ask(member, "/v3/kv/deleterange", {"key": b64("k"), "range_end": b64("l")})["header"]["revision"]
        ask(member, "/v3/kv/compaction", {"revision": revision, "physical": True})
        wait_for(lambda: not alarms(member), 60)
        assert not is_refused(member, "k", value)
