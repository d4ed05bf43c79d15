"""Holds the runbook against the code: the table of findings, the messages that it quotes, and the table of advice."""

import functools
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
RUNBOOK = (ROOT / "Documentation/Operations/Runbook.md").read_text()
CONDITION = ROOT / "Sources/Member/EtcdCondition"
CODES = re.findall(r'case \w+ = "([a-z-]+)"', (CONDITION / "Finding.swift").read_text())
PARTS = ["Message", "Meaning", "Prerequisites", "Command", "May lose", "Check"]
# The headings of procedures begin with a capital.
ENTRIES = re.findall(r"(?ms)^### ([a-z-]+)\n(.*?)(?=^#|\Z)", RUNBOOK)
INTERPOLATION = re.compile(r"\\\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)")


def parts(code: str) -> list[tuple[str, str]]:
    return re.findall(r"(?ms)^- \*\*([\w ]+):\*\* (.+?)(?=^- \*\*|\Z)", dict(ENTRIES).get(code, ""))


def literals(source: str) -> list[str]:
    """The strings in Swift code, with `…` for each interpolated value."""
    joined = re.sub(r'"\s+\+ "', "", INTERPOLATION.sub("…", re.sub(r"(?m)^ *//.*", "", source)))
    return re.findall(r'"((?:[^"\\\n]|\\.)*)"', joined)


@functools.cache
def texts_of_the_programs() -> list[str]:
    paths = [path for path in ROOT.glob("Sources/**/*.swift") if not path.is_relative_to(ROOT / "Sources/Testing")]
    return [text for path in paths for text in literals(path.read_text())]


def is_printed(message: str) -> bool:
    """Whether the message is a part of a string in the sources, or such a string with its values filled in."""
    for text in texts_of_the_programs():
        # A string that is little more than its values would fit any message.
        is_template = len(text.replace("…", "")) > len(message) / 2
        if message.strip("… ") in text or is_template and re.fullmatch(re.escape(text).replace("…", ".*"), message.rstrip("…")):
            return True
    return False


def test_each_finding_has_one_entry():
    assert len(CODES) > 20 and sorted(code for code, _ in ENTRIES) == sorted(CODES)


@pytest.mark.parametrize("code", CODES)
def test_an_entry_has_its_parts_in_order_and_quotes_real_messages(code):
    assert [name for name, _ in parts(code)] == PARTS
    messages = re.findall(r"`([^`]+)`", dict(parts(code))["Message"])
    assert messages and [message for message in messages if not is_printed(message)] == []


def test_the_runbook_has_each_command_and_each_loss_of_the_remedies():
    source = (CONDITION / "Remedy.swift").read_text()
    commands = literals(source[source.index("func commands(for") :])
    commands = [text.replace('\\"', '"').strip() for text in commands if text.startswith(("etcd", "cp ", " --")) and "--…" not in text]
    losses = literals(source[source.index("var loss: String? {") : source.index("extension Circumstances")])
    assert len(commands) > 15 and len(losses) > 3
    page = " ".join(RUNBOOK.split())
    assert [text for text in commands + losses if not re.search(re.escape(text).replace("…", r"\S+"), page, re.I)] == []


def test_alerts_and_messages_lead_to_headings_that_exist():
    alerts = (ROOT / "container/monitoring/alerts.yaml").read_text()
    places = re.findall(r"runbook: (\S+)", alerts)
    assert len(places) == alerts.count("- alert:")
    places += [place for text in texts_of_the_programs() for place in re.findall(r"Documentation/[\w/]+\.md[#\w-]*", text)]
    for place in places:
        page, _, anchor = place.partition("#")
        headings = re.findall(r"(?m)^#+ (.+)$", (ROOT / page).read_text())
        assert not anchor or anchor in [heading.lower().replace(" ", "-") for heading in headings], place
