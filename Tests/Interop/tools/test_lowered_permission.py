"""A grant that leaves an earlier permission in force fails, with commands that work when pasted. So does a password without effect."""

import pytest

from support.keys import both, encoded, parsed, run, start
from support.members import finish, paste

PROBLEM = "the role keeps an earlier permission"
# The role, the key and the end of the range.
RANGES = [
    (b"app", b"/app/", b"/app0"), (b"my app", b"-a", b"-b'$x"), (b"-r", "café".encode(), b"\0"), (b"all", b"\0", b"\0"),
    (b"zero", b"\0", b"\1"), (b"bytes", b"a\0\n", b"\xff\x1b"), (b"two\nlines", b"k", b"m"),
]


def grant(member, role, kind, key, end=b""):
    body = {"name": role.decode(), "perm": {"permType": kind, "key": encoded(key), "range_end": encoded(end)}}
    return member.post("/v3/auth/role/grant", body)[1]


def kinds(member, role):
    return [entry.get("permType", "READ") for entry in member.post("/v3/auth/role/get", {"role": role.decode()})[1]["perm"]]


def add_role(member, role, key, end):
    member.post("/v3/auth/role/add", {"name": role.decode()})
    assert "header" in grant(member, role, "READ", key) and "header" in grant(member, role, "READWRITE", key, end)


def enable_authentication(member):
    for words in "user add root:secret", "user grant-role root root", "auth enable":
        run(member, *words.split())


def test_a_member_refuses_the_grant_and_names_the_commands(tmp_path):
    with start(tmp_path) as member:
        for role, key, end in RANGES:
            add_role(member, role, key, end)
            for kind in "WRITE", "READ":
                refusal = grant(member, role, kind, key, end)
                assert refusal["code"] == 9 and PROBLEM in refusal["message"] and kinds(member, role) == ["READ", "READWRITE"]
            shell = paste(refusal["message"], member)
            # A revocation prints its keys.
            shell.stdout.reconfigure(errors="replace")
            finish(shell)
            assert kinds(member, role) == ["READ", "READ"]


@both
@pytest.mark.parametrize("key", ["-a", "k" * 5000], ids=["short", "long"])
def test_etcdctl_fails_and_names_the_commands(tmp_path, kind, key):
    with start(tmp_path, kind) as member:
        add_role(member, b"my app", key.encode(), b"z")
        got = run(member, "role", "grant-permission", "--", "my app", "read", key, "z", code=1)
        assert got.stdout == b""
        finish(paste(got.stderr.decode().splitlines()[-1], member))
        # The type read is 0, which JSON leaves out.
        assert [entry.get("permType") for entry in parsed(member, "role", "get", "my app")["perm"]] == [None, None]


def test_a_caller_without_permission_learns_nothing(tmp_path):
    with start(tmp_path, "ours", "--bcrypt-cost=4") as member:
        add_role(member, b"app", b"/app/", b"/app0")
        for words in "user add u:secret", "user add service --no-password":
            run(member, *words.split())
        enable_authentication(member)
        lower = "role grant-permission app read /app/ --prefix".split()
        assert run(member, "--user=u:secret", *lower, code=1).stderr.endswith(b"Error: etcdserver: permission denied\n")
        assert run(member, *lower, code=1).stderr.endswith(b"Error: etcdserver: user name is empty\n")
        assert member.post("/v3/auth/user/changepw", {"name": "service", "password": "x"})[1]["message"] == "etcdserver: user name is empty"


def test_odd_hexadecimal_arguments_are_refused():
    for word in "6", "6x":
        assert b"two hexadecimal digits" in run(None, "role", "revoke-permission", "--hex-args", "72", word, code=128).stderr


@both
def test_a_user_without_a_password_gets_none(tmp_path, kind):
    def passwd(*words, code=1):
        return run(member, *words, "user", "passwd", "service", "--interactive=false", stdin=b"new\n", code=code)

    with start(tmp_path, kind, "--bcrypt-cost=4") as member:
        run(member, "user", "add", "service", "--no-password")
        if kind == "ours":
            assert b"delete the user, add it with a password" in passwd().stderr
        enable_authentication(member)
        got = passwd("--user=root:secret")
        assert got.stdout == b"" and b"delete the user, add it with a password" in got.stderr
        for words in "user delete service", "user add service:old":
            run(member, "--user=root:secret", *words.split())
        assert passwd("--user=root:secret", code=0).stdout == b"Password updated\n"


def test_a_password_from_standard_input_is_the_whole_line(tmp_path):
    with start(tmp_path, "ours", "--bcrypt-cost=4") as member:
        enable_authentication(member)
        passwd = "--user=root:secret user passwd root --interactive=false".split()
        assert b"empty password" in run(member, *passwd, stdin=b" \n", code=128).stderr
        assert run(member, *passwd, stdin=b" two words\r\n").stderr == b""
        run(member, "--user=root:two words", "user", "list")
