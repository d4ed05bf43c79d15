"""Sends prepared requests of HTTP/1.1. Python's own client takes longer for a small request than a member does."""

import contextlib
import re
import select
import socket
from collections.abc import Sequence

from members import PATIENCE_SECONDS

LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
LAST_CHUNK = b"\r\n0\r\n\r\n"


def get(path: str) -> bytes:
    """Accepts gzip, as Prometheus does."""
    return f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept-Encoding: gzip\r\n\r\n".encode()


def post(path: str, body: str) -> bytes:
    head = f"POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n{body}".encode()


def is_complete(response: bytearray, least_bytes: int) -> bool:
    """Raises an error if it is complete, but is no success with a body of that size."""
    if (head_bytes := response.find(b"\r\n\r\n") + 4) < 4:
        return False
    body_bytes = len(response) - head_bytes
    length = LENGTH.search(response, 0, head_bytes)
    if not (body_bytes >= int(length[1]) if length else response.endswith(LAST_CHUNK)):
        return False
    if not response.startswith(b"HTTP/1.1 200") or body_bytes < least_bytes:
        raise OSError(f"expected a success with {least_bytes:,} bytes, and got {body_bytes:,}: {bytes(response[:300])!r}")
    return True


def exchange(port: int, requests: Sequence[bytes], connections: int, least_bytes: int) -> None:
    """Each connection has one request in flight."""
    waiting = iter(requests)
    poll = select.poll()
    links: dict[int, tuple[socket.socket, bytearray]] = {}
    with contextlib.ExitStack() as stack:
        for _ in requests[:connections]:
            link = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            links[link.fileno()] = link, bytearray()
            poll.register(link, select.POLLIN)
            link.sendall(next(waiting))
        missing = len(requests)
        while missing:
            if not (events := poll.poll(PATIENCE_SECONDS * 1000)):
                raise OSError(f"no response for {PATIENCE_SECONDS} s")
            for descriptor, _ in events:
                link, response = links[descriptor]
                if not (received := link.recv(120_000)):
                    raise OSError("the server has ended a connection")
                response += received
                if is_complete(response, least_bytes):
                    missing -= 1
                    response.clear()
                    link.sendall(next(waiting, b""))
