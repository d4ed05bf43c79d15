"""Times the repair of a damaged database beside the snapshot for a new member, in the same cluster.

    python Benchmarks/repair.py --ours .build/release/etcd [--megabytes 1024]

Both times run from the start of the member's process until its first successful read of a large value. All members share one disk.
"""

import argparse
import json
import os
import random
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import boltfile
import harness
from cluster import Cluster, ClusterMember

VALUE_BYTES = 1_000_000
FLAGS = ["--quota-backend-bytes", str(16 << 30), "--snapshot-count", "10", "--snapshot-catchup-entries", "5"]


def seconds_until_it_serves(member: ClusterMember, expected_line: str) -> float:
    """Starts the member. Ends the program if the member gets its data in another way than the log line says."""
    begun = time.monotonic()
    member.start(wait=False)
    request = json.dumps({"key": harness.b64("large0"), "serializable": True}).encode()
    while time.monotonic() - begun < 600:
        try:
            if member.request("/v3/kv/range", request)[1].get("kvs"):
                if expected_line not in member.log():
                    raise SystemExit(f"the log of {member.name} lacks '{expected_line}'")
                return time.monotonic() - begun
        except (OSError, ValueError):
            pass
        time.sleep(0.02)
    raise SystemExit(f"{member.name} does not serve after 600 s")


def measure(folder: Path, megabytes: int) -> None:
    with Cluster(folder, extra=FLAGS, ceiling=False) as cluster:
        leader, generator = cluster.leader(), random.Random(1)
        for number in range(max(1, megabytes * (1 << 20) // VALUE_BYTES)):
            leader.put(f"large{number}", generator.randbytes(VALUE_BYTES // 2).hex(), timeout=60)
        # Members remove old entries from memory in steps of a hundred.
        for number in range(200):
            leader.put("small", str(number), timeout=60)
        # The comparisons after the start would slow down the first measurement.
        for member in cluster.members:
            harness.wait_for(lambda member=member: "are those of a majority" in member.log(), 600)

        learner = cluster.add("ours", learner=True, start=False)
        snapshot = seconds_until_it_serves(learner, "applied snapshot")
        harness.wait_for(lambda: "are those of a majority" in learner.log(), 600)
        cluster.remove(learner)

        victim = next(member for member in cluster.members if member is not cluster.leader())
        victim.stop()
        boltfile.database(victim.directory).unlink()
        repair = seconds_until_it_serves(victim, "repaired the database")
        print(f"{megabytes} MB: a new member's snapshot {snapshot:.2f} s, a repair {repair:.2f} s ({repair / snapshot:.2f} times as long)")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    parser.add_argument("--megabytes", type=int, default=1024)
    options = parser.parse_args()
    harness.OURS = os.path.abspath(options.ours)
    with tempfile.TemporaryDirectory() as folder:
        measure(Path(folder), options.megabytes)


if __name__ == "__main__":
    main()
