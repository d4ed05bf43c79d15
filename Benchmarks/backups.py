"""Measures what continuous backups cost a member, in a folder and in a bucket."""

import importlib.util
import math
import re
import tempfile
import time
from functools import partial

import full_load
import load
import machine
from cases import Case, Options, needs_our
from members import Member, quota_for, started
from ratios import Row, interleave

WORKS = [
    full_load.Work("puts, one at a time", "put", 1, 1, keys=1),
    full_load.Work("puts, 64 × 1", "put", 64, 64, keys=1),
    full_load.Work("puts, 100 × 10", "put", 100, 1000, keys=1),
]
LARGE_VALUE_BYTES = 100_000


def age(member: Member) -> float:
    """The seconds by which the backup lags. They are infinite until it has a snapshot."""
    with member.connect() as connection:
        connection.request("GET", "/metrics")
        found = re.search(rb"(?m)^etcd_backup_age_seconds (\S+)", connection.getresponse().read())
    return float(found[1]) if found else math.inf


def wait_for_backup(member: Member) -> None:
    member.wait("its first backup", lambda: age(member) < math.inf)


def writers(options: Options, target: str) -> None:
    with started([options.ours], options.directory, [f"--backup-to={target}"]) as saved, started([options.ours], options.directory) as bare:
        wait_for_backup(saved.members[0])
        print("| With ÷ without a backup | Throughput | Processor time | p99 | Highest age | Failed calls |\n|---|---|---|---|---|---|")
        for work in WORKS:
            with machine.sampling(partial(age, saved.members[0]), 0.5) as ages:
                row = Row(work.title, *interleave([saved, bare], partial(full_load.measure, work, options), options.rounds))
            ratios = " | ".join(str(row.ratio(name)) for name in ("rate", "processor", "p99"))
            print(f"| {row.title} | {ratios} | {max(ages):.1f} s | {sum(row.failed_calls())} |")


def to_folder(options: Options) -> None:
    with tempfile.TemporaryDirectory(dir=options.directory, prefix="compare-") as folder:
        writers(options, folder)


def to_bucket(options: Options) -> None:
    writers(options, f"{options.bucket}/writers")


def large_backup(options: Options) -> None:
    """The store has one key, so that its key index is negligible."""
    url = f"{options.bucket}/large"
    with started([options.ours], options.directory, [quota_for(options.gigabytes)]) as cluster:
        member = cluster.members[0]
        with load.running(options.load, "put", [member], load.ENDLESS, keys=1, value_bytes=LARGE_VALUE_BYTES, connections=4, in_flight=4):
            member.reach(int(options.gigabytes * 1e9 / LARGE_VALUE_BYTES))
        load.displace_entries(options.load, member)
        member.stop()
        member.start(f"--backup-to={url}")
        member.wait_ready()
        begun = time.monotonic()
        with machine.sampling(member.heap_megabytes, 0.05) as heaps:
            wait_for_backup(member)
        print(f"backup: {time.monotonic() - begun:.0f} s, with at most {max(heaps):.0f} MB of heap, {heaps[0]:.0f} MB before")
        member.stop()
        etcdutl = options.ours.with_name("etcdutl")
        seconds, heap = machine.cost([etcdutl, "snapshot", "restore", f"--from={url}", f"--data-dir={cluster.folder}/restored"])
        print(f"restore: {seconds:.0f} s, with at most {heap:.0f} MB of heap")


def week(options: Options) -> None:
    # No other case needs a package beyond Python's own.
    import bucket_week

    bucket_week.measure(options)


def needs_bucket(options: Options) -> str:
    return "" if options.bucket.startswith("s3://") else "--bucket s3://BUCKET/PREFIX"


def needs_packages(_: Options) -> str:
    has_all = all(map(importlib.util.find_spec, ("botocore", "google_crc32c")))
    return "" if has_all else "the Python of dev/test-environment.sh, with the package google-crc32c"


CASES = {
    "backup": Case("puts with a backup on the disk of the data, and without", to_folder, {"rounds": 7, "seconds": 10}),
    "bucket": Case("puts with a backup in a bucket, and without", to_bucket, {"rounds": 7, "seconds": 10}, [needs_bucket]),
    "bucket-heap": Case("the heap of a large backup and its restore", large_backup, {"gigabytes": 5}, [needs_bucket, needs_our("etcdutl")]),
    "bucket-week": Case("requests and heap with a week of files in a bucket; 25 minutes", week, needs=[needs_packages]),
}
