"""`make test` tries every feature that README.md names."""

import re
import runpy
import sys

from support import ROOT, run

FEATURES = runpy.run_path(str(ROOT / "Tests/Interop/readme_features.py"))


def test_each_link_of_the_readme_has_a_test_or_a_reason():
    text = (ROOT / "README.md").read_text().partition("\n## Documentation")[0]
    pages = set(re.findall(r"\]\((?:[\w/]*/)?(\w+\.md[^)]*)\)", text))
    # The README names the chart among its limits, and links it only in its list of documents.
    assert pages | {"Helm.md"} == {*FEATURES["TESTS"], *FEATURES["WITHOUT_TEST_HERE"]}


def test_make_test_runs_these_tests():
    tests = [test for listed in FEATURES["TESTS"].values() for test in listed]
    files = sorted({f"Tests/Interop/{test.partition('::')[0]}" for test in tests})
    done = run(sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "unoptimised and not alone and not long", *files)
    assert done.returncode == 0, done.stdout
    assert [test for test in tests if not any(FEATURES["names"](test, node) for node in done.stdout.splitlines())] == []
