"""Measures the requests and the heap of three busy members whose bucket has a week of files.

It takes 25 minutes. The bucket is a stand-in, and its files are made up but for the last entry, so that the members continue them.
"""

import bisect
import collections
import contextlib
import hashlib
import struct
import threading
import time
from collections.abc import Iterator

from google_crc32c import extend

import load
from cases import Options
from machine import sampling
from members import Cluster, started
from support.buckets import Request, Response, StandIn
from wire import field

FILE_SECONDS, FILES_PER_DAY, FILES_PER_INDEX = 5, 17_280, 720
HEADER, ENTRY, MARK, END = 1, 2, 3, 4
# The quiet phase has two rounds of a member's looks. The snapshots are due a minute apart in the last one.
PHASES = {"start": 120, "between snapshots": 720, "a snapshot and a pruning each": 420}


class Bucket(StandIn):
    def __init__(self) -> None:
        super().__init__(self.answer)
        self.objects: dict[str, tuple[bytes, str]] = {}
        self.names: list[str] = []
        self.lock = threading.Lock()

    def store(self, name: str, body: bytes, at: float) -> None:
        date = time.strftime("%FT%TZ", time.gmtime(at))
        self.objects[name] = body, f"<Contents><Key>{name}</Key><Size>{len(body)}</Size><LastModified>{date}</LastModified></Contents>"

    def page(self, query: dict[str, str]) -> bytes:
        prefix, after = query.get("prefix", ""), query.get("continuation-token", query.get("start-after", ""))
        start = max(bisect.bisect_left(self.names, prefix), bisect.bisect_right(self.names, after))
        names = [name for name in self.names[start:start + 1001] if name.startswith(prefix)]
        more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{names[999]}</NextContinuationToken>" if names[1000:] else ""
        return f"<ListBucketResult>{more}{''.join(self.objects[name][1] for name in names[:1000])}</ListBucketResult>".encode()

    def answer(self, request: Request) -> Response:
        with self.lock:
            if request.query:
                return Response(200, self.page(request.query) if "list-type" in request.query else b"<ListMultipartUploadsResult/>")
            if request.method == "PUT":
                if request.name not in self.objects:
                    bisect.insort(self.names, request.name)
                self.store(request.name, request.body, time.time())
                return Response(200, headers={"ETag": f'"{hashlib.md5(request.body).hexdigest()}"'})
            if request.name not in self.objects:
                return Response(404, b"<Error><Code>NoSuchKey</Code></Error>")
            if request.method == "DELETE":
                del self.objects[request.name], self.names[bisect.bisect_left(self.names, request.name)]
                return Response(204)
            body = self.objects[request.name][0]
            first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
            return Response(206, body[first:last + 1], {"Content-Range": f"bytes {first}-{last}/{len(body)}"})


def records(file: bytes) -> Iterator[tuple[int, bytes]]:
    offset = 8
    while offset < len(file):
        length, kind = struct.unpack_from("<IB", file, offset)
        yield kind, file[offset + 5:offset + 5 + length]
        offset += length + 9


def fields(message: bytes) -> tuple[dict[int, int], dict[int, bytes]]:
    rest = iter(message)
    numbers, texts = {}, {}

    def varint() -> int:
        byte = next(rest)
        return byte if byte < 128 else byte - 128 + 128 * varint()

    for key in rest:
        if key & 7:
            texts[key >> 3] = bytes(next(rest) for _ in range(varint()))
        else:
            numbers[key >> 3] = varint()
    return numbers, texts


def record(kind: int, payload: bytes) -> bytes:
    return struct.pack("<IB", len(payload), kind) + payload


def log_file(parts: list[bytes]) -> bytes:
    file = b"etcd-log"
    checksum = extend(0, file)
    for part in parts:
        checksum = extend(checksum, part)
        file += part + struct.pack("<I", checksum)
    return file


def add_week(bucket: Bucket, header: bytes, last_entry: bytes, snapshot_due: int) -> None:
    """Documentation/FORMATS.md has the formats. `header` is that of a real file of the member."""
    (numbers, texts), now = fields(header), time.time()
    history, digest, snapshot, index = fields(texts[10])[0][1], texts[4], b"", b""
    count = 7 * FILES_PER_DAY - snapshot_due // FILE_SECONDS
    last, numbers[7] = (fields(last_entry)[0][number] for number in (3, 2))

    def mark(entry: int) -> tuple[int, int, int]:
        return int((now - (last - entry) * FILE_SECONDS) * 1e9), entry, entry - 100

    def encoded(entry: int) -> bytes:
        return b"".join(field(number, value) for number, value in enumerate(mark(entry), 1))

    for number, before in enumerate(range(last - count, last)):
        at = mark(before)[0] / 1e9
        if number % FILES_PER_DAY == 0:
            snapshot = field(1, encoded(before)) + field(2, digest)
            bucket.store(f"snapshot-{before:016x}-{digest[:8].hex()}.db", b"never read", at)
        end = before + 1
        entry = record(ENTRY, last_entry if end == last else field(1, 0) + field(2, numbers[7]) + field(3, end) + field(4, b"put"))
        values: dict[int, int | bytes] = {**numbers, **texts}
        values |= {5: digest, 6: before, 8: encoded(before), 9: snapshot, 10: field(1, history), 13: number + 1}
        head = record(HEADER, b"".join(field(*each) for each in values.items()))
        name = f"log-{end:016x}-{end:016x}-{digest[:8].hex()}-{number << 20 | history >> 44:016x}.entries"
        digest = hashlib.sha256(digest + entry).digest()
        summary = digest + struct.pack("<6Q", end, numbers[7], *mark(end), mark(end)[0])
        tail = record(END, summary + struct.pack("<I", extend(0, summary)))
        file = log_file([head, entry, record(MARK, encoded(end)), tail])
        bucket.store(name, file, at)
        index += field(1, field(1, name.encode()) + field(2, len(file)) + field(3, file[:len(head) + 12]) + field(4, file[-len(tail) - 4:]))
        if (number + 1) % FILES_PER_INDEX == 0:
            bucket.store(f"index-{digest[:8].hex()}.ends", b"etcd-idx" + index + struct.pack("<I", extend(0, b"etcd-idx" + index)), at)
            index = b""


def restart(cluster: Cluster, *flags: str) -> None:
    for member in cluster.members:
        member.stop()
    for member in cluster.members:
        member.start(*flags)
    for member in cluster.members:
        member.wait_ready()


def write(cluster: Cluster, seconds: float) -> list[float]:
    """Returns the largest heap of each member."""
    with contextlib.ExitStack() as stack:
        heaps = [stack.enter_context(sampling(each.heap_megabytes, 0.05)) for each in cluster.members]
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            cluster.members[0].put(b"key", b"value")
            time.sleep(0.3)
    return [max(each) for each in heaps]


def measure(options: Options) -> None:
    with Bucket() as bucket, started([options.ours] * 3, options.directory) as cluster:
        for member in cluster.members:
            member.environment = {"AWS_ENDPOINT_URL": bucket.url, "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        # Each made-up file needs an index of the log. The stand-in takes no snapshot that is large enough for several parts.
        leader = cluster.leader()
        with load.running(options.load, "put", [leader], load.ENDLESS, keys=1, value_bytes=16):
            leader.reach(8 * FILES_PER_DAY)
        leader.call("kv/compaction", revision=leader.revision(), physical=True)
        for member in cluster.members:
            member.call("maintenance/defragment")
        restart(cluster, "--backup-to=s3://week")
        usual = write(cluster, 20)
        restart(cluster)
        logs = [list(records(body)) for name, (body, _) in sorted(bucket.objects.items()) if name.startswith("log-")]
        headers = {fields(log[0][1])[0][3]: log[0][1] for log in logs if ENTRY in dict(log)}
        entry = [dict(log)[ENTRY] for log in logs if ENTRY in dict(log)][5]
        bucket.objects.clear()
        for number, header in enumerate(headers.values()):
            add_week(bucket, header, entry, PHASES["start"] + PHASES["between snapshots"] + 60 * (number + 1))
        bucket.names = sorted(bucket.objects)
        print(f"{len(bucket.names):,} objects\n")
        print("| phase | seconds | requests of all members | further heap of one, MB |\n|---|---|---|---|")
        bucket.requests.clear()
        restart(cluster, "--backup-to=s3://week")
        for phase, seconds in PHASES.items():
            heap = max(now - before for now, before in zip(write(cluster, seconds), usual, strict=True))
            requests, bucket.requests = bucket.requests, []
            counts = collections.Counter("LIST" if each.query else each.method for each in requests)
            print(f"| {phase} | {seconds} | {', '.join(f'{n:,} {kind}' for kind, n in sorted(counts.items()))} | {heap:.0f} |", flush=True)
