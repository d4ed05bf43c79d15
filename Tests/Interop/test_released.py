"""Tests that the programs open what each release has stored, and offer the last one's commands, flags and metrics."""

import subprocess
import sys
from pathlib import Path

import pytest

import harness

RELEASED = Path(__file__).parents[1] / "Released"


@pytest.mark.parametrize("release", sorted(path.parent.name for path in RELEASED.glob("*/stored.tar.gz")))
def test_nothing_of_a_release_is_lost(release):
    words = [sys.executable, RELEASED / "released.py", "check", Path(harness.OURS).parent, RELEASED / release]
    done = subprocess.run(words, env=harness.clean_environment(), capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, done.stdout + done.stderr
