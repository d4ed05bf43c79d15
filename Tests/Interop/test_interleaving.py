"""Responses share their connection, so that a small one does not wait for large ones."""

import frames
from support.rpc import field

RANGES, PUT = range(1, 21, 2), 21


def test_a_put_overtakes_large_responses(member):
    for number in range(20):
        member.put(f"large/{number}", "x" * 50_000)
    # The window of the connection stays at 64 KiB, as on a slow network.
    with frames.Connection(member.client, window=16 << 20) as connection:
        for stream in RANGES:
            connection.call(stream, b"/etcdserverpb.KV/Range", field(1, b"large/") + field(2, b"large0"))
        heads, before, unread = set(), 0, 0
        for kind, flags, stream, payload in connection.frames(60):
            if kind == frames.HEADERS and stream == PUT and flags & frames.END_STREAM:
                break
            if kind == frames.HEADERS and stream not in heads:
                heads.add(stream)
                if heads == set(RANGES):
                    connection.call(PUT, b"/etcdserverpb.KV/Put", field(1, b"small"))
            if kind == frames.DATA:
                before, unread = before + len(payload), unread + len(payload)
            if PUT in heads and unread:
                connection.send(frames.frame(frames.WINDOW, 0, 0, frames.number(unread)))
                unread = 0
        else:
            raise AssertionError("the put has no response")
    assert before < 1_000_000
