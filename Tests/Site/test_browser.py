"""The site in Chromium: search, navigation, copy buttons, dark mode and small screens."""

import re

import pytest
from playwright.sync_api import expect

from support.browser import save

WIDTHS = {"wide": 1400, "phone": 360}
# The text from the heading that the address names up to the next heading. A page's first section has no anchor in the search's links.
SECTION = """() => {
    let element = document.querySelector(":target") ?? document.querySelector("h1"), text = element.innerText;
    while ((element = element.nextElementSibling) && !/^H\\d$/.test(element.tagName)) text += element.innerText;
    return text;
}"""


def is_dark(tab):
    return int(re.search(r"\d+", tab.evaluate("getComputedStyle(document.body).backgroundColor"))[0]) < 128


@pytest.mark.parametrize("source", ["server", "files"])
def test_a_search_for_an_error_reaches_its_remedy(show, site, served, source):
    tab = show("index.html", served if source == "server" else f"{site.as_uri()}/")
    tab.get_by_role("button", name="Search Ctrl+K").click()
    tab.get_by_role("combobox", name="Search").fill("database space exceeded")
    first = tab.get_by_role("option").first
    expect(first).to_contain_text("database space exceeded", ignore_case=True, timeout=30_000)
    save(tab, f"search-{source}", full_page=False)
    first.click()
    tab.wait_for_url(re.compile(r"/Operations/(Troubleshooting|DiskSpace|Runbook)\.html"))
    expect(tab.locator(":target" if "#" in tab.url else "h1")).to_be_in_viewport()
    section = tab.evaluate(SECTION).lower()
    assert "database space exceeded" in section and "quota" in section


def test_the_navigation_has_five_parts(show):
    tabs = show("index.html").get_by_role("navigation", name="Tabs").get_by_role("link")
    expect(tabs).to_have_text(["Get started", "Guides", "Concepts", "Reference", "Contributing"])


def test_a_button_copies_a_command(show):
    tab = show("Documentation/DEV.html", permissions=["clipboard-read", "clipboard-write"])
    tab.get_by_role("button", name="Copy to clipboard").first.click()
    assert tab.evaluate("navigator.clipboard.readText()").strip() == "etcd dev"


def test_a_button_switches_to_dark_mode(show):
    tab = show("index.html", color_scheme="light")
    tab.locator("label[title='Switch to dark mode']").click()
    tab.reload()
    assert is_dark(tab)


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", WIDTHS)
def test_pages_fit_the_screen_and_follow_its_colours(show, served, width, scheme):
    tab = show("index.html", width=WIDTHS[width], color_scheme=scheme)
    for page in ("index", "Documentation/Operations/Runbook", "Documentation/Reference/Flags"):
        tab.goto(f"{served}{page}.html")
        save(tab, f"{page.split('/')[-1].lower()}-{width}-{scheme}", full_page=False)
        assert tab.evaluate("document.documentElement.scrollWidth") <= WIDTHS[width], page
        assert is_dark(tab) == (scheme == "dark")
