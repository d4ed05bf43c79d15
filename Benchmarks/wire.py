"""Speaks gRPC with prepared frames, for cases with so many clients or watchers that a library would be the bottleneck."""

import socket
import ssl
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# The tests' modules write the frames, and have the stand-in for a bucket.
sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("Tests", "Tests/Interop")]

import frames as frames

PUT = b"/etcdserverpb.KV/Put"
RANGE = b"/etcdserverpb.KV/Range"
DELETE = b"/etcdserverpb.KV/DeleteRange"
TXN = b"/etcdserverpb.KV/Txn"
WATCH = b"/etcdserverpb.Watch/Watch"
RESET, GO_AWAY = 3, 7
LARGEST_WINDOW = frames.frame(frames.WINDOW, 0, 0, frames.number(frames.WINDOW_MAX - 65535))
GREETING = frames.PREFACE + frames.settings(window=frames.WINDOW_MAX) + LARGEST_WINDOW
# A message's numbers and bytes, by the numbers of their fields.
Fields = dict[int, Any]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def read_varint(data: bytes, start: int) -> tuple[int, int]:
    """The number, and the position after it."""
    if data[start] < 128:
        return data[start], start + 1
    higher, end = read_varint(data, start + 1)
    return higher << 7 | data[start] & 127, end


def fields(body: bytes) -> Iterator[tuple[int, Any]]:
    """etcd's messages have no fields of a fixed size."""
    position = 0
    while position < len(body):
        tag, position = read_varint(body, position)
        number, position = read_varint(body, position)
        if tag & 7:
            yield tag >> 3, body[position:position + number]
            position += number
        else:
            yield tag >> 3, number


def message(body: bytes) -> bytes:
    return bytes(frames.message(body))


class Link:
    """An HTTP/2 connection with one call at a time, and the largest possible windows."""

    def __init__(self, port: int, source: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60, source_address=(source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.input = self.socket.makefile("rb")
        self.stream = -1
        self.received = bytearray()
        self.socket.sendall(GREETING + frames.frame(frames.SETTINGS, frames.ACK, 0))

    def send(self, path: bytes, requests: list[bytes], flags: int = 0) -> None:
        self.stream += 2
        head = frames.frame(frames.HEADERS, frames.END_HEADERS, self.stream, frames.head(path))
        self.socket.sendall(head + frames.frame(frames.DATA, flags, self.stream, b"".join(map(message, requests))))

    def call(self, path: bytes, request: bytes) -> None:
        self.send(path, [request], frames.END_STREAM)
        self.receive(1)

    def receive(self, messages: int) -> None:
        for _ in range(messages):
            while len(self.received) < (size := 5 + int.from_bytes(self.received[1:5], "big")):
                self.read_frame()
            del self.received[:size]

    def read_frame(self) -> None:
        head = self.input.read(9)
        if len(head) < 9 or head[3] == GO_AWAY:
            raise OSError("the member has ended a connection")
        payload = self.input.read(int.from_bytes(head[:3], "big"))
        kind, flags = head[3:5]
        if int.from_bytes(head[5:], "big") != self.stream:
            return
        if kind == RESET or (kind == frames.HEADERS and flags & frames.END_STREAM):
            raise OSError(f"a call has ended without a response: {payload!r}")
        if kind == frames.DATA:
            self.received += payload

    def close(self) -> None:
        self.input.close()
        self.socket.close()
