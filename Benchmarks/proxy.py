"""Compares our `etcd grpc-proxy` with Go's: the same load in interleaved rounds, reported as ratios of medians.

    python Benchmarks/proxy.py --ours .build/release/etcd [--rounds 3] [--member go] [--only put]

Each proxy has a member of its own behind it, both of the same kind. The load and the measurement are those of `bench.py`; the
processor time is that of the proxy alone.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "Tests" / "Interop"))

import harness
from bench import GET, KEY, PUT, TXN, VALUE, field, h2load, resident_bytes
from test_proxy import Proxy

# name: method, message, connections, streams of each, requests per round
WORKLOADS = {
    "put 1x1": ("Put", PUT, 1, 1, 1000),
    "put 64x1": ("Put", PUT, 64, 1, 10000),
    "put 100x10": ("Put", PUT, 100, 10, 20000),
    "get linearizable 64x1": ("Range", GET, 64, 1, 10000),
    "get linearizable 100x10": ("Range", GET, 100, 10, 20000),
    "get serializable 100x10": ("Range", GET + field(7, 1), 100, 10, 20000),
    "txn 64x1": ("Txn", TXN, 64, 1, 10000),
}


def measure(proxies, workload, rounds, folder):
    samples = {side: [] for side in proxies}
    for number in range(rounds):
        for side in list(proxies) if number % 2 == 0 else list(proxies)[::-1]:
            samples[side].append(h2load(proxies[side], *workload, folder))
    return {side: {key: statistics.median(sample[key] for sample in list_) for key in list_[0]} for side, list_ in samples.items()}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--ours", required=True)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--member", choices=["ours", "go"], default="ours", help="the kind of the members behind the proxies")
    parser.add_argument("--only", default="")
    options = parser.parse_args()
    programs = {"ours": os.path.abspath(options.ours), "go": harness.go_program("etcd")}
    rows = {}
    with tempfile.TemporaryDirectory(dir=".") as path:
        folder = Path(path)
        members = {side: harness.Member(folder / side, program=programs[options.member]) for side in programs}
        with members["ours"], members["go"]:
            proxies = {
                side: Proxy(folder, "grpc-proxy", members[side].endpoint, program=programs[side], name=side) for side in programs}
            for side, proxy in proxies.items():
                proxy.program = programs[side]
                members[side].put(KEY, VALUE)
            with proxies["ours"], proxies["go"]:
                print("| workload                 | cpu us  | Go      | ratio | req/s    | Go       | ratio | p50   | p99   |")
                print("|---|---|---|---|---|---|---|---|---|")
                for name, workload in WORKLOADS.items():
                    if options.only not in name:
                        continue
                    rows[name] = measure(proxies, workload, options.rounds, folder)
                    ours, go = rows[name]["ours"], rows[name]["go"]
                    ratio = {key: ours[key] / go[key] if go[key] else float("nan") for key in ours}
                    print(
                        f"| {name:24} | {ours['cpu_us']:7.1f} | {go['cpu_us']:7.1f} | {ratio['cpu_us']:5.2f} | {ours['rps']:8.0f} "
                        f"| {go['rps']:8.0f} | {ratio['rps']:5.2f} | {ratio['p50_us']:5.2f} | {ratio['p99_us']:5.2f} |", flush=True)
                memory = {side: resident_bytes(proxy.process.pid) / 1e6 for side, proxy in proxies.items()}
                print(f"\nresident after it: {memory['ours']:.0f} MB, Go {memory['go']:.0f} MB")
    print(json.dumps(rows), file=sys.stderr)


if __name__ == "__main__":
    main()
