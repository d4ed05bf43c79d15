"""`make test-long` runs something of each part, ends when its time is up, and hides no failure."""

import itertools
import re
import runpy
import sys

from support import ROOT, run

SAMPLE = """
import pytest

@pytest.mark.parametrize("number", range(8))
def test_free(number): pass

class TestStory:
    def test_first(self): pass
    def test_second(self): pass
"""


def share(folder, seed, seconds, text=SAMPLE):
    (folder / "test_sample.py").write_text(text)
    words = ["-v", "-p", "support.share", f"--share-seed={seed}", f"--share-seconds={seconds}"]
    done = run(sys.executable, "-m", "pytest", *words, cwd=folder, PYTHONPATH=ROOT / "Tests")
    return done.returncode, re.findall(r"::test_(\S+) PASSED", done.stdout)


def test_the_seed_orders_the_tests_and_the_time_ends_them(tmp_path):
    (_, one), (_, other) = share(tmp_path, 1, 1000), share(tmp_path, 2, 1000)
    assert len(one) == 10 and one != other and sorted(one) == sorted(other)
    assert "first second" in " ".join(one) and "first second" in " ".join(other)
    assert share(tmp_path, 1, 0) == (0, one[:1])


def test_a_skipped_long_test_fails(tmp_path):
    assert share(tmp_path, 1, 0, "import pytest\ndef test_it(): pytest.skip('no root')\n") == (1, [])


def test_each_part_runs_once_without_time_and_after_a_failure(tmp_path, monkeypatch, capsys):
    script = runpy.run_path(str(ROOT / "dev/long_tests.py"))
    monkeypatch.chdir(tmp_path)
    script["LOGS"].mkdir(parents=True)
    parts = [
        script["Part"]("failing", 1, lambda seed, _: iter([f"exit {seed}"])),
        script["Part"]("empty", 1, lambda *_: iter([])),
        script["Part"]("long", 1, lambda seed, _: itertools.repeat(f"echo {seed} >>ran", 5)),
    ]
    passed = set()
    script["run_parts"](parts, 7, 0, passed)
    assert passed == {"long"} and (tmp_path / "ran").read_text() == "7\n"
    assert "&& exit 7" in capsys.readouterr().out


def test_shared_fixtures_end_while_their_folders_exist(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\ntmp_path_retention_policy = failed\n")
    fixture = """
@pytest.fixture(scope="module", autouse=True)
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    yield
    assert folder.exists()
"""
    code, passed = share(tmp_path, 1, 0, SAMPLE + fixture)
    assert (code, len(passed)) == (0, 1)
