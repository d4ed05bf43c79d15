"""A member may keep the old permission beside a lowered one. etcdctl says so, with commands that work when pasted."""

import shlex

from support.keys import both, parsed, run, start


@both
def test_a_permission_that_stays_is_named(tmp_path, kind):
    def grant(*words):
        return run(member, "role", "grant-permission", "--", "my app", *words).stderr.decode()

    with start(tmp_path, kind) as member:
        run(member, "role", "add", "my app")
        assert grant("readwrite", "-a") + grant("read", "-a") + grant("readwrite", "-a", "-b") == ""
        warning, *commands = grant("read", "-a", "-b").splitlines()
        assert "can still write" in warning and len(commands) == 2
        for command in commands:
            assert run(member, *shlex.split(command)[1:]).stderr == b""
        # The type read is 0, which JSON leaves out.
        assert [entry.get("permType") for entry in parsed(member, "role", "get", "my app")["perm"]] == [None, None]
