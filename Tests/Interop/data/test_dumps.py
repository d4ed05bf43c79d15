"""`import` reads the dumps of other tools, copies keys to another prefix, and names what a selection or a revision loses."""

import json
import os
import subprocess

import harness
from support.keys import OURS, both, delete, encoded, environment, kubernetes_object, message, parsed, refusal, run, start, state, write
from support.terminal import on_terminal

NAMESPACE = kubernetes_object(b"Namespace", (1, message((1, b"shop"))))


def go_dump(member, *flags):
    command = [harness.go_program("etcdctl"), f"--endpoints={member.endpoint}", "get", "--prefix", "/", "-w", "json", *flags]
    return subprocess.check_output(command, env=environment())


def warnings(member, *words, **more):
    return parsed(member, "import", *words, **more).get("warnings", [])


@both
def test_dumps_bring_back_values_and_leases(tmp_path, kind):
    def contents():
        return [(pair["key"], pair.get("value"), pair.get("lease")) for pair in member.all_keys()]

    with start(tmp_path, kind) as member:
        # Read as hexadecimal, this would be another lease.
        member.post("/v3/lease/grant", {"ID": 10, "TTL": 600})
        write(member, {b"/empty": b"", b"/\xff": b"\0\xfe"})
        write(member, {b"/leased": b"v"}, 10)
        before, keys_only = contents(), go_dump(member, "--keys-only")
        gateway = member.post("/v3/kv/range", {"key": encoded(b"/"), "range_end": encoded(b"0")})[1]
        assert b"incomplete" in run(member, "import", "-", stdin=go_dump(member, "--limit=2"), code=3).stderr
        for flags in ([], ["--overwrite"]):
            assert b"--keys-only" in run(member, "import", "-", *flags, stdin=keys_only, code=3).stderr
        assert contents() == before
        for dump in (go_dump(member), json.dumps(gateway, indent=2).replace("\n", "\r\n").encode("utf-16")):
            delete(member, "/")
            assert b"cut off" in run(member, "import", "-", stdin=dump[:-2], code=3).stderr and not state(member)
            assert warnings(member, "-", stdin=dump) == [] and contents() == before


def test_a_dump_may_be_larger_than_one_object(member):
    pairs = [{"key": encoded(b"/%d/" % number), "value": encoded(b"v" * 1_000_000)} for number in range(51)]
    dump = json.dumps({"header": {}, "kvs": pairs, "count": len(pairs)}).encode()
    assert len(dump) > 64 << 20
    run(member, "import", "-", "--prefix=/50/", stdin=dump)
    assert state(member) == {b"/50/": b"v" * 1_000_000}


def test_consul_and_hand_made_files(member):
    consul = json.dumps([{"key": "app/a", "flags": 4, "value": encoded(b"1")}], indent="\t").encode()
    assert "flags" in warnings(member, "-", "--prefix=app/", "--dest-prefix=/app/", stdin=consul)[0]
    line = json.dumps({"key": encoded(b"/b"), "value": encoded(b"2")}).encode()
    assert "--base64=all" in warnings(member, "-", stdin=line)[0]
    assert warnings(member, "-", "--base64=all", stdin=line) == []
    assert state(member) == {b"/app/a": b"1", b"/b": b"2", b"L2I=": b"Mg=="}
    assert "--base64=values" in warnings(member, "-", "--base64=all", "--dry-run", stdin=b'{"key":"/app/key","value":"MQ=="}')[0]
    assert "values or all" in refusal(member, "import", "-", "--base64=keys", code=128)


def test_keys_are_copied_to_another_prefix(member, tmp_path):
    old = {b"/a/x": b"1", b"/a/a/y": b"2", b"/b/x": b"other", b"/z": b""}
    write(member, old)
    run(member, "snapshot", "save", tmp_path / "s.db")
    source = f"--from={tmp_path / 's.db'}"
    run(member, "import", "-", "--prefix=/a/", "--dest-prefix=/a/a/", stdin=run(member, "export").stdout)
    assert b'leave "/b/x"' in run(member, "import", source, "--prefix=/a/", "--dest-prefix=/b/", code=1).stdout
    assert state(member) == old | {b"/a/a/x": b"1", b"/a/a/a/y": b"2", b"/b/a/y": b"2"}
    for flags, cause in [
        ([], "exactly one"), (["--prefix=/a/", "--prefix=/b/"], "exactly one"), (["--prefix=/a/", "--dest-prefix="], "empty"),
        (["--prefix=/registry/", "--kubernetes-namespace=shop"], "exclude each other"),
    ]:
        assert cause in refusal(member, "import", source, "--dest-prefix=/c/", *flags, code=128)


def test_a_user_with_one_prefix_imports(tmp_path):
    with start(tmp_path, "ours", "--bcrypt-cost=4") as member:
        write(member, {b"/app/a": b"1", b"/other/b": b"2"})
        everything = run(member, "export").stdout
        for line in (
            "user add root:secret", "user grant-role root root", "role add app", "role grant-permission app --prefix readwrite /app/",
            "user add app:secret", "user grant-role app app", "auth enable",
        ):
            run(member, *line.split())
        user = "--user=app:secret"
        export, empty = (run(member, "export", prefix, user).stdout for prefix in ("/app/", "/app/none"))
        run(member, "del", "/app/a", user)
        assert parsed(member, "import", "-", user, stdin=export)["put"] == 1
        assert parsed(member, "import", "-", user, stdin=empty)["put"] == 0
        assert parsed(member, "import", "-", user, "--prefix=/other/", "--dest-prefix=/app/", stdin=everything)["put"] == 1
        assert b"permission denied" in run(member, "import", "-", user, stdin=everything, code=1).stderr
        assert run(member, "get", "--prefix", "/app/", user).stdout == b"/app/a\n1\n/app/b\n2\n"


def test_kubernetes_keys_from_a_higher_revision(member, tmp_path):
    def is_warned(target, *words, **more):
        return any("snapshot restore" in text for text in warnings(target, *words, "--dry-run", **more))

    for _ in range(3):
        write(member, {b"/registry/a": b"{}", b"/custom/a": NAMESPACE, b"/app/a": b""})
    run(member, "snapshot", "save", tmp_path / "s.db")
    sources = [("-", run(member, "export").stdout), ("-", go_dump(member)), (f"--from={tmp_path / 's.db'}", b"")]
    (tmp_path / "young").mkdir()
    with start(tmp_path / "young") as young:
        for source, stdin in sources:
            warned = [is_warned(young, source, f"--prefix={prefix}", stdin=stdin) for prefix in ("/registry/", "/custom/", "/app/")]
            assert warned == [True, True, False] and not is_warned(member, source, stdin=stdin)


def test_a_namespace_under_several_prefixes(member, tmp_path):
    project = dict.fromkeys([b"/kubernetes.io/namespaces/shop", b"/kubernetes.io/pods/shop/a", b"/openshift.io/routes/shop/web"], NAMESPACE)
    write(member, project | {b"/openshift.io/routes/other/shop": NAMESPACE, b"/app/config/shop/mode": b"fast"})
    run(member, "snapshot", "save", tmp_path / "s.db")
    export = run(member, "export").stdout
    one = ["--kubernetes-namespace=shop", "--kubernetes-prefix=/kubernetes.io"]
    two = [*one, "--kubernetes-prefix=/openshift.io"]
    assert b"/openshift.io/routes/shop/web" in run(member, "export", *one).stderr
    revision = delete(member, "/")
    for words in (["undo", revision], ["import", "-"], ["import", f"--from={tmp_path / 's.db'}"]):
        [warning] = [text for text in parsed(member, *words, *one, stdin=export)["warnings"] if "not selected" in text]
        assert ': "/openshift.io/routes/shop/web". ' in warning and warning.endswith(" ".join(two[1:]))
        assert b"not selected" not in run(member, *words, *two, stdin=export).stderr and state(member) == project
        assert b'under "/kubernetes.io/"' in run(member, *words, one[0], stdin=export, code=1).stderr
        delete(member, "/")


def test_an_export_through_a_terminal_is_read(member, tmp_path):
    write(member, {b"a": b"1"})
    path = tmp_path / "s.db"
    run(member, "snapshot", "save", path)
    slowly = ["strace", "-f", "-qq", "-o", os.devnull, "-P", path, "--inject=pread64:delay_enter=1500ms"]
    assert on_terminal([*slowly, OURS, "export", "--from", path]) == run(member, "export").stdout.decode()
    # Without its hash, the file causes a warning.
    path.write_bytes(path.read_bytes()[:-32])
    report = parsed(member, "import", "-", stdin=on_terminal([OURS, "export", "--from", path]).encode())
    assert report["unchanged"] == 1 and "has no hash" in report["warnings"][0]
