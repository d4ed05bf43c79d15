"""The plugin of pytest that fails a test whose member has crashed, and that decides which failed tests may run a second time.

The first run, with `--list-second-run FILE`, writes these tests into the file, and does not count them as failures. The second, with
`--second-run FILE`, runs only them. dev/interop-tests.sh does both.
"""

import json
from pathlib import Path

import pytest

import processes

# Lost data, a wrongly granted call or a failed recovery would not show again each time. Tests in these files can be marked only with
# `only`, which names the errors that say nothing about such faults.
NEVER_BY_CHANCE = {
    "test_auth", "test_backup", "test_crash_points", "test_damage", "test_damage_sequences", "test_data_directories", "test_disk",
    "test_faults", "test_key_index", "test_linearizability", "test_mixed_releases", "test_namespaces", "test_proxy_identities",
    "test_recovery", "test_released", "test_repair", "test_stopping",
}


def pytest_addoption(parser):
    parser.addoption("--list-second-run", type=Path, metavar="FILE", help="add the failed tests that depend on time to this file")
    parser.addoption("--second-run", type=Path, metavar="FILE", help="run only the tests in this file")


def pytest_configure(config):
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config))


def listed(path):
    """The reasons of the tests in a file, by their IDs."""
    return dict(json.loads(line) for line in path.read_text().splitlines())


def pytest_collection_modifyitems(config, items):
    if path := config.getoption("second_run"):
        wanted = listed(path)
        items[:] = [item for item in items if item.nodeid in wanted]


def pytest_runtest_setup(item):
    for name in ("depends_on_time", "expects_crash"):
        if (mark := item.get_closest_marker(name)) and not (mark.args and mark.args[0]):
            pytest.fail(f"the mark {name} needs a reason")
    mark = item.get_closest_marker("depends_on_time")
    if mark and item.path.stem in NEVER_BY_CHANCE and not mark.kwargs.get("only"):
        pytest.fail("tests of data, permissions, locks and recovery do not run a second time")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item):
    folder = (getattr(item, "funcargs", None) or {}).get("tmp_path")
    try:
        return (yield)
    finally:
        if folder:
            processes.end_leftovers(folder)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    crashes = processes.take_crashes()
    mark = item.get_closest_marker("depends_on_time")
    if crashes and not item.get_closest_marker("expects_crash"):
        report.longrepr = "\n\n".join(crashes + ([report.longreprtext] if report.failed else []))
        report.outcome = "failed"
    elif report.failed and mark and call.when == "call" and call.excinfo:
        if any(text in str(call.excinfo.value) for text in mark.kwargs.get("only", [""])):
            report.second_run_reason = mark.args[0]
    return report


class Summary:
    """Runs in the one process of pytest that gets all reports."""

    def __init__(self, config):
        self.config = config
        self.collected, self.reported, self.failed = set(), set(), set()
        self.reasons = {}

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids):
        self.collected.update(ids)

    def pytest_collectreport(self, report):
        if report.failed:
            self.failed.add(report.nodeid)

    def pytest_runtest_logreport(self, report):
        self.reported.add(report.nodeid)
        if reason := getattr(report, "second_run_reason", None):
            self.reasons[report.nodeid] = reason
        elif report.failed:
            self.failed.add(report.nodeid)

    def pytest_sessionfinish(self, session, exitstatus):
        path = self.config.getoption("list_second_run")
        if not path or exitstatus != pytest.ExitCode.TESTS_FAILED:
            return
        with path.open("a") as file:
            file.writelines(json.dumps(pair) + "\n" for pair in self.reasons.items() if pair[0] not in self.failed)
        # If a process of pytest ends early, tests are missing. A second run of the failed ones must not hide this.
        if self.reasons and not self.failed and self.collected <= self.reported:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_terminal_summary(self, terminalreporter):
        if path := self.config.getoption("second_run"):
            terminalreporter.section("tests that ran a second time")
            for test, reason in listed(path).items():
                result = "FAILED again" if test in self.failed or test in self.reasons else "passed"
                terminalreporter.line(f"{test} {result if test in self.reported else 'did not run'}: {reason}")
