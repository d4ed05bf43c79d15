"""Tests in the folders by topic take their helpers from `support`."""

import re

from support import ROOT

# Their files are older than the rule.
EXEMPT = {"Chart", "Image", "Interop", "Page"}


def test_no_file_of_tests_is_imported():
    files = [path for folder in (ROOT / "Tests").iterdir() if folder.name not in EXEMPT for path in folder.rglob("*.py")]
    assert files
    assert [path for path in files if re.search(r"^\s*(from|import) .*\btest_", path.read_text(), re.MULTILINE)] == []
