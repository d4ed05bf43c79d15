"""The keys with which the kinds of request work, and the stores that hold them."""

import functools
import random
import string
from collections.abc import Sequence
from dataclasses import dataclass

from members import b64
from pipeline import Tally
from trial import IN_FLIGHT, Trial, expect, expect_bytes
from wire import PUT, TXN, field

ROOT = b"/registry/pods/"
NAMESPACES = 100
PUTS_IN_TRANSACTION = 100
# A fill prepares only so many puts at once, which bounds this script's memory.
FILL_STEP = 20_000


def namespace(number: int) -> bytes:
    return b"%sspace-%03d/" % (ROOT, number % NAMESPACES)


def pod(number: int) -> bytes:
    """Spreads consecutive writes, so that the order of the keys is not their order on disk."""
    return b"%spod-%08x" % (namespace(number), number * 2_654_435_761 % (1 << 32))


def end_of(prefix: bytes) -> bytes:
    return prefix[:-1] + bytes([prefix[-1] + 1])


def under(prefix: bytes) -> bytes:
    """The first two fields of a range, a delete or a watch."""
    return field(1, prefix) + field(2, end_of(prefix))


@functools.cache
def value(size: int) -> bytes:
    """ROOT has no capitals, so the search for it skips through values quickly."""
    return "".join(random.choices(string.ascii_uppercase, k=size)).encode()


def put(key: bytes, value_bytes: int) -> bytes:
    return field(1, key) + field(2, value(value_bytes))


def transactions(puts: Sequence[bytes]) -> list[bytes]:
    operations = [field(2, field(2, each)) for each in puts]
    return [b"".join(operations[first:first + PUTS_IN_TRANSACTION]) for first in range(0, len(puts), PUTS_IN_TRANSACTION)]


def fill(trial: Trial, numbers: range, value_bytes: int, prefix: bytes = b"", lease: int = 0) -> None:
    attachment = field(3, lease) if lease else b""
    for first in range(0, len(numbers), FILL_STEP):
        puts = [put(prefix + pod(number), value_bytes) + attachment for number in numbers[first:first + FILL_STEP]]
        trial.ask(TXN, transactions(puts), 4)


def expect_stored(trial: Trial, keys: int, prefix: bytes = ROOT) -> None:
    answer = trial.member.call("kv/range", key=b64(prefix), range_end=b64(end_of(prefix)), count_only=True)
    expect("stored keys", int(answer.get("count", 0)), keys)


def expect_pods(tally: Tally, keys: int, value_bytes: int) -> None:
    expect("keys", tally.found, keys)
    expect_bytes(tally.size, keys * value_bytes)


@dataclass(frozen=True)
class Store:
    standard_keys: int
    value_bytes: int

    def keys(self, trial: Trial) -> int:
        return trial.scaled(self.standard_keys)

    def fill_in_transactions(self, trial: Trial) -> None:
        fill(trial, range(self.keys(trial)), self.value_bytes)

    def fill_singly(self, trial: Trial) -> None:
        """Each key gets a revision of its own, as with Kubernetes."""
        numbers = range(self.keys(trial))
        for first in numbers[::FILL_STEP]:
            trial.ask(PUT, [put(pod(number), self.value_bytes) for number in numbers[first:first + FILL_STEP]], IN_FLIGHT)


LARGE = Store(50_000, 2000)
SMALL = Store(500_000, 50)
