"""Tests take their helpers from `support`."""

import re
from pathlib import Path

from support import ROOT

TESTS = ROOT / "Tests"
OLDER = set(Path(__file__).with_name("importers_of_tests.txt").read_text().splitlines()[1:])


def importers(module):
    pattern = re.compile(rf"^\s*(from|import) .*\b{module}", re.MULTILINE)
    return {str(path.relative_to(TESTS)) for path in TESTS.rglob("*.py") if pattern.search(path.read_text())}


def test_no_new_file_imports_a_file_of_tests():
    assert importers("test_") - OLDER == set()


def test_the_list_of_older_files_shrinks():
    assert OLDER - importers("test_") == set()
