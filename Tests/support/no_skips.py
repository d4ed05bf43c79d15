"""A plugin of pytest for the long tests. They run nowhere else, so a skip counts as a failure."""

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"a long test cannot run here: {report.longrepr[2]}"
    return report
