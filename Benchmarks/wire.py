"""Speaks gRPC with prepared frames, for cases with so many clients or watchers that a library would be the bottleneck."""

import socket
import sys
from pathlib import Path

# The tests' modules write the frames, and have the stand-in for a bucket.
sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("Tests", "Tests/Interop")]

import frames

PUT = b"/etcdserverpb.KV/Put"
RANGE = b"/etcdserverpb.KV/Range"
WATCH = b"/etcdserverpb.Watch/Watch"
RESET, GO_AWAY = 3, 7


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def message(body: bytes) -> bytes:
    return bytes(frames.message(body))


class Link:
    """An HTTP/2 connection with one call at a time, and the largest possible windows."""

    def __init__(self, port: int, source: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60, source_address=(source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.stream = -1
        self.received = bytearray()
        window = frames.frame(frames.WINDOW, 0, 0, frames.number(frames.WINDOW_MAX - 65535))
        acknowledgement = frames.frame(frames.SETTINGS, frames.ACK, 0)
        self.socket.sendall(frames.PREFACE + frames.settings(window=frames.WINDOW_MAX) + window + acknowledgement)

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
