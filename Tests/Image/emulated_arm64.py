"""Runs the programs of container/cross-arm64.sh under qemu-user, alone and beside this machine's. Only `make test-arm` collects this
file. QEMU keeps the memory order of x86-64, so that races which only Arm has do not show here."""

import json
import subprocess
from pathlib import Path

import harness
from cluster import Cluster

BUILD = Path(__file__).resolve().parents[2] / ".build-arm64"
# Emulated, unoptimised members are slow, and must not lose the leadership for it.
PATIENT = ["--heartbeat-interval=500", "--election-timeout=5000"]
# Only with pages of 4 KB: with larger ones, QEMU ends a mapping at the end of its file, which then cannot grow.
QEMU = ["qemu-aarch64", "-cpu", "neoverse-n1", "-L", str(BUILD / "system")]


def output(program, *arguments):
    run = subprocess.run([*QEMU, BUILD / "programs" / program, *arguments], capture_output=True, text=True, timeout=120)
    assert run.returncode == 0, run.stderr
    return run.stdout


def place(member, qemu):
    """Lets a member run on arm64 from its next start on, or on this machine if `qemu` is empty."""
    member.wrapper, member.program = qemu, str(BUILD / "programs/etcd") if qemu else harness.OURS
    return member


def contents(member):
    """Reads the values one by one, because an emulated member needs seconds for each megabyte of JSON."""
    pairs = member.post("/v3/kv/range", {"key": "AA==", "range_end": "AA==", "keys_only": True})[1]["kvs"]
    return {pair["key"]: member.post("/v3/kv/range", {"key": pair["key"]})[1]["kvs"][0]["value"] for pair in pairs}


def test_the_programs_store_save_and_restore_a_key(tmp_path):
    assert "linux/arm64" in output("etcd", "--version")
    with place(harness.Member(tmp_path / "data"), QEMU) as member:
        control = ["etcdctl", "--endpoints", member.endpoint, "--dial-timeout=60s", "--command-timeout=60s"]
        output(*control, "endpoint", "health")
        assert output(*control, "put", "key", "value") == "OK\n"
        output(*control, "defrag")
        assert output(*control, "get", "key") == "key\nvalue\n"
        output(*control, "snapshot", "save", tmp_path / "saved.db")
        keys = member.all_keys()
    assert json.loads(output("etcdutl", "snapshot", "status", "-w", "json", tmp_path / "saved.db"))["revision"] == 2
    output("etcdutl", "snapshot", "restore", tmp_path / "saved.db", "--data-dir", tmp_path / "restored")
    with harness.Member(tmp_path / "restored") as member:
        assert member.all_keys() == keys


def test_data_directories_change_sides_in_a_cluster_of_both_architectures(tmp_path):
    cluster = Cluster(tmp_path, extra=[*PATIENT, "--snapshot-count=20"], ceiling=False)
    first = place(cluster.members[0], QEMU)
    written = {}
    with cluster:
        # After a stop a member reads its saved index of keys, and after a kill its WAL.
        for turn, end in enumerate([harness.Member.stop, harness.Member.kill]):
            cluster.lead(first)
            for number in range(45):
                key, value = f"{turn}-é-{number}", f"{number}ü" * (1 + 13 * number**2)
                cluster.members[number % 3].put(key, value)
                written[harness.b64(key)] = harness.b64(value)
            before = cluster.wait_equal()
            for member in reversed(cluster.members):
                end(member)
            for member in cluster.members:
                place(member, [] if member.wrapper else QEMU).start(wait=False)
            cluster.wait_ready_all()
            assert cluster.wait_equal() == before
            for member in cluster.members:
                assert contents(member) == written
