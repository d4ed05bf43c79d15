"""Chromium, for the tests of the status page and of the website. `PAGE_SCREENSHOTS` names a folder for screenshots."""

import os
import shutil
from pathlib import Path

import pytest
from playwright.sync_api import sync_playwright

SCREENSHOTS = os.environ.get("PAGE_SCREENSHOTS", "")


@pytest.fixture(scope="module")
def browser():
    path = shutil.which("chromium")
    assert path, "dev/install-tools.sh page installs it"
    with sync_playwright() as playwright:
        # Chromium's own sandbox does not work in most containers. The browser only visits the test's own servers.
        browser = playwright.chromium.launch(executable_path=path, args=["--no-sandbox"])
        yield browser
        browser.close()


def save(tab, name, full_page=True):
    if SCREENSHOTS:
        Path(SCREENSHOTS).mkdir(parents=True, exist_ok=True)
        tab.screenshot(path=str(Path(SCREENSHOTS) / f"{name}.png"), full_page=full_page)
