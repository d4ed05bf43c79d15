"""The kinds that list a store: through gRPC, through the gateway, and with etcdctl."""

import json
from functools import partial

import plain_http
from members import b64
from pipeline import Tally
from pods import LARGE, NAMESPACES, ROOT, SMALL, Store, end_of, expect_pods, namespace, pod, under
from trial import Kind, Trial, expect, expect_bytes
from wire import RANGE, field

RANGE_STREAM = b"/etcdserverpb.KV/RangeStream"
LIMIT, REVISION, SORT_ORDER, SORT_TARGET, KEYS_ONLY, COUNT_ONLY, MIN_MOD_REVISION = 3, 4, 5, 6, 8, 9, 10
DESCENDING = field(SORT_ORDER, 2)
BY_MOD_REVISION = field(SORT_TARGET, 3)


def whole(store: Store, times: int, trial: Trial, path: bytes = RANGE) -> None:
    tally = Tally(ROOT)
    trial.time_calls(path, [under(ROOT)] * times, 1, tally.feed, store.keys(trial))
    expect_pods(tally, times * store.keys(trial), store.value_bytes)


def pages(store: Store, page_keys: int, trial: Trial) -> None:
    """The keys are known, so no page has to be decoded for the start of the next."""
    keys = sorted(map(pod, range(store.keys(trial))))
    starts = [ROOT, *(key + b"\0" for key in keys[page_keys - 1:-1:page_keys])]
    rest = field(2, end_of(ROOT)) + field(LIMIT, page_keys) + field(REVISION, trial.member.revision())
    tally = Tally(ROOT)
    trial.time_calls(RANGE, [field(1, start) + rest for start in starts], 1, tally.feed, len(keys))
    expect_pods(tally, len(keys), store.value_bytes)


def namespaces(trial: Trial) -> None:
    tally = Tally(ROOT)
    trial.time_calls(RANGE, [under(namespace(number)) for number in range(2 * NAMESPACES)], 10, tally.feed, LARGE.keys(trial))
    expect_pods(tally, 2 * LARGE.keys(trial), LARGE.value_bytes)


def keys_only(store: Store, times: int, trial: Trial) -> None:
    tally = Tally(ROOT)
    trial.time_calls(RANGE, [under(ROOT) + field(KEYS_ONLY, 1)] * times, 1, tally.feed, store.keys(trial))
    expect("keys", tally.found, times * store.keys(trial))


def count(store: Store, times: int, trial: Trial) -> None:
    for answer in trial.time_answers(RANGE, [under(ROOT) + field(COUNT_ONLY, 1)] * times, work=store.keys(trial)):
        expect("keys", answer.get(4, 0), store.keys(trial))


def few(keys: int, options: bytes, trial: Trial) -> None:
    """The work is the whole range, because each response also has the number of its keys."""
    tally = Tally(ROOT)
    trial.time_calls(RANGE, [under(ROOT) + options] * 5, 1, tally.feed, LARGE.keys(trial))
    expect_pods(tally, 5 * min(keys, LARGE.keys(trial)), LARGE.value_bytes)


def changed_since(trial: Trial) -> None:
    few(100, field(MIN_MOD_REVISION, max(1, trial.member.revision() - 99)), trial)


def gateway(trial: Trial) -> None:
    keys = trial.scaled(10_000)
    request = plain_http.post("/v3/kv/range", json.dumps({"key": b64(ROOT), "range_end": b64(end_of(ROOT)), "limit": keys}))
    with trial.timed(keys):
        plain_http.exchange(trial.member.port, [request], 1, keys * LARGE.value_bytes * 4 // 3)


def etcdctl(output_format: str, standard_keys: int, trial: Trial) -> None:
    keys = trial.scaled(standard_keys)
    with trial.timed(keys):
        trial.etcdctl("get", "--prefix", ROOT.decode(), f"--limit={keys}", "-w", output_format)
    expect_bytes(trial.output.stat().st_size, keys * LARGE.value_bytes)


OF_LARGE: dict[str, Kind] = {
    "list": partial(whole, LARGE, 2),
    "list-stream": partial(whole, LARGE, 2, path=RANGE_STREAM),
    "list-pages": partial(pages, LARGE, 500),
    "list-namespaces": namespaces,
    "keys-only": partial(keys_only, LARGE, 5),
    "count": partial(count, LARGE, 50),
    "newest-ten": partial(few, 10, DESCENDING + BY_MOD_REVISION + field(LIMIT, 10)),
    "last-key": partial(few, 1, DESCENDING + field(LIMIT, 1)),
    "changed-since": changed_since,
    "gateway-list": gateway,
    "etcdctl-list": partial(etcdctl, "simple", LARGE.standard_keys),
    "etcdctl-list-json": partial(etcdctl, "json", LARGE.standard_keys),
    "etcdctl-list-fields": partial(etcdctl, "fields", 10_000),
}
OF_SMALL: dict[str, Kind] = {
    "list": partial(whole, SMALL, 1),
    "list-pages": partial(pages, SMALL, 10_000),
    "keys-only": partial(keys_only, SMALL, 1),
    "count": partial(count, SMALL, 10),
}
