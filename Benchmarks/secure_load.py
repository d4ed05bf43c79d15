"""Puts over TLS for compare.py, with h2load."""

import os
import shutil
import subprocess
import sys
from pathlib import Path


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def put(port: int, value_bytes: int, connections: int, in_flight: int, seconds: float, folder: Path) -> list[int]:
    """Puts one key again and again. Returns the latencies in microseconds, in ascending order."""
    if not shutil.which("h2load"):
        sys.exit("the cases with TLS need h2load: run dev/install-tools.sh test")
    request, log = folder / "put", folder / "latencies"
    message = b"\x0a\x01k\x12" + varint(value_bytes) + os.urandom(value_bytes)
    request.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    log.unlink(missing_ok=True)
    subprocess.run(
        ["h2load", f"-c{connections}", f"-m{in_flight // connections}", f"-D{seconds * 1000:.0f}ms", "-d", request, f"--log-file={log}",
         "-H", "content-type: application/grpc", "-H", "te: trailers", f"https://127.0.0.1:{port}/etcdserverpb.KV/Put"],
        stdout=subprocess.DEVNULL, check=True)
    return sorted(int(row.split()[2]) for row in log.read_text().splitlines())
