"""A path and an anchor that work on GitHub work on the site, with .html for .md."""

import re
from collections import Counter

from support import ROOT


def anchors_on_site(site, page):
    name = re.sub(r"README$", "index", page.removesuffix(".md"))
    return re.findall(r'<h\d id="([^"]+)"', (site / f"{name}.html").read_text())


def anchors_on_github(page):
    prose = re.sub(r"(?ms)^ *```.*?^ *```$", "", (ROOT / page).read_text())
    seen = Counter()
    for heading in re.findall(r"(?m)^#+ (.+)$", prose):
        text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", heading).lower()
        name = "".join(letter for letter in text if letter.isalnum() or letter in "-_ ").replace(" ", "-")
        yield f"{name}-{seen[name]}" if seen[name] else name
        seen[name] += 1


def test_each_heading_has_the_anchor_that_github_gives_it(site):
    pages = [str(path.relative_to(ROOT)) for path in ROOT.glob("Documentation/**/*.md")]
    assert len(pages) > 70
    for page in ["README.md", "CONTRIBUTING.md", "SECURITY.md", "Benchmarks/README.md", *pages]:
        assert anchors_on_site(site, page) == list(anchors_on_github(page)), page


def test_alerts_findings_log_lines_and_the_package_point_to_headings_that_exist(site):
    files = [*ROOT.glob("Sources/**/*.swift"), *ROOT.glob("container/**/*.yaml"), *ROOT.glob("container/debian/*")]
    text = "\n".join(path.read_text() for path in files if path.is_file())
    text = text.replace(r"\(Finding.manual)", "Documentation/Operations/Runbook.md")
    text = text.replace("/usr/share/doc/swift-etcd/", "Documentation/")
    pointers = set(re.findall(r"(Documentation/[\w/]+\.md)(?:#([\w-]+))?", text))
    codes = re.findall(r'case \w+ = "([a-z-]+)"', (ROOT / "Sources/Member/EtcdCondition/Finding.swift").read_text())
    assert len(pointers) > 20 and len(codes) > 20
    pointers |= {("Documentation/Operations/Runbook.md", code) for code in codes}
    assert [(page, anchor) for page, anchor in sorted(pointers) if anchor not in ["", *anchors_on_site(site, page)]] == []
