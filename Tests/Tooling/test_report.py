"""A skip fails CI, unless it is listed with its reason or another step has run the test."""

import sys

import pytest

from support import ROOT, run

SAMPLE = """
import os, pytest

@pytest.mark.parametrize("kind", ["old go"])
@pytest.mark.skipif("TOOL" not in os.environ, reason="no tool")
def test_one(kind): pass
"""


def step(folder, name, **variables):
    (folder / "test_sample.py").write_text(SAMPLE)
    assert run(sys.executable, "-m", "pytest", f"--junitxml={name}.xml", cwd=folder, **variables).returncode == 0


def report(folder, skips=""):
    (folder / "skips").write_text(skips)
    return run(ROOT / "dev/report.py", "--reports", folder, "--skips", folder / "skips")


@pytest.mark.parametrize("skips, status, text", [
    ("", 1, "test_sample.test_one[old go]  no tool"),
    ("test_sample.*  no root", 1, "does not list"),
    ("test_other.*  no tool", 1, "does not list"),
    ("test_sample.*", 1, "skips:1: the reason is missing"),
    ("\ufeff# Why.\r\n\r\ntest_sample.test_one[old go]\tno tool \r\n", 0, "1 were skipped"),
])
def test_name_and_reason_must_be_listed(tmp_path, skips, status, text):
    step(tmp_path, "first")
    done = report(tmp_path, skips)
    assert done.returncode == status and text in done.stdout, done.stdout


def test_a_test_that_another_step_runs_is_not_skipped(tmp_path):
    step(tmp_path, "first")
    step(tmp_path, "second", TOOL="1")
    assert report(tmp_path).returncode == 0


def test_no_results_are_no_success(tmp_path):
    done = report(tmp_path)
    assert done.returncode == 1 and "has no results" in done.stdout
