#!/usr/bin/env python3
"""Runs a share of each long test in a given time. One seed decides which cases run, and gives them their own seeds.

Builds come first, and count for at most half of the time. Each part runs at least one case, and a case that has begun runs to its end.
"""

import argparse
import itertools
import math
import os
import random
import shlex
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOGS = Path(".build/long-tests")
PROGRAMS = ROOT / ".build-image/programs"
UNDER_TEST = shlex.join([f"ETCD_UNDER_TEST={PROGRAMS}/etcd", f"CTL_UNDER_TEST={PROGRAMS}/etcdctl", f"UTL_UNDER_TEST={PROGRAMS}/etcdutl"])
SEED_MAX = 10**9
SEEDS_PER_SIMULATOR = 10
# A command that overruns its share by this much hangs. The longest case, of the chart, may take half an hour.
OVERRUN_SECONDS_MAX = 2400
# The guest's clock counts instructions. One of its seconds takes about this many.
GUEST_SLOWNESS = 10
# Tests of limits that need few instructions.
GUEST_TESTS = (
    "Tests/Interop/condition/test_large_responses.py Tests/Interop/condition/test_memory_limits.py "
    "-k 'their_sockets or puts_is_taken or names_the_limit or bound_of_their_lease'")

# The last six are tests, too, but they build what they test, so they cannot run beside the others.
BUILDS = {
    "programs": "make programs interop-tools chart-images && dev/install-tools.sh model",
    "build-planted-bugs": "dev/planted-bugs.py --build",
    "build-fuzz": "dev/fuzz.sh --build",
    "test-install": "make test-install",
    "examples": f"{UNDER_TEST} make examples",
    "test-dependent": "make test-dependent",
    "test-docc": "make test-docc",
    "test-docker": "make test-docker",
    "test-systemd": "make test-systemd",
}

# Files whose long tests repeat, with real waits, what a unit test and a shorter test of processes show.
REPETITIONS = [
    "Tests/Interop/buckets/test_lost_machines.py",
    "Tests/Interop/buckets/test_real_servers.py",
    "Tests/Interop/test_slow_requests.py",
]

# Yields commands for the shell, given a seed and the seconds that the part has.
Commands = Callable[[int, float], Iterator[str]]


@dataclass(frozen=True)
class Part:
    name: str
    weight: int
    commands: Commands


def pytest(arguments: str, seed: int, seconds: float) -> str:
    return (
        f"{UNDER_TEST} ETCD_LONG_TESTS=1 .venv/bin/python -m pytest -v --timeout 1800 "
        f"-p support.share --share-seed={seed} --share-seconds={seconds:.0f} {arguments}")


def some_tests(arguments: str) -> Commands:
    return lambda seed, seconds: iter([pytest(arguments, seed, seconds)])


def in_guest(arguments: str) -> Commands:
    words = f"-p no:cacheprovider {arguments}"
    return lambda seed, seconds: iter([f"Tests/support/guest.sh env {pytest(words, seed, seconds / GUEST_SLOWNESS)}"])


def chart(seed: int, seconds: float) -> Iterator[str]:
    # Some tests need the processes or the files of our own node, and a skip would count as a failure.
    chosen = "-m 'not skipif' " if os.environ.get("CHART_KUBECONFIG") else ""
    command = pytest(chosen + "--ignore Tests/Chart/test_rendering.py Tests/Chart", seed, seconds)
    yield f"CHART_SEED={seed} Tests/Chart/node/run.sh env {command}"


def damage_sequences(first: int, seconds: float) -> Iterator[str]:
    for seed in itertools.count(first):
        yield f"ETCD_DAMAGE_SEEDS={seed} " + pytest("Tests/Interop/test_damage_sequences.py", seed, seconds)


def shuffled_cases(script: str, seed: int) -> list[str]:
    cases = subprocess.run([script, "--list"], check=True, stdout=subprocess.PIPE, text=True).stdout.split()
    return random.Random(seed).sample(cases, len(cases))


def model(seed: int, _: float) -> Iterator[str]:
    return (f"dev/check-model.sh {number}" for number in shuffled_cases("dev/check-model.sh", seed))


def planted_bugs(seed: int, _: float) -> Iterator[str]:
    return (f"dev/planted-bugs.py --skip-build {name}" for name in shuffled_cases("dev/planted-bugs.py", seed))


def fuzz(seed: int, seconds: float) -> Iterator[str]:
    targets = shuffled_cases("dev/fuzz.sh", seed)
    # libFuzzer stops a second late.
    each = max(1, int(seconds / len(targets)) - 1)
    return (f"FUZZ_SEED={seed} dev/fuzz.sh --skip-build {each} {target}" for target in targets)


def simulations(flags: str, count: int) -> Commands:
    return lambda first, _: (
        f".build-image/programs/simulate {flags}--seed {first + done} --seeds {min(SEEDS_PER_SIMULATOR, count - done)}"
        for done in range(0, count, SEEDS_PER_SIMULATOR))


def run(name: str, command: str, seconds: float | None = None) -> bool:
    """Adds the output to the part's log. After a failure, it prints the end of the output, and how to repeat the command."""
    path = LOGS / f"{name}.log"
    limit = [] if seconds is None else ["timeout", "--foreground", "--verbose", f"{seconds + OVERRUN_SECONDS_MAX:.0f}"]
    with path.open("ab", buffering=0) as log:
        log.write(f"$ {command}\n".encode())
        start = log.tell()
        status = subprocess.run([*limit, "bash", "-c", command], stdin=subprocess.DEVNULL, stdout=log, stderr=log).returncode
    if status != 0:
        lines = path.read_bytes()[start:].decode(errors="replace").splitlines()[-40:]
        print("\n".join([*lines, f"== {name} FAILED. To repeat it:", f"cd {shlex.quote(os.getcwd())} && {command}"]), flush=True)
    return status == 0


def run_parts(parts: list[Part], seed: int, deadline: float, passed: set[str]) -> None:
    """Each part gets its share of the time that is left, so later ones make up for those that end early or late."""
    for number, part in enumerate(parts):
        start = time.monotonic()
        seconds = max(0, deadline - start) * part.weight / sum(later.weight for later in parts[number:])
        results = []
        for command in part.commands(seed, seconds):
            results.append(run(part.name, command, seconds))
            spent = time.monotonic() - start
            if not results[-1] or spent + spent / len(results) > seconds:
                break
        if results and all(results):
            passed.add(part.name)
            print(f"== {part.name} passed after {spent:.0f} s (commands: {len(results)})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=240)
    parser.add_argument("--seed", type=int, default=random.randint(1, SEED_MAX))
    parser.add_argument("--simulations", type=int, default=SEED_MAX, help="the most clusters to simulate of each kind")
    options = parser.parse_args()
    if not 0 < options.minutes < math.inf:
        parser.error("the minutes must be above 0")
    if options.simulations < 1:
        parser.error("the number of simulations must be above 0")
    if not 1 <= options.seed <= SEED_MAX:
        parser.error(f"the seed must be between 1 and {SEED_MAX}")
    # Tests with processes mostly wait, and searches keep one core busy, so the two lists run side by side. Each ends with short cases.
    waiting = [
        Part("check-perf", 1, some_tests("Tests/Interop/test_etcdctl.py::test_check_perf")),
        Part("chart-cluster", 3, chart),
        Part("auto-members", 2, some_tests("Tests/Interop/test_auto.py -m long")),
        Part("lost-machines", 2, some_tests("Tests/Interop/buckets/test_lost_machines.py -k themselves")),
        Part("ordinary-events", 1, some_tests("Tests/Interop/test_ordinary_events.py -m long")),
        Part("repetitions", 1, some_tests(f"-m long -k 'not themselves' {shlex.join(REPETITIONS)}")),
        Part("silent-bucket", 1, some_tests("Tests/Interop/buckets/test_auto_restore.py -m long")),
        Part("leader-kills", 1, some_tests("Tests/Interop/test_leader_loss.py -m long")),
        Part("namespace", 1, some_tests("Tests/Interop/data/test_kubernetes.py -k namespace")),
        Part("two-restores", 1, some_tests("Tests/Interop/data/test_kubernetes.py -k two_restores")),
        Part("sick-disks", 2, some_tests("Tests/Interop/condition/test_sick_disks.py")),
        Part("memory-limits", 2, some_tests("Tests/Interop/condition/test_memory_limits.py -m long")),
        Part("large-responses", 1, some_tests("Tests/Interop/condition/test_large_responses.py -m long")),
        Part("memory-search", 2, some_tests("Tests/Interop/condition/test_memory_search.py")),
        Part("cgroups-2", 2, in_guest(GUEST_TESTS)),
        Part("damage-sequences", 2, damage_sequences),
    ]
    searches = [
        Part("model", 1, model),
        Part("planted-bugs", 2, planted_bugs),
        Part("fuzz", 2, fuzz),
        Part("simulate-joining", 1, simulations("--joining random ", options.simulations)),
        Part("simulate-by-hand", 1, simulations("--joining byHand ", options.simulations)),
        Part("simulate-mistakes", 1, simulations("--joining mistakes ", options.simulations)),
        Part("simulate-mistakes-by-hand", 1, simulations("--joining mistakesByHand ", options.simulations)),
        Part("simulate-restores", 1, simulations("--joining restores ", options.simulations)),
        Part("simulate-sites", 1, simulations("--sites ", options.simulations)),
        Part("simulate-partial", 1, simulations("--scenario partialFailures ", options.simulations)),
        Part("simulate-harm", 2, simulations("--joining harm ", options.simulations)),
        Part("simulate", 2, simulations("", options.simulations)),
    ]

    os.chdir(ROOT)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    print(f"== make test-long MINUTES={options.minutes:g} SEED={options.seed}; the logs are in {ROOT / LOGS}", flush=True)
    start, seconds = time.monotonic(), options.minutes * 60
    passed: set[str] = set()
    for name, command in BUILDS.items():
        begun = time.monotonic()
        if run(name, command):
            passed.add(name)
            print(f"== {name} passed after {time.monotonic() - begun:.0f} s", flush=True)
    deadline = max(start + seconds, time.monotonic() + seconds / 2)
    if deadline > start + seconds:
        print(f"== The builds took more than half of the time, so this run needs {(deadline - start) / 60:.0f} minutes.", flush=True)

    beside = threading.Thread(target=run_parts, args=(searches, options.seed, deadline, passed), daemon=True)
    beside.start()
    run_parts(waiting, options.seed, deadline, passed)
    beside.join()
    failed = [name for name in [*BUILDS, *(part.name for part in waiting + searches)] if name not in passed]
    print(f"== SEED={options.seed}, {(time.monotonic() - start) / 60:.1f} minutes: {len(passed)} parts passed, {len(failed)} failed")
    if failed:
        sys.exit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
