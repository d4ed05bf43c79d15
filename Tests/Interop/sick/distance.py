"""Puts a member far away from the others."""

import contextlib
import queue
import socket
import threading
import time

from network import Relay

ROUND_TRIP_SECONDS = 0.2


class DelayingRelay(Relay):
    """Delays both directions of the connections of the senders in `distant`, in which "*" stands for all."""

    distant = frozenset()

    def pump(self, source, sink):
        with self.lock:
            _, sender = self.connections.get(source) or self.connections.get(sink) or (None, "")
        # Pieces travel side by side, so that the distance does not limit the throughput.
        travelling = queue.SimpleQueue()
        delivery = threading.Thread(target=self.deliver, args=(travelling, source, sink), daemon=True)
        delivery.start()
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 20):
                delay = ROUND_TRIP_SECONDS / 2 if self.distant & {sender, "*"} else 0
                travelling.put((time.monotonic() + delay, piece))
        travelling.put(None)
        delivery.join()

    def deliver(self, travelling, source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for arrival, piece in iter(travelling.get, None):
                time.sleep(max(0, arrival - time.monotonic()))
                sink.sendall(piece)
        self.end(source, sink)
