"""Tests `etcd grpc-proxy` with users. Shared watches and cached reads must not reach callers who have lost the permission."""

import grpc
import pytest

import harness
from harness import wait_for
from test_auth import expect, log_in, permission
from support.rpc import field, refused, unary
from test_proxy import KV, Proxy, member_metric
from test_watch import Watch

READ = field(1, b"k") + field(7, 1)


@pytest.fixture
def members(tmp_path):
    """A member with users who may read one key, and a proxy in front of it. Authentication is not enabled yet."""
    with harness.Member(tmp_path / "m", extra=["--bcrypt-cost", "4"]) as member:
        member.put("k", "first")
        expect(member, "/v3/auth/role/add", {"name": "root"})
        expect(member, "/v3/auth/role/add", {"name": "reader"})
        expect(member, "/v3/auth/role/grant", {"name": "reader", "perm": permission("READ", "k", "")})
        for user, role in (("root", "root"), ("alice", "reader"), ("bob", "reader")):
            expect(member, "/v3/auth/user/add", {"name": user, "password": user})
            expect(member, "/v3/auth/user/grant", {"user": user, "role": role})
        with Proxy(tmp_path, "grpc-proxy", member.endpoint) as proxy, grpc.insecure_channel(proxy.endpoint) as channel:
            yield member, channel


def put(member, value, token):
    expect(member, "/v3/kv/put", {"key": harness.b64("k"), "value": harness.b64(value)}, token)


def values(watch):
    return [event[2][4] for event in watch.events() if event[0] == "event"]


def test_losing_a_role_ends_shared_watch_events(members):
    member, channel = members
    expect(member, "/v3/auth/enable")
    root, alice, bob = (log_in(member, name, name) for name in ("root", "alice", "bob"))
    watches = [Watch(channel, metadata=[("token", token)]) for token in (alice, alice, bob)]
    for watch in watches:
        watch.create(b"k")
        watch.wait(lambda watch: watch.messages)
    # Callers with the same token share a watch, and others do not.
    wait_for(lambda: member_metric(member, "etcd_debugging_mvcc_watcher_total") == 2)
    put(member, "for both", root)
    for watch in watches:
        watch.wait(lambda watch: values(watch) == [b"for both"])
    expect(member, "/v3/auth/user/revoke", {"name": "bob", "role": "reader"}, root)
    put(member, "for alice", root)
    for watch in watches[:2]:
        watch.wait(lambda watch: values(watch) == [b"for both", b"for alice"])
    watches[2].settle()
    assert values(watches[2]) == [b"for both"]


def test_a_deleted_user_gets_no_cached_reads(members):
    member, channel = members
    expect(member, "/v3/auth/enable")
    root, alice = log_in(member, "root", "root"), log_in(member, "alice", "alice")
    for _ in range(2):
        assert b"first" in unary(channel, KV + "Range", READ, metadata=[("token", alice)])
    expect(member, "/v3/auth/user/delete", {"name": "alice"}, root)
    code, _ = refused(lambda: unary(channel, KV + "Range", READ, metadata=[("token", alice)]))
    assert code in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED)


def test_enabling_authentication_invalidates_cached_reads(members):
    """The proxy notices within two seconds that the member has enabled authentication."""
    member, channel = members
    for _ in range(2):
        assert b"first" in unary(channel, KV + "Range", READ)
    expect(member, "/v3/auth/enable")

    def is_refused():
        try:
            unary(channel, KV + "Range", READ)
        except grpc.RpcError as error:
            return error.details() == "etcdserver: user name is empty"

    wait_for(is_refused)
    # After the first refusal, all reads are refused until authentication is disabled.
    assert is_refused() and is_refused()
    root = log_in(member, "root", "root")
    expect(member, "/v3/auth/disable", token=root)
    wait_for(lambda: not is_refused())
