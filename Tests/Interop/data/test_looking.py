"""What `get`, `ls`, `du` and `diff` show."""

import base64
import json

from cluster import Cluster, retry
from harness import wait_for
from support.keys import OURS, both, compact, delete, kubernetes_object, message, parsed, run, start, write
from support.terminal import on_terminal


@both
def test_names_and_sizes(tmp_path, kind):
    with start(tmp_path, kind) as member:
        write(member, {b"/a/x,y/config": b"1", b"/a/x/y/config": b"22", b"/a/x/other": b"", b"/a/z": b"v" * 96, b"/b/gone": b"333"})
        for _ in range(3):
            write(member, {b"/b/hot": b"v" * 94})
        delete(member, "/b/gone")
        assert run(member, "ls").stdout == b"      4  /a/\n      1  /b/\n"
        assert [list(row.values()) for row in parsed(member, "ls", "/a")["names"]] == [["/a/x,y/", 1], ["/a/x/", 2], ["/a/z", 1]]
        assert run(member, "get", "--match=/a/*/config", "--print-value-only").stdout == b"1\n22\n"
        assert run(member, "get", "--match=*,*", "--match=*her", "--order=DESCEND", "--limit=1").stdout == b"/a/x/other\n\n"
        assert "│ 4    │ /a/  │" in run(member, "ls", "-w", "table").stdout.decode()
        assert run(member, "ls", "/typo").stderr == b"No key is selected.\n"

        run(member, "snapshot", "save", tmp_path / "s.db")
        exact, live = parsed(None, "du", "--depth=1", "--from", tmp_path / "s.db"), parsed(member, "du", "--depth=1")
        assert [list(row.values()) for row in exact["prefixes"]] == [["/b/", 1, 100, 210, 3], ["/a/", 4, 139, 0, 0]]
        assert [row["key"] for row in exact["largest"][:2]] == ["/b/hot", "/a/z"]
        assert [(row["key"], row["writes"]) for row in live["most_rewritten"]] == [("/b/hot", 3)]
        if kind == "go":
            assert list(live["total"].values()) == [5, 239, None, None] and b"Go etcd" in run(member, "du").stdout
        else:
            assert live | {"file": None} == exact | {"file": None}
            assert "100 B    210 B     1  ████░░░░░░░░░░        /b/\n" in run(member, "du").stdout.decode()
            rows = parsed(member, "top", "prefixes", "--interval=500ms", "--sort=history")["prefixes"]
            assert rows[0]["prefix"] == "/b/" and 210 <= rows[0]["history_bytes"] < 250
        compact(member, write(member, {b"/c": b""}))
        assert b"before 7 are compacted" in run(member, "history", "/b/gone").stderr


def test_free_pages_are_shown(tmp_path):
    with start(tmp_path, "ours", "--auto-shrink-free-percent=0") as member:
        write(member, {b"%d" % number: b"v" * 100_000 for number in range(10)})
        assert b"defrag" not in run(member, "du").stdout
        run(member, "snapshot", "save", tmp_path / "full.db")
        delete(member, "")
        compact(member, write(member, {b"a": b""}))
        wait_for(lambda: write(member, {b"a": b""}) and b"etcdctl defrag" in run(member, "du").stdout)
        run(member, "snapshot", "save", tmp_path / "s.db")
        for flags in ([], ["--from", tmp_path / "s.db"]):
            file = parsed(member, "du", *flags)["file"]
            assert 1_000_000 < file["free_bytes"] < file["bytes"] and b"etcdctl defrag" in run(member, "du", *flags).stdout
        assert b"defrag" not in run(None, "du", "--from", tmp_path / "full.db").stdout


def test_a_learner_and_a_member_without_quorum_are_read(tmp_path):
    def read(member):
        export, names, sizes = (run(member, name, "--consistency=s").stdout for name in ("export", "ls", "du"))
        assert b'{"count":1}' in export and b"1  /a/" in names and b"/a/b" in sizes

    with Cluster(tmp_path, ("ours", "ours")) as cluster:
        voter, other = cluster.members
        learner = cluster.add("ours", learner=True)
        retry(lambda: cluster.status(learner))
        write(voter, {b"/a/b": b"1"})
        wait_for(lambda: run(learner, "get", "/a/b", "--consistency=s").stdout)
        read(learner)
        other.kill()
        wait_for(lambda: "leader" not in cluster.status(voter))
        read(voter)


def test_serializable_reads_stay_with_the_newest_endpoint(member, tmp_path):
    """A second cluster stands for a member that is cut off at an older revision."""
    write(member, {b"%d" % number: b"" for number in range(100)})
    (tmp_path / "behind").mkdir()
    with start(tmp_path / "behind") as behind:
        assert run(behind, "export", "--consistency=s", f"--endpoints={member.endpoint}").stdout == run(member, "export").stdout


def test_history_is_read_only_if_no_endpoint_may_be_go(member):
    write(member, {b"a": b"1"})
    report = parsed(member, "du", "--endpoints=unix://no-member:0", "--dial-timeout=500ms")
    assert report["total"]["history_bytes"] is None and "no-member:0 has not said" in report["note"]


def test_differences_and_mistakes(member, tmp_path):
    snapshot = tmp_path / "s.db"
    write(member, {b"a": b"1\n2\n3", b"b": b"gone", b"leased": b"", b"same": b"v"})
    run(member, "snapshot", "save", snapshot)
    assert run(member, "diff", snapshot).stdout == b""
    write(member, {b"a": b"1\ntwo\n3", b"b": None, b"c": b"", b"same": b"v"})
    member.post("/v3/lease/grant", {"ID": 7, "TTL": 600})
    write(member, {b"leased": b""}, 7)
    assert run(member, "diff", snapshot, code=1).stdout == b"changed a\nremoved b\nadded   c\nchanged leased\n"
    assert parsed(member, "diff", "cluster", "--rev=3", "--to-rev=2", "--prefix=a", "--values", code=1) == {
        "from_revision": 3, "to_revision": 2, "added": 0, "removed": 0, "changed": 1,
        "keys": [{"key": "a", "change": "changed", "lines": ["  1", "- two", "+ 2", "  3"]}]}
    for words, code, cause in [
        (["diff", snapshot, "--unknown"], 2, "unknown flag"), (["diff", snapshot, "--to-rev=99"], 2, "future"), (["diff"], 128, "sources"),
        (["ls", "--from="], 128, "empty"), (["ls", "--match="], 128, "empty"), (["ls", "--at=1h ago"], 128, "--backup-to"),
        (["ls", "/a", "--match=b*"], 128, "no key can fit"), (["get", "a", "--match=*"], 128, "--prefix"),
        (["get", "b", "--raw"], 1, "no such key"), (["get", "a", "z", "--raw"], 1, "several"),
        (["get", "a", "--show-secrets"], 128, "--decode"), (["import"], 128, "either"), (["import", "-", "--rev=2"], 128, "--from"),
        (["ls", "--consistency=x"], 4, "consistency"), (["du", "--consistency=s", "--from", snapshot], 128, "for a cluster"),
    ]:
        got = run(member, *words, code=code)
        assert cause in got.stderr.decode() and got.stdout == b"", words


def test_secrets_show_only_on_request(member):
    entry = message((1, b"password"), (2, b"hunter2"))
    metadata = {"name": "db", "annotations": {"last-applied": "hunter2"}}
    secret = kubernetes_object(b"Secret", (1, message((1, b"db"), (12, entry))), (2, entry))
    text = json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"password": "hunter2"}}).encode()
    write(member, {b"protobuf": secret, b"json": text, b"malformed": secret + b"\xff", b"cut": text.replace(b" ", b"")[:-1]})
    for words in (["get", "--match=*", "--decode"], ["diff", "cluster", "--rev=1", "--decode"], ["diff", "cluster", "--rev=1", "--values"]):
        code = int(words[0] == "diff")
        for form in ("simple", "table", "json"):
            hidden = run(member, *words, "-w", form, code=code).stdout
            assert b"password" in hidden and b"hunter2" not in hidden and base64.b64encode(secret) not in hidden
        assert run(member, *words, "--show-secrets", code=code).stdout.count(b"hunter2") >= 4
    write(member, {b"json": text.replace(b"hunter2", b"hunter3").replace(b"db", b"other")})
    assert b"the hidden data differ" in run(member, "diff", "cluster", "--rev=2", "--decode", code=1).stdout


def test_control_characters_do_not_reach_a_terminal(member, tmp_path):
    text = "\x1b]0;\x07\x9b\u202e\x7f"
    raw = text.encode()
    named = kubernetes_object(b"ConfigMap", (1, message((1, raw))), (2, message((1, raw), (2, raw))))
    write(member, {raw + b"/": raw, b"json": json.dumps({text: text}).encode(), b"object": named, b"sealed": b"k8s:enc:" + raw + b":"})
    assert run(member, "get", "object", "--raw").stdout == named
    commands = [["ls"], ["du"], ["get", "--match=*"], ["get", "--match=*", "--decode"], ["diff", "cluster", "--rev=1", "--decode"]]
    for words in [[*words, "-w", form] for words in commands for form in ("simple", "json")] + [["export"], ["get", "object", "--raw"]]:
        code = int(words[0] == "diff" or "--raw" in words)
        shown = on_terminal([OURS, f"--endpoints={member.endpoint}", *words], code=code).replace("\r\x1b[K", "")
        assert shown and not set(shown) & set("\x1b\x07\x9b\u202e\x7f"), words
