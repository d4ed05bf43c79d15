"""Reads the commands for Docker from the pages and from the first lines of container/compose.yaml."""

import functools
import re
import textwrap

from support import ROOT

PAGES = [ROOT / "README.md", *sorted(ROOT.glob("Documentation/**/*.md"))]
FENCED = re.compile(r"^ *```\w*\n(.*?)^ *```$", re.M | re.S)
# `docker load` and `docker stop -t` only name a command.
IN_A_SENTENCE = re.compile(r"`((?:sudo )?docker \w+ (?!-[\w-]+`)[^`]+)`")


def blocks(pages=PAGES):
    fenced = [block for page in pages for block in FENCED.findall(page.read_text())]
    indented = re.findall(r"(?:^#   .*\n)+", (ROOT / "container/compose.yaml").read_text(), re.M)
    return [textwrap.dedent(block) for block in fenced + [re.sub(r"(?m)^#", "", block) for block in indented]]


def lines():
    return {line.strip() for block in blocks() for line in re.findall(r"(?:.*\\\n)*.+", block)}


@functools.cache
def docker_lines():
    in_sentences = {span for page in PAGES for span in IN_A_SENTENCE.findall(FENCED.sub("", page.read_text()))}
    return {line for line in lines() if re.search(r"(^|\s)docker \w", line)} | in_sentences


def only(texts, part):
    found = {text for text in texts if part in text}
    assert len(found) == 1, f"the manual must have one command with `{part}`, and has {sorted(found)}"
    return found.pop()


def shown(part):
    """The line for Docker that contains this text. Tests/Image/test_docker.py looks for the calls, so `part` must be a literal."""
    return only(docker_lines(), part)


def shown_block(part):
    return only(blocks(), part)


def block_after(line):
    # README.md repeats the first commands of the manual.
    found = blocks([page for page in PAGES if page != ROOT / "README.md"])
    return found[found.index(only(found, line)) + 1]
