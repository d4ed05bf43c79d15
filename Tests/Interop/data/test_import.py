"""`export` and `import`, and what `undo` shares with them."""

import base64
import fcntl
import json
import os
import random
import subprocess

import harness
from support.keys import (
    OURS,
    both,
    compact,
    delete,
    environment,
    fill,
    kubernetes_object,
    left,
    message,
    parsed,
    refusal,
    run,
    start,
    state,
    undo,
    write,
)


def contents(member):
    return [(pair["key"], pair.get("value"), pair.get("lease")) for pair in member.all_keys()]


def order(report):
    return [base64.b64decode(line["key"]) for line in report["keys"]]


@both
def test_an_export_and_its_import_keep_every_byte(tmp_path, kind):
    with start(tmp_path, kind, "--max-txn-ops=10") as member:
        fill(member, random.Random(77))
        before, values, export = contents(member), state(member), run(member, "export").stdout
        created = {base64.b64decode(pair["key"]): int(pair["create_revision"]) for pair in member.all_keys()}
        leased = [base64.b64decode(key) for key, _, lease in before if lease]
        delete(member, "")
        assert b"cut off" in run(member, "import", "-", stdin=export[:export.rindex(b"{")], code=3).stderr
        assert b"also in line 2" in run(member, "import", "-", stdin=export * 2, code=3).stderr
        assert parsed(member, "import", "-", "--dry-run", stdin=export)["put"] == len(before) and not state(member)
        assert order(parsed(member, "import", "-", stdin=export)) == sorted(created, key=created.get)
        assert contents(member) == before
        assert parsed(member, "import", "-", stdin=export)["unchanged"] == len(before)

        run(member, "lease", "revoke", "7")
        write(member, {b"step": b"newer"})
        assert left(parsed(member, "import", "-", stdin=export, code=1)) == dict.fromkeys(leased, "lease_ended") | {b"step": "differs"}
        assert leased and state(member)[b"step"] == b"newer"
        assert run(member, "import", "-", "--overwrite", "--without-leases", stdin=export).stdout.count(b": replaces") == 1
        assert state(member) == values and not any(lease for _, _, lease in contents(member))
        assert parsed(member, "import", "-", "--without-leases", stdin=export)["unchanged"] == len(before)


def test_large_values_after_small_ones(member, tmp_path):
    """They exceed a page, and the memory of an import."""
    write(member, {b"/a/%d" % number: b"" for number in range(60)})
    for number in range(18):
        write(member, {b"/b/%d" % number: bytes([65 + number]) * 1_000_000})
    before, export = contents(member), run(member, "export").stdout
    run(member, "snapshot", "save", tmp_path / "s.db")
    delete(member, "/")
    run(member, "import", "-", stdin=export)
    assert contents(member) == before and run(member, "diff", tmp_path / "s.db").stdout == b""


def stalled(member, *words):
    """Starts a command that soon waits for the reader of its output."""
    reading, writing = os.pipe()
    fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4096)
    process = subprocess.Popen([OURS, "--endpoints", member.endpoint, *words], stdout=writing, env=environment())
    os.close(writing)
    return process, open(reading, "rb")


def test_changes_during_an_import_stay(tmp_path):
    keys = [b"/%02d" % number + b"k" * 70_000 for number in range(12)]
    (tmp_path / "in").write_text("".join(json.dumps({"key": key.decode(), "value": "old"}) for key in keys))
    with start(tmp_path, "ours", "--max-txn-ops=1") as member:
        write(member, {keys[10]: b"old"})
        process, output = stalled(member, "import", tmp_path / "in", "--overwrite", "-w", "json")
        with process, output:
            harness.wait_for(lambda: keys[0] in state(member))
            # The command has read the first of these keys already, and not the others.
            changes = {keys[2]: b"new", keys[10]: None, keys[11]: b"new"}
            for key, value in changes.items():
                write(member, {key: value})
            assert left(json.load(output)) == dict.fromkeys(changes, "changed") and process.wait() == 1
        assert list(state(member).values()) == [b"old"] * 2 + [b"new"] + [b"old"] * 7 + [b"new"]


def test_a_compaction_or_a_refusal_fails_an_export(tmp_path):
    with start(tmp_path, "ours", "--bcrypt-cost=4") as member:
        write(member, {b"/a/%d" % number: b"v" * 70_000 for number in range(12)} | {b"/b": b"", b"/c": b""})
        process, output = stalled(member, "export")
        with process, output:
            output.readline()
            compact(member, write(member, {b"/b": b"1"}))
            assert b'"count"' not in output.read() and process.wait() == 1
        for line in (
            "user add root:secret", "user grant-role root root", "role add app", "role grant-permission app --prefix readwrite /a/",
            "role grant-permission app --prefix readwrite /c", "user add app:secret", "user grant-role app app", "auth enable",
        ):
            run(member, *line.split())
        assert b'"count"' not in run(member, "export", "/a/", "/b", "--user=app:secret", code=1).stdout
        assert parsed(member, "du", "--match=/a/*1", "--match=/c", "--user=app:secret")["total"]["keys"] == 3
        assert run(member, "get", "/c", "--raw", "--user=app", stdin=b"secret\n").stdout == b""
        assert "ETCDCTL_PASSWORD" in refusal(member, "import", "-", "--user=app", code=128)


def test_a_namespace_comes_back_in_the_order_of_creation(member, tmp_path):
    names = ["namespaces/shop", "statefulsets/shop/db", "example.com/carts/shop/a", "services/specs/shop/db", "pods/shop/db-0"]
    others = ["namespaces/shop2", "pods/other/shop", "example.com/shop/a", "clusterroles/shop"]
    keys = [b"/registry/" + name.encode() for name in names + others]
    for key in keys:
        write(member, {key: kubernetes_object(b"Namespace", (1, message((1, b"shop"))))})
    run(member, "snapshot", "save", tmp_path / "whole.db")
    begun = write(member, {keys[0]: kubernetes_object(b"Namespace", (1, message((1, b"shop"), (9, message((1, 99))))))})
    export = run(member, "export").stdout
    flag, source = "--kubernetes-namespace=shop", f"--from={tmp_path / 'whole.db'}"
    assert "terminating in the cluster" in refusal(member, "import", source, flag)
    ended = delete(member, "/")
    assert b"terminating in the source" in run(member, "import", "-", flag, stdin=export, code=1).stderr
    assert "terminating in the source" in refusal(member, "undo", ended, flag)
    assert "comes back as terminating" in undo(member, ended, "--dry-run")["warnings"][1]
    assert "has no key" in refusal(member, "import", source, flag + "p")
    for report in (undo(member, "--since", begun, flag, "--dry-run"), parsed(member, "import", source, flag)):
        assert order(report) == keys[:len(names)] and "kube-controller-manager" in report["warnings"][0]
    assert set(state(member)) == set(keys[:len(names)])


def test_undo_from_a_snapshot(member, tmp_path):
    source = tmp_path / "s.db"
    write(member, dict.fromkeys([b"/a/deleted", b"/a/updated", b"/a/later", b"/b/deleted", b"/c/deleted", b"/kept"], b"old"))
    run(member, "snapshot", "save", source)
    write(member, dict.fromkeys([b"/a/deleted", b"/b/deleted", b"/c/deleted"]) | {b"/a/updated": b"wrong", b"/a/created": b"wrong"})
    compact(member, write(member, {b"/a/later": b"new", b"/a/newer": b"new"}))
    assert "has revisions 1 to 2, not 3" in refusal(member, "undo", 4, "--from", source)
    # Nothing tells the changes of revision 3 from those of revision 4.
    selection, before = ["--from", source, "--prefix=/a/", "--prefix=/c/"], state(member)
    refused = refusal(member, "undo", 3, *selection)
    assert "use --since=3 --until=4 in place" in refused and "--rev=2" in refused and state(member) == before
    assert b'put "/b/deleted"' in run(member, "import", "--dry-run", "--from", source, "--rev=2", code=1).stdout
    assert not left(undo(member, "--since=3", "--until=4", *selection))
    assert state(member) == dict.fromkeys([b"/a/deleted", b"/a/updated", b"/a/later", b"/c/deleted", b"/kept"], b"old")
    (tmp_path / "other").mkdir()
    with start(tmp_path / "other") as other:
        write(other, {b"/kept": b"different"})
        for key, cause in ((b"/x", '"/kept" differs'), (b"/kept", "no member in common")):
            compact(other, write(other, {key: b""}))
            assert cause in refusal(other, "undo", 3, "--from", source)


def test_undo_refuses_the_snapshot_of_a_cluster_with_the_same_beginning(member, tmp_path):
    (tmp_path / "other").mkdir()
    with start(tmp_path / "other") as other:
        for each in (member, other):
            each.put("common", "")
            each.put("a", each.endpoint)
        run(other, "snapshot", "save", tmp_path / "s.db")
    compact(member, delete(member, "a"))
    assert "no member in common" in refusal(member, "undo", 4, "--from", tmp_path / "s.db")
