"""Go's recorded verdicts. To record them again, run this in the folder Tests/Interop, with Go etcd 3.7 in ETCD_GO_PROGRAMS:

    python -m sick.recording [SEED...]

Without seeds, it takes those that are recorded. On a busy machine Go etcd fails more calls, and the test then allows ours as many.
"""

import json
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
from sick.draws import draw
from sick.judging import ask_go

PATH = Path(__file__).with_name("verdicts.json")
# The clusters mostly wait.
SIDE_BY_SIDE = 4


def recorded():
    return {int(seed): verdict for seed, verdict in json.loads(PATH.read_text())["verdicts"].items()}


def go_can_judge():
    return harness.go_version()[:2] == (3, 7)


def record(seed):
    with tempfile.TemporaryDirectory() as folder:
        return ask_go(Path(folder), draw(seed))


def main(seeds):
    assert go_can_judge(), "ETCD_GO_PROGRAMS must name the programs of Go etcd 3.7"
    version = ".".join(map(str, harness.go_version()))
    verdicts = recorded()
    with ThreadPoolExecutor(SIDE_BY_SIDE) as threads:
        for seed, verdict in zip(seeds, threads.map(record, seeds), strict=True):
            verdicts[seed] = verdict
            PATH.write_text(json.dumps({"etcd": version, "verdicts": dict(sorted(verdicts.items()))}, indent=1) + "\n")
            print(seed, verdict["draw"], flush=True)


if __name__ == "__main__":
    main([int(word) for word in sys.argv[1:]] or list(recorded()))
