"""Tests that expensive requests run on other threads than Raft, so that other clients are served meanwhile. The tests compare the
processor times of the member's threads."""

import contextlib
import os

import grpc
import pytest

import harness
from test_abuse import is_idle, others_are_served
from support.rpc import dict_of, field, fields, unary

KV, LEASE = "/etcdserverpb.KV/", "/etcdserverpb.Lease/"
COUNT = 20_000
# The threads for expensive requests.
OTHERS = ("etcd-reads", "etcd-hashes", "etcd-passwords", "etcd-tokens", "etcd-requests", "etcd-entries")
STOLEN_TIME = pytest.mark.depends_on_time("a virtual machine counts time that the host has taken away as a thread's own")


def processor_seconds(member):
    """The processor time of the threads for such requests, and that of all other threads, in seconds."""
    elsewhere, rest = 0, 0
    for task in os.listdir(f"/proc/{member.process.pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{member.process.pid}/task/{task}/stat") as file:
            head, tail = file.read().rsplit(")", 1)
            name, numbers = head.split("(", 1)[1], tail.split()
            took = (int(numbers[11]) + int(numbers[12])) / os.sysconf("SC_CLK_TCK")
            if name in OTHERS:
                elsewhere += took
            else:
                rest += took
    return elsewhere, rest


def is_done_elsewhere(member, requests, share=0.25):
    """Fails if the member's own thread needs more than `share` of the time that the threads for expensive requests need."""
    harness.wait_for(lambda: is_idle(member))
    before = processor_seconds(member)
    requests()
    elsewhere, rest = (after - begun for after, begun in zip(processor_seconds(member), before))
    assert rest <= 0.1 + share * elsewhere, f"{rest:.2f} s on the member's thread, {elsewhere:.2f} s on others"


@pytest.fixture(scope="module")
def filled(tmp_path_factory):
    """A member with twenty thousand keys on one lease."""
    with harness.Member(tmp_path_factory.mktemp("large") / "data") as member:
        with grpc.insecure_channel(member.endpoint) as channel:
            unary(channel, LEASE + "LeaseGrant", field(1, 100_000) + field(2, 7))
            for begin in range(0, COUNT, 100):
                puts = b"".join(
                    field(2, field(2, field(1, b"k/%06d" % (begin + at)) + field(2, b"v" * 20) + field(3, 7))) for at in range(100))
                unary(channel, KV + "Txn", puts)
        yield member


EVERYTHING = field(1, b"\0") + field(2, b"\0")
SORTED = field(1, b"k/") + field(2, b"k0") + field(3, 1) + field(5, 1) + field(6, 4)


@STOLEN_TIME
@pytest.mark.alone
def test_large_reads_in_a_transaction_run_on_other_threads(filled):
    """A request of 1.6 KB reads all keys a hundred times. Meanwhile, other clients read large ranges."""
    responses = []

    def requests():
        with others_are_served(filled, megabytes=200):
            large = channel.unary_unary(KV + "Txn").future(field(2, field(1, SORTED)) * 100, timeout=300)
            assert len(fields(unary(channel, KV + "Range", EVERYTHING + field(8, 1), timeout=60))) > COUNT
            responses[:] = [value for tag, value in fields(large.result()) if tag == 3]

    with grpc.insecure_channel(filled.endpoint) as channel:
        is_done_elsewhere(filled, requests)
        assert len(responses) == 100
        # Each response has one pair, and says that there are more.
        found = dict_of(fields(dict_of(fields(responses[99]))[1]))
        assert found[3] == 1 and found[4] == COUNT and dict_of(fields(found[2]))[1] == b"k/000000"


def comparison(target, union, value, result=0):
    return field(1, field(1, result) + field(2, target) + field(3, b"k") + field(union, value) + field(64, b"l"))


@pytest.mark.parametrize("path, request_", [
    (KV + "Range", SORTED),
    (KV + "Range", EVERYTHING + field(3, 1) + field(10, 1)),
    (KV + "Range", EVERYTHING + field(4, 150) + field(9, 1)),
    (KV + "Txn", comparison(3, 7, b"v" * 20) * 20),
    # A write with many large reads, which only its response needs.
    (KV + "Txn", field(2, field(2, field(1, b"other") + field(2, b"1"))) + field(2, field(1, SORTED)) * 20),
    ("/etcdserverpb.Maintenance/HashKV", b""),
    # An election whose name is a prefix of other keys.
    ("/v3electionpb.Election/Leader", field(1, b"k")),
], ids=["sorted", "filtered", "old count", "comparisons", "writing", "hash", "election"])
@STOLEN_TIME
def test_expensive_requests_run_on_other_threads(filled, path, request_):
    with grpc.insecure_channel(filled.endpoint) as channel:
        is_done_elsewhere(filled, lambda: [unary(channel, path, request_, timeout=100) for _ in range(5)])


def test_keys_of_a_lease_are_returned_in_order(filled):
    """`LeaseTimeToLive` sorts the keys."""
    with grpc.insecure_channel(filled.endpoint) as channel:
        time_to_live = unary(channel, LEASE + "LeaseTimeToLive", field(1, 7) + field(2, 1), timeout=30)
        keys = [value for tag, value in fields(time_to_live) if tag == 5]
        assert len(keys) >= COUNT and keys == sorted(keys)


@STOLEN_TIME
def test_range_stream_runs_on_other_threads(filled):
    pieces = []

    def request():
        stream = channel.unary_stream(KV + "RangeStream")(EVERYTHING, timeout=60)
        pieces[:] = [dict_of(fields(message))[1] for message in stream]

    with grpc.insecure_channel(filled.endpoint) as channel:
        is_done_elsewhere(filled, request, share=1)
        keys = [tag for piece in pieces for tag, _ in fields(piece)].count(2)
        assert len(pieces) > 3 and keys == dict_of(fields(pieces[-1]))[4] >= COUNT


def test_a_delete_can_return_many_previous_values(filled):
    """A transaction deletes 10,000 keys, returns their values, and then counts the remaining keys."""
    delete = field(2, field(3, field(1, b"k/01") + field(2, b"k/02") + field(3, 1)))
    rest = field(2, field(1, EVERYTHING + field(9, 1)))
    with grpc.insecure_channel(filled.endpoint) as channel:
        before = dict_of(fields(unary(channel, KV + "Range", EVERYTHING + field(9, 1))))[4]
        answer = unary(channel, KV + "Txn", delete + rest, timeout=30)
        deleted, left = (dict_of(fields(value)) for tag, value in fields(answer) if tag == 3)
        assert [tag for tag, _ in fields(deleted[2 if 2 in deleted else 3])].count(3) == 10_000
        assert dict_of(fields(left[1]))[4] == before - 10_000


def nested_writes():
    """A transaction of 22,000 puts and deletes in 200 KB."""
    number = iter(range(1 << 24))

    def write(deletes):
        key = next(number).to_bytes(3, "big")
        return field(3, field(1, b"\xff" + key)) if deletes else field(2, field(1, key))

    def nested(deletes):
        return b"".join(field(2, field(4, b"".join(field(2, write(deletes)) for _ in range(28)))) for _ in range(28))

    return b"".join(field(2, field(4, nested(at < 14))) for at in range(28))


def test_a_transaction_can_have_many_nested_writes(tmp_path):
    """All writes are carried out. A transaction that writes a key twice is refused, also if it has that many writes."""
    with harness.Member(tmp_path / "data") as member, grpc.insecure_channel(member.endpoint) as channel:
        unary(channel, KV + "Txn", nested_writes(), timeout=60)
        count = dict_of(fields(unary(channel, KV + "Range", EVERYTHING + field(9, 1))))[4]
        assert count == 28 * 28 * 14
        with pytest.raises(grpc.RpcError) as refusal:
            unary(channel, KV + "Txn", nested_writes() + field(2, field(2, field(1, b"\xff\0\0\1"))), timeout=60)
        assert refusal.value.details() == "etcdserver: duplicate key given in txn request"
