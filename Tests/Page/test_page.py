"""Tests the page `/status` in a real browser, against a cluster of three: layout, accessibility, and the script that keeps the page up
to date. `PAGE_SCREENSHOTS` names a folder for screenshots."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from cluster import Cluster
from playwright.sync_api import expect
from support.browser import save

WIDTHS = {"wide": 1200, "phone": 360}
SCHEMES = ("light", "dark")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("page"), extra=lambda kind: ["--enable-status-page"], ceiling=False) as cluster:
        for number in range(50):
            cluster.members[0].put(f"key-{number}", "v" * 1000)
        yield cluster


@pytest.fixture
def show(browser):
    """Opens the page of a member. The test fails if the browser reports an error or asks another server."""
    contexts, problems = [], []

    def show(member, width="wide", scheme="light", **options):
        viewport = {"width": WIDTHS[width], "height": 800}
        context = browser.new_context(viewport=viewport, color_scheme=scheme, device_scale_factor=2, **options)
        contexts.append(context)
        tab = context.new_page()
        tab.on("console", lambda message: problems.append(message.text) if message.type in ("error", "warning") else None)
        tab.on("pageerror", lambda error: problems.append(str(error)))
        tab.on("request", lambda request: None if request.url.startswith(("data:", f"http://{member.endpoint}/status")) else
               problems.append(request.url))
        tab.goto(f"http://{member.endpoint}/status")
        return tab

    show.problems = problems
    yield show
    for context in contexts:
        context.close()
    assert not problems


@pytest.mark.parametrize("scheme", SCHEMES)
@pytest.mark.parametrize("width", WIDTHS)
def test_the_page_fits_and_is_accessible(cluster, show, width, scheme):
    tab = show(cluster.members[0], width, scheme, bypass_csp=True)
    expect(tab.get_by_role("heading", level=1)).to_have_text("Healthy")
    expect(tab.get_by_role("row").filter(has_text="up to date")).to_have_count(3)
    save(tab, f"{width}-{scheme}")
    assert tab.evaluate("document.documentElement.scrollWidth") <= WIDTHS[width]
    results = Axe().run(tab)
    assert results.violations_count == 0, results.generate_report()


def test_the_page_is_complete_without_its_script(cluster, show):
    tab = show(cluster.members[1], java_script_enabled=False)
    expect(tab.get_by_role("heading", level=1)).to_have_text("Healthy")
    expect(tab.get_by_role("img")).to_have_count(4)
    expect(tab.get_by_role("button")).to_have_count(0)


def test_the_script_keeps_the_page_up_to_date_until_it_is_paused(cluster, show):
    member = cluster.members[2]
    tab = show(member)
    tab.clock.install()
    tab.reload()
    tab.evaluate("document.querySelector('h1').textContent = 'old'")
    tab.clock.run_for(10_000)
    expect(tab.get_by_role("heading", level=1)).to_have_text("Healthy")
    tab.get_by_role("button", name="Pause").click()
    tab.evaluate("document.querySelector('h1').textContent = 'old'")
    tab.clock.run_for(60_000)
    expect(tab.get_by_role("status")).to_contain_text("Updates are paused.")
    expect(tab.get_by_role("heading", level=1)).to_have_text("old")


def test_the_page_says_when_the_member_no_longer_responds_and_what_to_do(cluster, show):
    first, second, lost = cluster.members
    tab, other = show(lost), show(first, "phone")
    tab.clock.install()
    tab.reload()
    lost.stop()
    tab.clock.run_for(10_000)
    expect(tab.get_by_role("status")).to_contain_text("does not respond")
    tab.close()
    # The browser reports the failed requests.
    assert all("ERR_CONNECTION" in problem for problem in show.problems)
    show.problems.clear()
    try:
        expect(other.get_by_role("heading", level=1)).to_have_text("Impaired", timeout=30_000)
        expect(other.get_by_text(f"etcdctl member replace {lost.name} --peer-urls=URL")).to_be_visible()
        save(other, "lost-member-phone")
        save(show(second, scheme="dark"), "lost-member-wide-dark")
    finally:
        lost.start()
