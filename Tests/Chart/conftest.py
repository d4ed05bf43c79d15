"""Gives each test a namespace on the cluster."""

import sys

import pytest

from chart_release import Release

sys.dont_write_bytecode = True


@pytest.fixture
def release():
    with Release() as release:
        yield release
