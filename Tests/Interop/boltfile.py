"""A reader of bbolt files for tests that compare the files of ours and Go's. It shares no code with either."""

import os
import struct
from pathlib import Path

from pprof import fields

BRANCH, LEAF = 1, 2
BUCKET = 1


class BoltFile:
    def __init__(self, path):
        self.content = Path(path).read_bytes()
        metas = []
        for number in (0, 1):
            magic, version, size = struct.unpack_from("<III", self.content, number * 4096 + 16)
            if magic == 0xED0CDAED and version == 2:
                root, _, _, _, txid = struct.unpack_from("<QQQQQ", self.content, number * 4096 + 32)
                metas.append((txid, size, root))
        _, self.size, self.root = max(metas)

    def buckets(self):
        """The rows of every bucket, by the bucket's name."""
        found = {}
        for name, (flags, value) in self.rows(self.page(self.root)):
            assert flags & BUCKET
            root, = struct.unpack_from("<Q", value)
            page = self.page(root) if root else value[16:]
            found[name.decode()] = {key: row for key, (_, row) in self.rows(page)}
        return found

    def page(self, number):
        offset = number * self.size
        overflow, = struct.unpack_from("<I", self.content, offset + 12)
        return self.content[offset:offset + (overflow + 1) * self.size]

    def leaves(self, number):
        """The numbers of the leaves below this page."""
        page = self.page(number)
        flags, count = struct.unpack_from("<HH", page, 8)
        if flags & LEAF:
            yield number
            return
        for index in range(count):
            yield from self.leaves(*struct.unpack_from("<Q", page, 24 + index * 16))

    def rows(self, page):
        flags, count = struct.unpack_from("<HH", page, 8)
        for index in range(count):
            start = 16 + index * 16
            if flags & BRANCH:
                yield from self.rows(self.page(struct.unpack_from("<Q", page, start + 8)[0]))
            else:
                assert flags & LEAF
                kind, position, key_size, value_size = struct.unpack_from("<IIII", page, start)
                key = start + position
                yield page[key:key + key_size], (kind, page[key + key_size:key + key_size + value_size])


def database(directory):
    return Path(directory) / "member" / "snap" / "db"


def damage(directory, key):
    """Replaces the leaf that contains `key` with zeroes. A stopped member then still starts with its key index, because the time of the
    file's last change stays the same."""
    path = database(directory)
    times, file = path.stat(), BoltFile(path)
    root, = struct.unpack_from("<Q", dict(file.rows(file.page(file.root)))[b"key"][1])
    start = next(number for number in file.leaves(root) if key in file.page(number)) * file.size
    path.write_bytes(file.content[:start] + bytes(file.size) + file.content[start + file.size:])
    os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))


def stored_keys(directory):
    """The keys and values in the database of a restored data directory."""
    keys = {}
    for row, value in sorted(BoltFile(database(directory)).buckets()["key"].items()):
        pair = dict(fields(value))
        # The row that raises the revision has no key.
        if row.endswith(b"t"):
            keys.pop(pair[1], None)
        elif 1 in pair:
            keys[pair[1]] = pair.get(5, b"")
    return keys
