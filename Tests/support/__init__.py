"""What the tests in the folders by topic share. They import helpers from here, and never from a file of tests."""

import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run(*command, cwd=ROOT, **variables):
    """Runs a command with further environment variables. Its `stdout` has the errors, too."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "MAKE", "GIT_"))}
    return subprocess.run(
        command, cwd=cwd, env=environment | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
