"""Shows the site that `make docs` has built to a browser."""

import functools
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from support import ROOT
from support.browser import browser  # noqa: F401


@pytest.fixture(scope="session")
def site():
    folder = ROOT / ".build/site"
    assert folder.is_dir(), "`make docs` builds it"
    return folder


@pytest.fixture(scope="session")
def served(site):
    """The site's address. It has a path, as on GitHub Pages."""
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(SimpleHTTPRequestHandler, directory=site.parent)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/site/"
        server.shutdown()


@pytest.fixture
def show(browser, served):  # noqa: F811
    """Opens a page. The test fails if the browser reports an error or asks for anything outside the site."""
    contexts, problems = [], []

    def show(page, base=served, width=1400, **options):
        def check(request):
            if not request.url.startswith((base, "data:", "blob:")):
                problems.append(request.url)

        contexts.append(browser.new_context(viewport={"width": width, "height": 900}, **options))
        contexts[-1].on("request", check)
        tab = contexts[-1].new_page()
        tab.on("console", lambda message: problems.append(f"{message.text} {message.location}") if message.type == "error" else None)
        tab.on("pageerror", lambda error: problems.append(str(error)))
        tab.goto(base + page)
        return tab

    yield show
    for context in contexts:
        context.close()
    assert not problems
