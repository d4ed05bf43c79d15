"""Generated configuration files, saved as editors save them, give the settings that Go etcd 3.7 reads from them.

Go's verdicts for the first seeds are recorded. With `ETCD_GO_PROGRAMS` it judges live, for `CONFIGURATION_SEEDS` seeds.
`python test_configuration_files.py > configuration_verdicts.json` records them again.
"""

import json
import os
import random
import subprocess
import tempfile
from pathlib import Path

import pytest

import harness

RECORDING = Path(__file__).with_name("configuration_verdicts.json")
RECORDED_SEEDS = 24
VALUES = {
    "name": ["m1", "'m 1'", '"m\\u00e9"', "mé", "m1 # first", "'007'", ">-\n  m1", "!!str 12"],
    "data-dir": ["wanted", "'a b'", "./dätä"],
    "snapshot-count": ["5000", "5_000", "0x100", "1e4", "010", "~", "'5'"],
    "pre-vote": ["true", "no", "Off", "Y"],
}


def generate(seed):
    rng = random.Random(seed)
    client, peer = (f"http://127.0.0.1:{harness.free_port()}" for _ in range(2))
    lines = [f"{key}: {rng.choice(values)}" for key, values in VALUES.items()]
    lines += [f"listen-client-urls: {client}", f"advertise-client-urls: {client}", f"listen-peer-urls: {peer}"]
    lines += rng.sample(["", "# a comment", "unknown: [1, 2]", "data-dir: doubled"], 2)
    rng.shuffle(lines)
    indentation = rng.choice(["", "", "  "])
    text = "".join(f"{indentation}{line}\n" for line in "\n".join(lines).split("\n"))
    text = rng.choice(["", "---\n", "# etcd\n\n"]) + text + rng.choice(["", "---\n", "...\n", "---\n# nothing\n"])
    text = text.replace("\n", rng.choice(["\n", "\r\n"]))
    mark, encoding = rng.choice([("", "utf-8"), ("\ufeff", "utf-8"), ("\ufeff", "utf-16-le"), ("\ufeff", "utf-16-be")])
    return (mark + text).encode(encoding)


def verdict(program, seed):
    """The settings with which the program starts, or "refused"."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "etcd.yml").write_bytes(generate(seed))
        command = [program, "--config-file=etcd.yml"]
        with subprocess.Popen(command, cwd=directory, stderr=subprocess.PIPE, env=harness.clean_environment()) as process:
            try:
                for line in process.stderr:
                    if b'"starting an etcd server"' in line:
                        return [json.loads(line)[key] for key in VALUES]
                assert process.wait() == 1
                return "refused"
            finally:
                process.kill()


@pytest.mark.parametrize("seed", range(int(os.environ.get("CONFIGURATION_SEEDS", RECORDED_SEEDS))))
def test_file_is_read_as_by_go(seed):
    if harness.GO_PROGRAMS and harness.go_version() >= (3, 7):
        expected = verdict(harness.go_program("etcd"), seed)
    elif seed < RECORDED_SEEDS:
        expected = json.loads(RECORDING.read_text())[seed]
    else:
        pytest.skip("this seed needs Go etcd 3.7 in ETCD_GO_PROGRAMS")
    assert verdict(harness.OURS, seed) == expected


if __name__ == "__main__":
    print("[\n" + ",\n".join(json.dumps(verdict(harness.go_program("etcd"), seed)) for seed in range(RECORDED_SEEDS)) + "\n]")
