"""Puts a distance between members on one machine: a relay on loopback that delays all bytes, and does not limit their rate."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Iterator


def forward(source: socket.socket, sink: socket.socket, seconds: float) -> None:
    """Passes on one direction of a connection, and its end. The queue needs no limit, because Raft limits what is in flight."""
    pieces: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def read() -> None:
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 18):
                pieces.put((time.monotonic() + seconds, piece))
        pieces.put((0, b""))

    threading.Thread(target=read, daemon=True).start()
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for due, piece in iter(pieces.get, (0, b"")):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(piece)
        sink.shutdown(socket.SHUT_WR)


def serve(connection: socket.socket, target: int, seconds: float) -> None:
    with connection, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", target)) as onward:
        back = threading.Thread(target=forward, args=(onward, connection, seconds), daemon=True)
        back.start()
        forward(connection, onward, seconds)
        back.join()


@contextlib.contextmanager
def relay(port: int, target: int, round_trip_seconds: float) -> Iterator[None]:
    """Passes connections to `port` on to the port `target`, with half of the delay in each direction."""
    with socket.create_server(("127.0.0.1", port)) as listener:
        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=serve, args=(listener.accept()[0], target, round_trip_seconds / 2), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
