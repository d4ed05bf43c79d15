"""Keeps many gRPC calls in flight. All frames are written before the clock starts, and large responses are only counted."""

import select
import socket
import struct
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Self

import wire
from members import PATIENCE_SECONDS
from wire import frames

FRAME_HEAD = struct.Struct(">IBI")
FRAME_BYTES = 16_384
FIRST_WINDOW = 65_535
WINDOW_SETTING = 4
# HPACK numbers the fields that a connection has sent from here on.
FIRST_INDEX = 62
UNLIMITED = 1 << 62
# Takes a stream's number and its next bytes.
Sink = Callable[[int, bytes], None]


class Tally:
    """Counts the bytes of responses and a text in them, such as the prefix of all keys."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.found = 0
        self.size = 0
        self.tails: dict[int, bytes] = {}

    def feed(self, stream: int, data: bytes) -> None:
        self.size += len(data)
        # The text may begin in one frame and end in the next.
        joined = self.tails.get(stream, b"") + data
        self.found += joined.count(self.text)
        self.tails[stream] = joined[1 - len(self.text):]


class Messages:
    """Keeps responses, so that they can be decoded after the clock has stopped."""

    def __init__(self) -> None:
        self.bodies: list[bytes] = []
        self.rests: dict[int, bytes] = {}

    def feed(self, stream: int, data: bytes) -> None:
        data = self.rests.pop(stream, b"") + data
        start = 0
        while (end := start + 5 + int.from_bytes(data[start + 1:start + 5])) <= len(data):
            self.bodies.append(data[start + 5:end])
            start = end
        if start < len(data):
            self.rests[stream] = data[start:]

    def decoded(self) -> list[wire.Fields]:
        return [dict(wire.fields(body)) for body in self.bodies]


class Pipeline:
    """An HTTP/2 connection with a queue of requests, which `drive` sends."""

    def __init__(self, port: int, sink: Sink | None = None, in_flight: int = UNLIMITED) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(wire.GREETING)
        self.socket.setblocking(False)
        self.sink = sink
        self.in_flight = in_flight
        # Requests on open streams end no call, so their sender counts the answers in another way.
        self.answered: Callable[[], int] = lambda: self.ended
        # A stream, the bytes that count for its window, the frames, and whether they complete a request.
        self.queue: deque[tuple[int, int, bytes, bool]] = deque()
        self.output = bytearray()
        self.input = b""
        self.stream = -1
        self.fields: list[tuple[bytes, bytes]] = []
        self.indexed_head = b""
        self.sent = 0
        self.ended = 0
        self.served: set[int] = set()
        self.kept_open: set[int] = set()
        self.window = FIRST_WINDOW
        self.stream_window = FIRST_WINDOW
        self.credits: dict[int, int] = {}
        self.received_bytes = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def head(self, path: bytes, token: bytes) -> bytes:
        """Begins a stream. As in real clients, repeated fields shrink to their indexes, which are cheaper for the server."""
        self.stream += 2
        fields = [(b":path", path), (b":authority", b"a"), (b"content-type", b"application/grpc"), (b"te", b"trailers")]
        fields += [(b"token", token)] * bool(token)
        block = self.indexed_head
        if fields != self.fields:
            block = b"".join(frames.literal(name, value, indexed=True) for name, value in fields)
            self.fields = fields
            self.indexed_head = bytes(0x80 | FIRST_INDEX + age for age in reversed(range(len(fields))))
        return bytes(frames.frame(frames.HEADERS, frames.END_HEADERS, self.stream, b"\x83\x86" + block))

    def add_calls(self, path: bytes, requests: Iterable[bytes], token: bytes = b"") -> None:
        for request in requests:
            head = self.head(path, token)
            self.add_request(self.stream, request, head, frames.END_STREAM)

    def add_stream(self, path: bytes) -> int:
        head = self.head(path, b"")
        self.queue.append((self.stream, 0, head, False))
        self.kept_open.add(self.stream)
        return self.stream

    def add_request(self, stream: int, request: bytes, head: bytes = b"", last_flags: int = 0) -> None:
        data = wire.message(request)
        for start in range(0, len(data), FRAME_BYTES):
            part = data[start:start + FRAME_BYTES]
            is_last = start + FRAME_BYTES >= len(data)
            self.queue.append((stream, len(part), head + frames.frame(frames.DATA, last_flags * is_last, stream, part), is_last))
            head = b""

    def send(self) -> None:
        limit = self.answered() + self.in_flight
        while self.queue and self.sent < limit:
            stream, size, data, is_last = self.queue[0]
            credit = self.credits.get(stream, 0) - size
            if size > self.window or self.stream_window + credit < 0:
                break
            self.queue.popleft()
            self.credits[stream] = credit
            self.window -= size
            self.sent += is_last
            self.output += data
        if self.output:
            try:
                del self.output[:self.socket.send(self.output)]
            except BlockingIOError:
                return

    def receive(self) -> None:
        # Python maps new memory for each larger buffer, which costs more than the further calls.
        if not (received := self.socket.recv(120_000)):
            raise OSError("the server has ended a connection")
        data = self.input + received
        start = 0
        last_start = len(data) - 9
        while start <= last_start:
            size_and_kind, flags, stream = FRAME_HEAD.unpack_from(data, start)
            if (end := start + 9 + (size_and_kind >> 8)) > len(data):
                break
            kind = size_and_kind & 255
            if kind == frames.DATA:
                self.served.add(stream)
                self.received_bytes += end - start - 9
                if self.sink:
                    self.sink(stream, data[start + 9:end])
            elif kind != frames.HEADERS:
                self.control(kind, flags, stream, data[start + 9:end])
            elif flags & frames.END_STREAM:
                if stream not in self.served or stream in self.kept_open:
                    raise OSError(f"a call has ended without its response: {data[start + 9:end]!r}")
                self.ended += 1
            start = end
        self.input = data[start:]
        if self.received_bytes > frames.WINDOW_MAX // 2:
            self.output += frames.frame(frames.WINDOW, 0, 0, frames.number(self.received_bytes))
            self.received_bytes = 0

    def control(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.WINDOW and stream:
            self.credits[stream] += int.from_bytes(payload)
        elif kind == frames.WINDOW:
            self.window += int.from_bytes(payload)
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self.stream_window = dict(struct.iter_unpack(">HI", payload)).get(WINDOW_SETTING, self.stream_window)
            self.output += frames.frame(frames.SETTINGS, frames.ACK, 0)
        elif kind == frames.PING and not flags & frames.ACK:
            # Go's server widens its windows by the time of this answer.
            self.output += frames.frame(frames.PING, frames.ACK, 0, payload)
        elif kind == frames.GOAWAY or (kind == frames.RESET and (any(payload) or stream not in self.served)):
            raise OSError(f"the server has ended a stream or its connection: {payload!r}")


def drive(links: Sequence[Pipeline], is_done: Callable[[], bool]) -> None:
    by_descriptor = {link.socket.fileno(): link for link in links}
    poll = select.poll()
    ready = list(links)
    while not is_done():
        for link in ready:
            link.send()
            poll.register(link.socket, select.POLLIN | select.POLLOUT * bool(link.output))
        if not (events := poll.poll(PATIENCE_SECONDS * 1000)):
            raise OSError(f"no response for {PATIENCE_SECONDS} s")
        ready = [by_descriptor[descriptor] for descriptor, _ in events]
        for link, (_, event) in zip(ready, events, strict=True):
            if event != select.POLLOUT:
                link.receive()
