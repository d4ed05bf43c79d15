"""What the builder makes of a small repository, and which mistakes stop it."""

import re
import sys

import pytest

from support import ROOT, run

GITHUB_MARKDOWN = """\
<!-- A comment. -->
# The `first_one` *page*

A list follows at once:
- outer \\<key>
  - inner

  ```
  one\ttab
  ```

| Flag |
|---|
| `a\\|b` |

## What, again?
## What, again?
## `a[0]` & __b__ {c}

[again](#what-again-1), [licence](../../LICENSE), [folder](../../dev), ![a picture](picture.svg), [home](../../README.md#home)
"""


@pytest.fixture
def build(tmp_path):
    root = tmp_path / "a checkout"
    settings = (ROOT / "dev/website/settings.toml").read_text()
    navigation = 'nav = [{ "Concepts" = ["README.md", "Documentation/Concepts/*.md"] }]'

    def build(files):
        defaults = {"README.md": "# Home\n", "dev/website/settings.toml": re.sub(r"(?ms)^nav = .*?^\]", navigation, settings)}
        for name, text in (defaults | files).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return run(sys.executable, "-m", "website", "--root", root, "--docc=no", PYTHONPATH="dev")

    build.site = root / ".build/site"
    return build


@pytest.mark.parametrize("text", [GITHUB_MARKDOWN, "\ufeff" + GITHUB_MARKDOWN.replace("\n", "\r\n")], ids=["clean", "windows"])
def test_a_new_page_looks_as_on_github(build, text):
    done = build({"Documentation/Concepts/New.md": text, "Documentation/Concepts/picture.svg": "<svg/>", "LICENSE": "Free <for> all"})
    assert done.returncode == 0, done.stdout
    page = (build.site / "Documentation/Concepts/New.html").read_text()
    assert re.findall(r'<h\d id="([^"]+)"', page) == ["the-first_one-page", "what-again", "what-again-1", "a0--b-c"]
    assert re.search(r"<title>\s*The first_one page", page)
    assert re.search(r"(?s)<li>\s*<p>outer &lt;key&gt;</p>\s*<ul>\s*<li>inner</li>.*one&#9;tab.*</li>", page)
    assert "<code>a|b</code>" in page and "<code>a[0]</code> &amp; <strong>b</strong> {c}" in page
    assert "Documentation/Concepts/New.html" in (build.site / "index.html").read_text()
    assert "Free &lt;for&gt; all" in (build.site / "LICENSE.html").read_text()


def test_a_page_outside_the_navigation_stops_the_build(build):
    done = build({"Documentation/Operations/New.md": "# New\n"})
    assert done.returncode == 1
    assert done.stdout == "Add these pages to the navigation in dev/website/settings.toml: Documentation/Operations/New.md\n"


def test_each_broken_link_is_named(build):
    done = build({"README.md": "# Home\n[a](Gone.md) [b](#gone) ![c](gone.png) ![d](http://127.0.0.1/d.png) [e](http://127.0.0.1/e)\n"})
    assert done.returncode == 1 and not build.site.exists()
    assert re.findall(r"(?m)^index.html: (\S+) ([^,\n]+)", done.stdout) == [
        ("#gone", "leads to no heading"),
        ("Gone.html", "leads to no file"),
        ("gone.png", "leads to no file"),
        ("http://127.0.0.1/d.png", "would be loaded from another host"),
    ]
