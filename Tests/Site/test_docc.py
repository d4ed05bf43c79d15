"""The navigation leads to the DocC pages of the libraries. `make test-docc` builds them."""

import pytest
from playwright.sync_api import expect

from support.browser import save


@pytest.mark.parametrize("module, symbol", [("EtcdClient", "Client"), ("EtcdRaft", "Raft"), ("EtcdServer", "EmbeddedMember")])
def test_the_navigation_leads_to_a_symbol(show, module, symbol):
    tab = show("Documentation/Reference/Flags.html")
    tab.locator(f"nav a[href*='api/{module}/']").click()
    expect(tab.get_by_role("heading", level=1)).to_contain_text(module)
    save(tab, f"docc-{module}", full_page=False)
    tab.get_by_role("main").locator(f"a[href$='/{module.lower()}/{symbol.lower()}']").first.click()
    expect(tab.get_by_role("heading", level=1)).to_have_text(symbol)
    # The server must have the page, too, and not only DocC's script.
    tab.reload()
    expect(tab.get_by_role("heading", level=1)).to_have_text(symbol)
