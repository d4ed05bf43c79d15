"""What S3's documentation says that a client has to cope with. botocore judges the signature of each request."""

import calendar
import email.utils
import itertools
import math
import random
import threading
import time

import pytest

from harness import wait_for
from support.backups import age, restored_keys, snapshots_saved
from support.buckets import BUCKET, KEY_ID, SECRET, URL, Response, StandIn, error, fill, writer
from support.operating import tool

pytest_plugins = ["support.bucket_fixtures"]

EMPTY = Response(200, b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")


def backed_up(folder, *flags, url=URL, restarts=0):
    """A stopped member with the key `k`, and a few files for each start."""
    with writer(folder, *flags, url=url) as member:
        for number in range(restarts + 1):
            wait_for(lambda: age(member) < math.inf)
            member.put("k", str(restarts - number))
            member.stop()
            if number < restarts:
                member.start()
    return member


def test_generated_requests_have_the_signature_of_botocore(proxy, use):
    generator = random.Random(1)
    proxy.interfere = lambda _: EMPTY
    for number in range(40):
        prefix = "/".join("x" + "".join(generator.choices("aZ09 +%&=~!*'()@:,;#<>\"\\ä€😀\u0301._-", k=6)) for _ in range(number % 3))
        proxy.secrets[f"key{number}"] = "".join(generator.choices("abcXYZ019/+=ä", k=generator.choice([8, 40, 100])))
        region = generator.choice(["eu-central-1", "auto", "garage"])
        use({
            **proxy.variables, "AWS_ACCESS_KEY_ID": f"key{number}", "AWS_SECRET_ACCESS_KEY": proxy.secrets[f"key{number}"] + "\n",
            "AWS_REGION": region, "AWS_SESSION_TOKEN": "to/k+en=" * (number % 2)})
        assert "has no backups" in tool("etcdutl", "backup", "list", f"s3://{BUCKET}/{prefix}").stderr
        request = proxy.requests[-1]
        assert (request.query["prefix"], request.scope[2]) == (prefix + "/" * bool(prefix), region)
    assert len(proxy.requests) == 40


@pytest.mark.parametrize("endpoint", ["http://127.0.0.1", "http://127.0.0.1:80"])
def test_a_server_on_the_default_port_gets_the_host_that_was_signed(use, endpoint):
    use({"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET})
    with StandIn(lambda _: EMPTY, port=80) as server:
        tool("etcdutl", "backup", "list", URL)
    [request] = server.requests
    assert request.is_signed_with(SECRET) and request.headers["host"] == "127.0.0.1"


def test_an_odd_prefix_and_a_listing_of_many_pages_work_and_only_needed_objects_are_read(tmp_path, proxy):
    url = f"s3://{BUCKET}/a b+c%20/ä&=<x>"
    proxy.interfere = lambda request: proxy.forward(request, **({"max-keys": "2"} if "list-type" in request.query else {}))
    with writer(tmp_path, "--backup-every=1s", "--backup-keep=0", url=url) as member:
        for number in range(3):
            member.put("k", str(number))
            count = snapshots_saved(member)
            wait_for(lambda count=count: snapshots_saved(member) > count + 1)
        member.stop()
    proxy.requests.clear()
    assert restored_keys(tmp_path, f"--from={url}") == {b"k": b"2"}
    assert sum("continuation-token" in request.query for request in proxy.requests) > 3
    assert len({request.name for request in proxy.requests if request.name.startswith("snapshot-")}) == 1


def test_delays_cuts_throttling_and_errors_inside_a_200_lose_nothing(tmp_path, proxy):
    attempts, lock, kinds, seen = {}, threading.Lock(), itertools.cycle(range(7)), set()

    def disturb(request):
        """Disturbs the first attempt of each request, and the completion of an upload twice."""
        with lock:
            attempt = next(attempts.setdefault((request.method, request.target, request.headers.get("range")), itertools.count()))
            kind = next(kinds) if attempt == 0 else None
        if request.method == "POST" and "uploadId" in request.query and attempt < 2:
            seen.add("completion")
            return Response(200, b"\n  \n" + error(200, "InternalError").body) if attempt == 0 else proxy.forward(request) and None
        seen.add(kind)
        if kind in (0, 1, 2, 3):
            return [None, error(503, "SlowDown"), Response(429, headers={"Retry-After": "1"}), Response(502, b"<html>")][kind]
        time.sleep(0.5 if kind == 4 else 0)
        response = proxy.forward(request)
        response.cut = len(response.body) // 2 if kind == 5 else None
        return None if kind == 6 else response

    proxy.interfere = disturb
    with writer(tmp_path, "--backup-every=5s", "--backup-keep=1") as member:
        keys = fill(member, 9)
        count = member.log().count("uploaded full backup")
        wait_for(lambda: member.log().count("uploaded full backup") > count + 2, 120)
        member.kill()
    attempts.clear()
    assert restored_keys(tmp_path, f"--from={URL}") == keys
    assert seen >= {"completion", *range(7)} and "the backup failed" not in member.log()


@pytest.mark.parametrize("response", [
    error(500, "InternalError"), error(403, "AccessDenied"), Response(404), Response(200, b"<html>Welcome</html>"), None,
], ids=["500", "403", "404", "page", "closed"])
def test_a_failed_request_is_neither_damage_nor_absence(tmp_path, proxy, response):
    backed_up(tmp_path, restarts=1)
    newest = max(proxy.server.names("etcd/log-")).removeprefix("etcd/")
    for name, command in ((newest, ["snapshot", "restore", f"--data-dir={tmp_path / 'new'}", "--from"]), (BUCKET, ["backup", "verify"])):
        proxy.interfere = lambda request, name=name: response if request.name == name else proxy.forward(request)
        done = tool("etcdutl", *command, URL, variables={"AWS_MAX_ATTEMPTS": "3"})
        assert done.returncode != 0 and f"GET {URL}" in done.stderr and "damaged" not in done.stderr and not done.stdout, done.stderr
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("answer", [
    error(301, "PermanentRedirect", **{"x-amz-bucket-region": "eu-west-3"}),
    error(400, "AuthorizationHeaderMalformed", "<Region>eu-west-3</Region>"),
], ids=["301", "400"])
def test_the_region_and_the_clock_of_the_bucket_are_learned(tmp_path, proxy, answer):
    def judge(request):
        now = time.time() + 3 * 3600
        if abs(calendar.timegm(time.strptime(request.headers["x-amz-date"], "%Y%m%dT%H%M%SZ")) - now) > 900:
            return error(403, "RequestTimeTooSkewed", Date=email.utils.formatdate(now, usegmt=True))
        return proxy.forward(request) if request.scope[2] == "eu-west-3" else answer

    proxy.interfere = judge
    assert "the backup failed" not in backed_up(tmp_path).log()
    assert sum(request.scope[2] != "eu-west-3" for request in proxy.requests) == 2
    assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"0"}


def test_a_bucket_that_forbids_deleting_and_overwriting_gets_a_warning_and_all_backups(tmp_path, proxy):
    written = set()

    def append_only(request):
        if request.method == "DELETE" or request.method == "PUT" and request.name in written:
            return error(403, "AccessDenied")
        written.add(request.name)
        return proxy.forward(request)

    proxy.interfere = append_only
    with writer(tmp_path, "--backup-every=1s", "--backup-keep=1") as member:
        member.put("k", "v")
        wait_for(lambda: "the bucket forbids pruning" in member.log() and member.log().count("uploaded full backup") > 3)
        assert "etcd_backup_failing 0" in member.get("/metrics")[1]["text"]
        member.stop()
    assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"v"}


def test_logs_pass_a_snapshot_that_fails_and_its_uploads_are_aborted(tmp_path, proxy):
    member = backed_up(tmp_path)
    listing = "".join(
        f"<Upload><Key>etcd/{name}</Key><UploadId>{kind}</UploadId><Initiated>{year}-01-01T00:00:00.000Z</Initiated></Upload>"
        for name, kind, year in (
            (f"snapshot-{0:016}-{0:016}.db", "abandoned", 2020), (f"snapshot-{1:016}-{0:016}.db", "young", 2100), ("x", "foreign", 2020)))
    is_refusing = True

    def refuse_parts(request):
        if request.method == "GET" and "uploads" in request.query:
            return Response(200, f"<ListMultipartUploadsResult>{listing}</ListMultipartUploadsResult>".encode())
        is_part = request.name.startswith("snapshot-") and request.query.get("partNumber") == "2"
        return error(400, "EntityTooLarge") if is_refusing and is_part else proxy.forward(request)

    def aborted():
        return {request.query["uploadId"] for request in proxy.requests if request.method == "DELETE" and "uploadId" in request.query}

    proxy.interfere = refuse_parts
    with member:
        keys = fill(member, 10)
        member.stop()
        member.extra.append("--backup-every=1s")
        member.start()
        wait_for(lambda: "EntityTooLarge" in member.log() and aborted())
        revision = member.put("k", "later")
        wait_for(lambda: f"revision {revision}\n" in tool("etcdutl", "backup", "verify", URL).stdout, 50)
        assert "etcd_backup_failing 1" in member.get("/metrics")[1]["text"]
        assert len(list(member.directory.glob(".backup-spool/snapshot-*"))) == 1
        is_refusing = False
        wait_for(lambda: "abandoned" in aborted() and "backups continue" in member.log())
        member.stop()
    assert not {"young", "foreign"} & aborted()
    assert restored_keys(tmp_path, f"--from={URL}") == {**keys, b"k": b"later"}


def test_a_member_starts_and_serves_without_its_bucket_and_catches_up(tmp_path, proxy):
    with backed_up(tmp_path) as member:
        wait_for(lambda: age(member) < math.inf)
        proxy.interfere = lambda _: None
        member.put("away", "1")
        wait_for(lambda: "etcd_backup_failing 1" in member.get("/metrics")[1]["text"])
        figures = dict(line.split() for line in member.get("/metrics")[1]["text"].splitlines() if line.startswith("etcd_backup_"))
        assert figures["etcd_backup_lag_seconds"] == figures["etcd_backup_age_seconds"]
        member.stop()
        assert "the bucket has not got all files before the stop" in member.log()
        member.start()
        member.put("restarted", "2")
        assert age(member) == math.inf
        proxy.interfere = None
        wait_for(lambda: age(member) < math.inf)
        member.stop()
    assert restored_keys(tmp_path, f"--from={URL}") == {b"k": b"0", b"away": b"1", b"restarted": b"2"}
    assert snapshots_saved(member) == 1


def test_a_snapshot_counts_only_when_the_bucket_has_it(tmp_path, proxy):
    proxy.interfere = lambda request: error(400, "EntityTooLarge") if request.name.startswith("snapshot-") else proxy.forward(request)
    with writer(tmp_path) as member:
        wait_for(lambda: "EntityTooLarge" in member.log())
        assert "etcd_backup_has_full_snapshot 0" in member.get("/metrics")[1]["text"] and age(member) == math.inf
        proxy.interfere = None
        wait_for(lambda: "etcd_backup_has_full_snapshot 1" in member.get("/metrics")[1]["text"] and age(member) < math.inf)
