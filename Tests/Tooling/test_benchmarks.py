"""The benchmarks publish only whole runs, with the spread of each ratio. No test here measures anything."""

import socket
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from support import ROOT

sys.path.append(str(ROOT / "Benchmarks"))

import compare
import kinds
import large_store
import members
import pages
import plain_http
import wire
from cases import Options
from pipeline import Messages, Pipeline, Tally, drive
from ratios import Row, interleave, spread, summary
from trial import Group, Kind
from wire import frames

PAGE = "before\n<!-- measured -->\nold\n<!-- /measured -->\nafter\n"
GO = "etcd Version: 3.7.1\nGo Version: go1"


def row(ours: list[float], theirs: list[float], *names: str) -> Row:
    return Row("a < b", *([dict.fromkeys(names, value) for value in side] for side in (ours, theirs)))


def made_up(options: Options) -> Row:
    return row([1, 8, *[2] * (options.rounds - 2)], [4] * options.rounds, *pages.FULL_COLUMNS, "device")


def install_peer(root: Path, version: str) -> None:
    (root / "etcd").write_text(f"#!/bin/sh\necho '{version}'\n")
    (root / "etcd").chmod(0o755)


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Pages of its own, and a command line whose cases return made-up figures."""
    (tmp_path / "Benchmarks").mkdir()
    for page in (pages.README, pages.MANUAL):
        (tmp_path / page).write_text(PAGE)
    install_peer(tmp_path, GO)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ETCD_GO_PROGRAMS", str(tmp_path))
    monkeypatch.setattr(sys, "argv", ["compare.py", "--ours=etcd", "--load=etcd"])
    monkeypatch.setattr(pages, "write", partial(pages.write, root=tmp_path))
    monkeypatch.setattr(pages, "refusals", partial(pages.refusals, root=tmp_path))
    monkeypatch.setattr(compare.machine, "description", lambda _: "A machine.")
    monkeypatch.setattr(compare, "CASES", {name: replace(case, run=made_up, needs=()) for name, case in compare.CASES.items()})
    return tmp_path


def is_unchanged(root: Path) -> bool:
    return (root / pages.MANUAL).read_text() == PAGE and not (root / pages.CHART).exists()


def test_no_outgoing_connection_or_other_member_can_take_a_port() -> None:
    lowest, highest = map(int, Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
    ports = [port for _ in range(100) for port in members.free_ports(4)]
    assert len(set(ports)) == 400
    assert [port for port in ports if lowest <= port <= highest] == [] or (lowest <= 10_000 and highest == 65_535)


def test_a_port_in_use_is_not_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        monkeypatch.setattr(members, "port_candidates", lambda: iter([taken.getsockname()[1]]))
        with pytest.raises(OSError, match="fewer than 1 ports are free"):
            members.free_ports(1)


def test_a_failure_keeps_the_figures_of_a_large_store(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def steps(_: object) -> large_store.Steps:
        yield "rate", (rate := next(rates))
        if rate == 4:
            raise OSError("the disk is full")

    rates = iter(range(1, 5))
    monkeypatch.setattr(large_store, "started", lambda *_: nullcontext(SimpleNamespace(members=[None])))
    with pytest.raises(OSError, match="the disk is full"):
        large_store.compare(steps, Options(Path("ours"), Path("go"), Path(), Path(), Path(), "", rounds=7))
    turns = enumerate(["ours", "go", "go", "ours"], 1)
    assert capsys.readouterr().out.splitlines() == [f"One round of {name}: rate: {rate}.00" for rate, name in turns]


def test_one_bad_round_shows_in_the_spread() -> None:
    assert spread([0, 1200, 0]) == "0 (0–1,200)"
    assert spread([0.21, 0.19, 0.2], 1) == "0.2"


def test_a_round_that_ended_early_shows_in_the_summary() -> None:
    rounds = [{"rate": 1.0}, {"rate": 3.0, "seconds": 5.0}]
    assert summary(rounds) == "rate: 2.00 (1.00–3.00)\nseconds: 5.00, in only 1 of 2 rounds"


def test_a_ratio_is_taken_within_each_round() -> None:
    assert str(row([1, 30, 8], [4, 10, 2], "rate").ratio("rate")) == "3.00 (0.25–4.00)"


def test_a_figure_of_zero_is_named() -> None:
    with pytest.raises(ValueError, match='no "device"'):
        row([1, 1], [1, 0], "device").ratio("device")


def test_the_sides_swap_places_and_keep_their_results() -> None:
    turns = iter(range(6))
    assert interleave("ab", lambda side: f"{side}{next(turns)}", 3) == (["a0", "a3", "a4"], ["b1", "b2", "b5"])


def test_a_line_has_units_and_three_digits() -> None:
    line = pages.ordinary_lines(row([0.001234], [0.002468], "processor"))
    assert line == "| a < b | processor time for a call | 1,230 µs | 2,470 µs | 0.50 (0.50–0.50) |"


def test_failed_calls_of_all_rounds_are_noted() -> None:
    assert pages.notes([row([0, 0, 0], [0, 3, 4], "failed")], "Go") == ['In "a < b", 0 calls failed here, and 7 with Go.']


def test_a_whole_run_publishes_both_loads_with_their_spread(root: Path) -> None:
    compare.main()
    manual = (root / pages.MANUAL).read_text()
    assert pages.REGION.sub("old\n", manual) == PAGE
    assert pages.ORDINARY_HEAD in manual
    assert f"{pages.FULL_HEAD}\n| a < b | 2 |{' 0.50 (0.25–2.00) |' * 5}\n" in manual
    assert "median of 7 interleaved rounds" in (root / pages.README).read_text()
    assert {"Ordinary load, 3 members", "Full load", "a < b", "0.50"} <= set(ElementTree.parse(root / pages.CHART).getroot().itertext())


@pytest.mark.parametrize(("flags", "version", "reason"), [
    (["--rounds=6"], GO, "fewer than 7 rounds"),
    (["--seconds=1"], GO, "--seconds changes the cases"),
    (["--cases=idle"], GO, "not all standard cases"),
    (["--baseline=etcd"], GO, "not Go etcd 3.7"),
    ([], GO.replace("3.7", "3.5"), "not Go etcd 3.7"),
    ([], GO.replace("Go", "Swift"), "not Go etcd 3.7"),
])
def test_another_run_says_first_that_it_only_prints(
    root: Path, capsys: pytest.CaptureFixture[str], flags: list[str], version: str, reason: str,
) -> None:
    install_peer(root, version)
    sys.argv += flags
    compare.main()
    assert reason in capsys.readouterr().out.splitlines()[0]
    assert is_unchanged(root)


def test_a_page_without_its_marks_keeps_all_pages_unchanged(root: Path) -> None:
    (root / pages.README).write_text("")
    compare.main()
    assert is_unchanged(root)


def test_a_case_that_cannot_run_is_announced(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    compare.CASES["disk-5"] = replace(compare.CASES["disk-5"], needs=[lambda _: "root"])
    compare.main()
    assert capsys.readouterr().out.startswith("Left out: disk-5 needs root.\nThis run only prints")
    assert is_unchanged(root)


def test_a_case_that_fails_prevents_publishing(root: Path) -> None:
    compare.CASES["idle"] = replace(compare.CASES["idle"], run=lambda _: (root / "missing").read_text())
    with pytest.raises(SystemExit, match="Failed: idle"):
        compare.main()
    assert is_unchanged(root)


@pytest.mark.parametrize(("flag", "error"), [
    ("--rounds=0", "above 0"),
    ("--seconds=nan", "above 0"),
    ("--gigabytes=1", "none of these cases takes --gigabytes"),
    ("--kinds=pods", "none of these cases takes --kinds"),
    ("--cases=kinds --kinds=pdos", "no kind matches 'pdos'"),
    ("--cases=kinds-growth --count=9", "at least 10"),
    ("--cases=kinds --kinds=(", "--kinds is no regular expression"),
    ("--cases=idel", "no case idel"),
    ("--cases=disk-5", "disk-5 needs root"),
    ("--ours=README.md", "--ours: README.md is no program"),
    ("--directory=missing", "--directory: missing is no writable directory"),
])
def test_bad_arguments_are_refused(root: Path, capsys: pytest.CaptureFixture[str], flag: str, error: str) -> None:
    compare.CASES["disk-5"] = replace(compare.CASES["disk-5"], needs=[lambda _: "root"])
    sys.argv += flag.split()
    with pytest.raises(SystemExit, match="2"):
        compare.main()
    assert error in capsys.readouterr().err


def test_a_pattern_selects_kinds_by_group_and_name() -> None:
    chosen = [(group.name, list(group.kinds)) for group in kinds.selected("small/list|metrics")]
    assert chosen == [("small", ["list", "list-pages"]), ("other", ["metrics"])]


def made_up_kind(our_seconds: float = 1, time_power: int = 1, heap_power: int = 1) -> Kind:
    def run(trial: SimpleNamespace) -> None:
        seconds = trial.count ** time_power * (our_seconds if trial.member.program == Path("ours") else 1)
        trial.figures = {"work": trial.count, "seconds": seconds, "processor": 1, "client": 0.1, "heap": trial.count ** heap_power}

    return run


def install_kinds(monkeypatch: pytest.MonkeyPatch, **made_up_kinds: Kind) -> Options:
    def prepared(_: Group, program: Path, count: int, *__: object) -> nullcontext[SimpleNamespace]:
        return nullcontext(SimpleNamespace(member=SimpleNamespace(program=program), count=count, samples_heap=False))

    monkeypatch.setattr(kinds, "GROUPS", [Group("g", made_up_kinds)])
    monkeypatch.setattr(kinds, "prepared", prepared)
    return Options(Path("ours"), Path("go"), Path(), Path(), Path(), "", rounds=2, count=100)


def test_the_kinds_have_a_row_each_and_a_median(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    kinds.compare(install_kinds(monkeypatch, a=made_up_kind(0.25), b=made_up_kind(9), c=made_up_kind(0.5)))
    lines = capsys.readouterr().out.splitlines()
    assert lines[2] == "| g/a | 25,000 | 0.25 (0.25–0.25) | 1.00 (1.00–1.00) | 10% |"
    assert lines[-1] == "The median of these 3 kinds takes 0.50 of Go's time, and 1.00 of its processor time."


def test_a_kind_that_fails_keeps_the_other_rows(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def refused(_: object) -> None:
        raise OSError("too many requests")

    with pytest.raises(OSError, match="no figures for g/a$"):
        kinds.compare(install_kinds(monkeypatch, a=refused, b=made_up_kind()))
    printed = capsys.readouterr()
    assert printed.out.splitlines()[-1].startswith("| g/b |")
    assert printed.err == "g/a has failed: ours, --count=100: too many requests\n"


def test_only_growth_beyond_the_work_is_marked(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    kinds.growth(install_kinds(monkeypatch, a=made_up_kind(), b=made_up_kind(time_power=2), c=made_up_kind(heap_power=2)))
    assert capsys.readouterr().out.splitlines()[2:] == [
        "| g/a | 10.0 | 100,000 | 10.0 | 100 | 10.0 |  |",
        "| g/b | 10.0 | 10,000,000 | 100.0 | 100 | 10.0 | **time** |",
        "| g/c | 10.0 | 100,000 | 10.0 | 10,000 | 100.0 | **heap** |",
    ]


@pytest.mark.parametrize("size", [1, 3, 7, 1000])
def test_responses_are_counted_wherever_frames_end(size: int) -> None:
    data = wire.message(wire.field(1, b"/key/" * 30) + wire.field(4, 1 << 62)) + wire.message(b"")
    tally = Tally(b"/key/")
    messages = Messages()
    for start in range(0, len(data), size):
        for stream in (1, 3):
            tally.feed(stream, data[start:start + size])
            messages.feed(stream, data[start:start + size])
    assert (tally.found, tally.size) == (60, 2 * len(data))
    assert sorted(messages.decoded(), key=len) == [{}] * 2 + [{1: b"/key/" * 30, 4: 1 << 62}] * 2


@pytest.fixture
def ends() -> Iterator[tuple[Pipeline, socket.socket]]:
    """A client with two calls in flight, and the server's end of its connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener, Pipeline(listener.getsockname()[1], in_flight=2) as link:
        with listener.accept()[0] as server:
            yield link, server


def trailers(stream: int, text: bytes = b"") -> bytes:
    return frames.frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, stream, text)


def test_a_refused_call_cannot_look_fast(ends: tuple[Pipeline, socket.socket]) -> None:
    link, server = ends
    link.add_calls(wire.PUT, [b""])
    server.sendall(trailers(1, b"too many requests"))
    with pytest.raises(OSError, match="too many requests"):
        drive([link], lambda: link.ended == 1)


def test_a_call_begins_when_another_has_ended(ends: tuple[Pipeline, socket.socket]) -> None:
    link, server = ends
    link.add_calls(wire.PUT, [b""] * 5)
    server.sendall(frames.frame(frames.DATA, 0, 1, wire.message(b"")) + trailers(1))
    drive([link], lambda: link.ended == 1)
    assert link.sent == 2
    link.send()
    assert link.sent == 3


@pytest.mark.parametrize(("widened", "sent"), [([0], 0), ([1], 0), ([0, 1], 1)])
def test_a_large_request_waits_for_both_windows(ends: tuple[Pipeline, socket.socket], widened: list[int], sent: int) -> None:
    link, _ = ends
    link.add_calls(wire.PUT, [bytes(70_000)])
    link.send()
    for stream in widened:
        link.control(frames.WINDOW, 0, stream, frames.number(10_000))
    link.send()
    assert link.sent == sent


@pytest.mark.parametrize("rest", [b"Content-Length: 2\r\n\r\nok", b"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n"])
def test_a_page_must_be_a_success_of_its_size(rest: bytes) -> None:
    response = bytearray(b"HTTP/1.1 200 OK\r\n" + rest)
    assert [size for size in range(len(response) + 1) if plain_http.is_complete(response[:size], 2)] == [len(response)]
    for wrong, least_bytes in ((response, 100), (response.replace(b"200", b"503"), 2)):
        with pytest.raises(OSError, match="expected a success"):
            plain_http.is_complete(wrong, least_bytes)
