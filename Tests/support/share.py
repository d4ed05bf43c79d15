"""The plugin of pytest for `make test-long`: runs tests in a seeded order, and begins no further one when the time is up."""

import random
import time

import pytest

pytest_plugins = ["support.no_skips"]

START = time.monotonic()


def pytest_addoption(parser):
    parser.addoption("--share-seconds", type=float, help="begin no test after this time, except for the first")
    parser.addoption("--share-seed", type=int, help="decides the order of the tests")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    # The tests of a class build on each other, so they stay together and in their order.
    def place(item):
        return random.Random(f"{config.getoption('share_seed')} {(item.parent if item.cls else item).nodeid}").random()

    items.sort(key=place)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session):
    if session.testsfailed or not session.items:
        return None
    for item, following in zip(session.items, [*session.items[1:], None], strict=True):
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
        if session.shouldstop:
            break
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    # If pytest knows before a test's teardown that it is the last one, the shared fixtures end with it, while their folders exist.
    if report.when != "teardown" and time.monotonic() - START > item.config.getoption("share_seconds"):
        item.session.shouldstop = "the time is up"
    return report
