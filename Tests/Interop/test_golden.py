"""Compares ours with recordings of Go etcd: its responses, its data directories and its snapshots."""

import contextlib
import gzip
import json
import os
import shutil
import subprocess
import tarfile
import urllib.request
from pathlib import Path

import pytest

import harness
from boltfile import BoltFile, database
from conftest import golden

OURS_UTL = os.environ.get("UTL_UNDER_TEST", "")
VERSIONS = ["3.5.1", "3.5.30", "3.6.14", "3.7.1"]
# These fields differ in each run.
MASKED = {
    "cluster_id", "member_id", "raft_term", "ID", "dbSize", "dbSizeInUse", "raftIndex", "raftAppliedIndex", "raftTerm",
    "leader", "memberID", "hash", "peerURLs", "clientURLs", "token", "took",
}
# From which row on the recorded requests have the token of which user. The recording itself does not contain the tokens.
TOKENS = [(0, None), (228, "u"), (248, "nobody"), (268, "root"), (273, "u"), (274, "root")]


def masked(value):
    if isinstance(value, dict):
        return {key: "*" if key in MASKED else masked(inner) for key, inner in sorted(value.items())}
    if isinstance(value, list):
        return [masked(inner) for inner in value]
    return value


@golden
@pytest.mark.depends_on_time("the recording shows how much time the leases had left, in whole seconds", only=["/v3/lease/"])
def test_responses_match_the_recording(tmp_path):
    """Repeats every recorded request, including those about users and tokens."""
    rows = [json.loads(line) for line in open(Path(harness.GOLDEN) / "3.7.1" / "transcript.jsonl")]
    different, judged = repeat(rows, tmp_path / "data")
    report = "\n".join(f"row {n} {p} {str(q)[:160]}\n  expected {str(e)[:300]}\n  got      {str(g)[:300]}" for n, p, q, e, g in different)
    assert judged > 100
    assert not different, f"{len(different)} of {judged} rows differ:\n{report}"


def repeat(rows, directory):
    """Sends the recorded requests to a new member. Returns the rows that differ, and the number of compared rows."""
    member = harness.Member(directory, name="golden", extra=["--initial-cluster-token", "golden"])
    different, judged, tokens = [], 0, {"nobody": "qqqqqqqqqqqqqqqq.7"}
    with member:
        for number, row in enumerate(rows):
            if "path" not in row:
                continue
            path, request = row["path"], row.get("request")
            body = None if request is None else recorded_body(request).replace("PEERPORT", str(member.peer)).encode()
            user = [user for first, user in TOKENS if first <= number][-1]
            headers = {"Authorization": tokens[user]} if row.get("authenticated") else {}
            status, answer = member.request(path, body, headers)
            if path == "/v3/auth/authenticate" and status == 200:
                tokens[request["name"]] = answer["token"]
            judged += 1
            if row["status"] == 0:
                if status < 400:
                    different.append((number, path, request, "an error", status))
                continue
            expected = row["response"]
            left, right = masked(expected), masked(answer if not isinstance(expected, str) else answer.get("text", answer))
            if status != row["status"] or left != right:
                different.append((number, path, request, (row["status"], left), (status, right)))
    return different, judged


def recorded_body(request):
    if isinstance(request, str):
        return request
    if "note" in request:
        # This request was too long to be recorded as it was.
        request = {"key": harness.b64("big"), "value": harness.b64("x" * 1600000)}
    return json.dumps(request, separators=(",", ":"))


@golden
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("how", ["killed", "stopped"])
def test_recorded_data_directories_are_served(tmp_path, version, how):
    folder = Path(harness.GOLDEN) / version
    with tarfile.open(folder / f"datadir-{how}.tar.gz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path)
    (directory,) = [path for path in tmp_path.iterdir() if (path / "member").is_dir()]
    expect_recorded(harness.Member(directory, name="golden"), folder)


@golden
@pytest.mark.parametrize("version", VERSIONS)
def test_recorded_snapshots_are_restored(tmp_path, version):
    folder = Path(harness.GOLDEN) / version
    snapshot = tmp_path / "snapshot.db"
    with gzip.open(folder / "snapshot.db.gz") as source, open(snapshot, "wb") as target:
        shutil.copyfileobj(source, target)
    member = harness.Member(tmp_path / "restored", name="golden")
    peer = f"http://127.0.0.1:{member.peer}"
    # Go's etcdutl of 3.5 also restores the snapshots of newer releases.
    result = harness.etcdutl(
        "snapshot", "restore", str(snapshot), "--data-dir", str(member.directory), "--name", "golden",
        "--initial-cluster", f"golden={peer}", "--initial-advertise-peer-urls", peer, check=False)
    if result.returncode != 0:
        pytest.fail(result.stderr)
    harness.keep_revision(member.directory)
    expect_recorded(member, folder)


# 3.5.1 has compacted two tombstones that later versions keep. A Go 3.5.1 that opens this directory returns the same hash.
HASHES = {"3.5.1": 3559654182}


def expect_recorded(member, folder):
    expected = json.loads((folder / "expected.json").read_text())
    with member:
        assert member.hashkv() == HASHES.get(folder.name, 1643261597)
        assert member.all_keys() == expected["keys"]["kvs"]


@pytest.fixture
def promoted(tmp_path):
    """The data directory of one of three voters of Go 3.5.1. Two of the three were learners before, and the database still lists
    them as learners."""
    with tarfile.open(Path(harness.GOLDEN) / "3.5.1" / "promoted-learners.tar.gz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path)
    member = harness.Member(tmp_path / "m1", name="m1", extra=harness.ceiling((3, 5, 1)))
    assert learners(member) == 2
    yield member
    member.kill()


def learners(member):
    rows = BoltFile(database(member.directory)).buckets()["members"].values()
    return sum(json.loads(row).get("isLearner", False) for row in rows)


def expect_one_of_three(member):
    """Checks that the member knows three voters, and does not become the leader without the others' votes."""
    member.start(wait=False)
    harness.wait_for(lambda: member.log().count("became pre-candidate") > 1, 30)
    assert "became leader" not in member.log()
    with urllib.request.urlopen(f"http://127.0.0.1:{member.peer}/members", timeout=10) as response:
        members = json.load(response)
    assert len(members) == 3 and not any(one.get("isLearner") for one in members)
    member.stop()
    assert learners(member) == 0


@golden
def test_promoted_learners_vote(promoted):
    expect_one_of_three(promoted)
    assert "corrected the members in the database" in promoted.log()


@golden
@pytest.mark.skipif(not OURS_UTL, reason="UTL_UNDER_TEST names no etcdutl to test")
@pytest.mark.parametrize("version", ["3.5", "3.6"])
def test_migration_corrects_promoted_learners(promoted, version):
    """If a database has a storage version, Go etcd reads the members only from there. So `migrate` corrects them, even if the
    database already has the target version."""
    migrate(promoted, version)
    assert learners(promoted) == 0
    rows = BoltFile(database(promoted.directory)).buckets()
    assert rows["meta"].get(b"storageVersion") == {"3.5": None, "3.6": b"3.6.0"}[version]
    assert sorted(json.loads(row)["name"] for row in rows["members"].values()) == ["m1", "m2", "m3"]
    expect_one_of_three(promoted)


def migrate(member, version):
    done = subprocess.run(
        [OURS_UTL, "migrate", "--data-dir", str(member.directory), "--target-version", version],
        capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


@golden
@pytest.mark.skipif(harness.go_version() < (3, 6), reason="ETCD_GO_PROGRAMS names no Go etcd that starts from the database alone")
@pytest.mark.parametrize("cure", ["start", "migrate", "migrate again"])
def test_go_starts_from_a_corrected_database(promoted, cure):
    """Go etcd refuses a database with two learners, even after a migration by its own etcdutl."""
    if cure == "start":
        expect_one_of_three(promoted)
    elif not OURS_UTL:
        pytest.skip("UTL_UNDER_TEST names no etcdutl to test")
    else:
        if cure == "migrate again":
            harness.etcdutl("migrate", "--data-dir", str(promoted.directory), "--target-version", "3.6")
            assert learners(promoted) == 2
        migrate(promoted, "3.6")
    heir = harness.Member(promoted.directory, program=harness.go_program("etcd"), name="m1")
    heir.log_path = promoted.directory.parent / "go.log"
    try:
        heir.start(wait=False)
        harness.wait_for(lambda: "became pre-candidate" in heir.log() or heir.process.poll() is not None, 30)
        assert heir.process.poll() is None, heir.log_tail()
    finally:
        heir.kill()


@golden
def test_the_startup_log_has_gos_lines(tmp_path):
    """Scripts and operators look for the log lines of a start. Ours must have all of Go's, with the same fields."""
    recorded = [json.loads(line) for line in open(Path(harness.GOLDEN) / "3.7.1" / "startup.log")]
    # Go's bbolt logs its options, which ours does not have. `shape` hides the terms, because those of Go begin at 0.
    skipped_loggers = {"bbolt"}
    skipped_fields = {"go-version"}
    member = harness.Member(tmp_path / "data", name="golden", extra=["--initial-cluster-token", "golden"])
    with member:
        member.put("a", "b")
        # The last lines are written after the member has begun to serve clients.
        with contextlib.suppress(AssertionError):
            harness.wait_for(lambda: not missing_lines(member, recorded, skipped_loggers, skipped_fields), 30)
    missing = missing_lines(member, recorded, skipped_loggers, skipped_fields)
    assert not missing, "\n".join(missing)


def missing_lines(member, recorded, skipped_loggers, skipped_fields):
    ours = {}
    # The last line may be incomplete.
    for line in member.log().splitlines(True):
        if line.endswith("\n"):
            entry = json.loads(line)
            ours.setdefault(shape(entry["msg"]), entry)
    missing = []
    for entry in recorded:
        if entry.get("logger") in skipped_loggers:
            continue
        found = ours.get(shape(entry["msg"]))
        if found is None:
            missing.append(entry["msg"])
            continue
        for field in entry.keys() - {"ts", "caller"} - skipped_fields:
            if field not in found:
                missing.append(f"{entry['msg']}: field {field}")
    return missing


def shape(message):
    """The message with placeholders for IDs, terms and indexes."""
    import re

    # An ID has fewer digits than 16 if it begins with zeroes.
    message = re.sub(r"\b[0-9a-f]{12,16}\b", "ID", message)
    message = re.sub(r"term:? \d+|commit: \d+|lastindex: \d+|lastterm: \d+", "N", message)
    return message
