"""The kinds that watch: the history of a store, new watchers, and their events."""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from pipeline import Messages, Pipeline, Tally, drive
from pods import LARGE, NAMESPACES, ROOT, SMALL, Store, expect_pods, fill, namespace, pod, put, under
from trial import IN_FLIGHT, Group, Kind, Trial, expect
from wire import PUT, WATCH, field

START_REVISION = 3
PREVIOUS = field(6, 1)
CREATED, CANCELED = 3, 4
# With previous values, its events have as many bytes as those of LARGE.
REWRITTEN = Store(LARGE.standard_keys // 2, LARGE.value_bytes)


def add_watchers(link: Pipeline, watchers: Sequence[bytes]) -> None:
    stream = link.add_stream(WATCH)
    for watcher in watchers:
        link.add_request(stream, field(1, watcher))


def expect_created(answers: Messages, watchers: int) -> None:
    expect("watchers", sum(CREATED in answer and CANCELED not in answer for answer in answers.decoded()), watchers)


@dataclass(frozen=True)
class History:
    """Watchers that ask for the last write of each key."""

    store: Store
    has_previous: bool = False

    def catch_up(self, trial: Trial, connections: Sequence[Sequence[bytes]], events: int) -> None:
        first = 2 + self.store.keys(trial) * self.has_previous
        options = field(START_REVISION, first) + PREVIOUS * self.has_previous
        keys = events * (1 + self.has_previous)
        tallies = [Tally(ROOT) for _ in connections]
        with contextlib.ExitStack() as stack:
            links = [stack.enter_context(Pipeline(trial.member.port, tally.feed)) for tally in tallies]
            for link, watchers in zip(links, connections, strict=True):
                add_watchers(link, [watcher + options for watcher in watchers])
            with trial.timed(self.store.keys(trial)):
                drive(links, lambda: sum(tally.found for tally in tallies) >= keys)
        expect("keys", sum(tally.found for tally in tallies), keys)

    def one_watcher(self, trial: Trial) -> None:
        self.catch_up(trial, [[under(ROOT)]], self.store.keys(trial))

    def prefixes(self, trial: Trial) -> None:
        self.catch_up(trial, [[under(namespace(number)) for number in range(NAMESPACES)]], self.store.keys(trial))

    def clients(self, trial: Trial) -> None:
        self.catch_up(trial, [[under(namespace(number))] for number in range(NAMESPACES)], self.store.keys(trial))

    def single_keys(self, trial: Trial) -> None:
        keys = self.store.keys(trial)
        watchers = min(1000, keys)
        self.catch_up(trial, [[field(1, pod(number * keys // watchers)) for number in range(watchers)]], watchers)

    def kinds(self) -> dict[str, Kind]:
        return {
            "watch-history": self.one_watcher,
            "watch-history-100": self.prefixes,
            "watch-history-100-clients": self.clients,
            "watch-history-keys": self.single_keys,
        }


def fill_twice(trial: Trial) -> None:
    REWRITTEN.fill_singly(trial)
    REWRITTEN.fill_singly(trial)


def create(trial: Trial) -> None:
    watchers = trial.scaled(50_000)
    answers = Messages()
    with Pipeline(trial.member.port, answers.feed) as link:
        add_watchers(link, [under(pod(number)) for number in range(watchers)])
        with trial.timed(watchers):
            drive([link], lambda: len(answers.bodies) >= watchers)
    expect_created(answers, watchers)


def events(trial: Trial, has_prefixes: bool) -> None:
    """Each watcher has a key or a prefix of its own. Those with prefixes also get the previous values."""
    watchers = trial.scaled(10_000)
    puts = 2 * watchers
    keys = puts * (1 + has_prefixes)
    fill(trial, range(watchers), 1)
    answers = Messages()
    tally = Tally(ROOT)
    with Pipeline(trial.member.port, answers.feed) as link, Pipeline(trial.member.port, in_flight=IN_FLIGHT) as writer:
        add_watchers(link, [under(key) + PREVIOUS if has_prefixes else field(1, key) for key in map(pod, range(watchers))])
        drive([link], lambda: len(answers.bodies) >= watchers)
        expect_created(answers, watchers)
        link.sink = tally.feed
        writer.add_calls(PUT, (put(pod(number % watchers), 1) for number in range(puts)))
        with trial.timed(puts):
            drive([link, writer], lambda: writer.ended == puts and tally.found >= keys)
    expect_pods(tally, keys, 1)


OF_LARGE = History(LARGE).kinds()
OF_SMALL: dict[str, Kind] = {"watch-history": History(SMALL).one_watcher}
GROUPS = [
    Group("previous", History(REWRITTEN, has_previous=True).kinds(), fill_twice),
    Group("watchers", {"create": create, "keys": partial(events, has_prefixes=False), "prefixes": partial(events, has_prefixes=True)}),
]
