"""Measures the time and the memory that `etcdctl undo` needs for a deleted prefix, and `etcdctl history --prefix` to find it.

    python Benchmarks/undo.py --etcd .build/release/etcd --etcdctl .build/release/etcdctl [--keys 100000] [--value-bytes 1000] [--backups]

--etcd may be Go's. With --backups, which only ours can write, the deletion is compacted and undone with --from. Another client
writes meanwhile, so the command has to look for later deletions. The exit code is 1 if undo takes a minute per 100,000 keys.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness

SECONDS_PER_KEY_MAX = 60 / 100_000
PREFIX = {"key": harness.b64("/app/"), "range_end": harness.b64("/app0")}


def post(member: harness.Member, path: str, body: dict[str, Any]) -> Any:
    status, response = member.request(f"/v3/kv/{path}", json.dumps(body).encode(), timeout=120)
    assert status == 200, response
    return response


def measure(name: str, member: harness.Member, words: list[str], folder: Path) -> tuple[float, Any]:
    """Runs etcdctl, prints a row of the table, and returns the seconds and the output."""
    peak = 0
    with (folder / "output").open("w+") as output:
        start = time.monotonic()
        process = subprocess.Popen([*words, "--endpoints", member.endpoint, "-w", "json"], stdout=output)
        while process.poll() is None:
            # The peak that wait4 reports would include the memory of this script, from before the exec.
            for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                if line.startswith("VmHWM:"):
                    peak = int(line.split()[1])
            member.put("other", "x")
            time.sleep(0.05)
        seconds = time.monotonic() - start
        assert process.returncode == 0, f"{name} has failed"
        print(f"| {name} | {seconds:.1f} | {peak / 1024:.0f} |", flush=True)
        output.seek(0)
        return seconds, json.load(output)


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--etcd", required=True)
    parser.add_argument("--etcdctl", required=True)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--value-bytes", type=int, default=1000)
    parser.add_argument("--backups", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=".") as path:
        folder = Path(path).resolve()
        extra = [f"--backup-to={folder}/backups"] if options.backups else []
        with harness.Member(folder / "data", program=os.path.abspath(options.etcd), extra=extra) as member:
            if options.backups:
                harness.wait_for(lambda: "saved full backup" in member.log())
            value = harness.b64("v" * options.value_bytes)
            step = max(1, min(128, 1_000_000 // (options.value_bytes + 100)))
            for first in range(0, options.keys, step):
                keys = [harness.b64(f"/app/{number:020}") for number in range(first, min(first + step, options.keys))]
                post(member, "txn", {"success": [{"request_put": {"key": key, "value": value}} for key in keys]})
            revision = int(post(member, "deleterange", PREFIX)["header"]["revision"])

            print("| Command | Seconds | Peak memory of etcdctl, MiB |\n|---|---|---|")
            _, history = measure("history --prefix", member, [options.etcdctl, "history", "--prefix", "/app/"], folder)
            assert (history["revisions"][-1]["revision"], history["revisions"][-1]["deleted"]) == (revision, options.keys)
            words = [options.etcdctl, "undo", str(revision)]
            if options.backups:
                post(member, "compaction", {"revision": member.put("other", "x"), "physical": True})
                # A member that stops completes its backup.
                member.stop()
                member.start()
                words.append(f"--from={folder}/backups")
            seconds, report = measure("undo --from" if options.backups else "undo", member, words, folder)
            assert report["put"] == int(post(member, "range", {**PREFIX, "count_only": True})["count"]) == options.keys
            _, report = measure("the same again", member, words, folder)
            assert report["unchanged"] == options.keys
    return 0 if seconds < options.keys * SECONDS_PER_KEY_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
