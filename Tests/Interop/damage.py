"""Damage to files, and the places at which it matters. Most of a log segment or a database is unused."""

import os
import struct

from boltfile import BoltFile


def flip(path, position, generator):
    """Changes one bit, and keeps the file's time as a failing disk does. Returns a description."""
    times, mask = path.stat(), 1 << generator.randrange(8)
    with path.open("r+b") as file:
        byte = os.pread(file.fileno(), 1, position)[0]
        os.pwrite(file.fileno(), bytes([byte ^ mask]), position)
    os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
    return f"byte {position} of {path} ^ {mask:#x}"


def anywhere(path, generator):
    """A position in a file. Its beginning and its end describe the rest, so they are drawn more often."""
    size, fraction = path.stat().st_size, generator.random()
    edge = int(fraction * min(size, 128))
    return generator.choice([int(fraction * size), edge, size - 1 - edge])


def in_log(path, generator):
    """A position in a frame of a log segment: in its length, in the header of its record, or anywhere."""
    frames, start = [], 0
    with path.open("rb") as file:
        while word := int.from_bytes(os.pread(file.fileno(), 8, start), "little"):
            length = word & (1 << 56) - 1
            frames.append((start, 8 + length))
            start += 8 + length + -length % 8
    start, size = frames[int(generator.random() * len(frames))]
    return start + int(generator.random() * min(size, generator.choice([8, 20, size])))


def key_leaves(path):
    """The database, and the positions of the pages that have the rows of keys."""
    file = BoltFile(path)
    root, = struct.unpack_from("<Q", dict(file.rows(file.page(file.root)))[b"key"][1])
    assert root, "the keys are too few for a page of their own"
    return file, [number * file.size for number in file.leaves(root)]


def in_structure(path, generator):
    """A position in a meta page of a database, or in the number or the kind of a page with keys."""
    file, leaves = key_leaves(path)
    leaf = leaves[int(generator.random() * len(leaves))]
    return generator.choice([generator.randrange(2) * file.size + generator.randrange(16, 80), leaf + generator.randrange(10)])


def in_value(path, value, generator):
    """A position in the row with this value, which must be unique. Free pages can have older copies of the row."""
    file, leaves = key_leaves(path)
    start, = (leaf + found for leaf in leaves if (found := file.page(leaf // file.size).find(value, 0, used(file, leaf))) >= 0)
    return start + int(generator.random() * len(value))


def used(file, leaf):
    """The number of bytes that the rows of a page take."""
    count, = struct.unpack_from("<H", file.content, leaf + 10)
    return 16 * count + sum(struct.unpack_from("<III", file.content, leaf + 16 * count + 4))
