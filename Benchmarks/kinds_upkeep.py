"""The kinds that look after a store: hashes, snapshots, starts, a new member, and the removal of data."""

import contextlib
import json
import os
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from members import b64
from pods import Store, expect_stored, fill, under
from trial import POLL_SECONDS, Kind, Trial, expect, expect_bytes
from wire import DELETE, field

HASH = b"/etcdserverpb.Maintenance/HashKV"
DEFRAGMENT = b"/etcdserverpb.Maintenance/Defragment"
COMPACT = b"/etcdserverpb.KV/Compact"


def hashkv(store: Store, trial: Trial) -> None:
    answers = trial.time_answers(HASH, [b""], work=store.keys(trial))
    expect("hash", 2 in answers[0], 1)


@contextlib.contextmanager
def snapshot_path(trial: Trial) -> Iterator[Path]:
    """In a folder that is removed at once, because each round would leave a copy of the store."""
    folder = trial.cluster.folder / "snapshot"
    folder.mkdir()
    try:
        yield folder / "saved.db"
    finally:
        shutil.rmtree(folder)


def save(store: Store, trial: Trial) -> None:
    with snapshot_path(trial) as path:
        with trial.timed(store.keys(trial)):
            trial.etcdctl("snapshot", "save", str(path))
        expect_bytes(path.stat().st_size, store.keys(trial) * store.value_bytes)


def status(store: Store, trial: Trial) -> None:
    with snapshot_path(trial) as path:
        trial.etcdctl("snapshot", "save", str(path))
        with trial.timed(store.keys(trial)):
            trial.tool("etcdutl", "snapshot", "status", str(path), "-w", "json")
    expect("keys", json.loads(trial.output.read_text())["totalKey"], store.keys(trial))


def restore(store: Store, trial: Trial) -> None:
    with snapshot_path(trial) as path:
        restored = path.with_name("restored")
        trial.etcdctl("snapshot", "save", str(path))
        with trial.timed(store.keys(trial)):
            trial.tool("etcdutl", "snapshot", "restore", str(path), f"--data-dir={restored}")
        expect_bytes((restored / "member/snap/db").stat().st_size, store.keys(trial) * store.value_bytes)


def start(store: Store, trial: Trial, is_killed: bool = False) -> None:
    if is_killed:
        trial.member.kill()
    else:
        trial.member.stop()
    with trial.timed(store.keys(trial)):
        trial.start()
    expect_stored(trial, store.keys(trial))


def join(store: Store, trial: Trial) -> None:
    """Lasts until a learner has the last write from before its start."""
    def has_caught_up() -> bool:
        # After a snapshot, Go's learner answers only when another write has arrived.
        leader.put(b"nudge", b"")
        answer = learner.call("kv/range", 0.05, key=b64(b"joined"), serializable=True)
        return any(pair["value"] == b64(mark) for pair in answer.get("kvs", []))

    leader = trial.member
    mark = os.urandom(8)
    leader.put(b"joined", mark)
    learner = trial.cluster.prepare(leader.program)
    added = leader.wait("a new member", lambda: leader.call("cluster/member/add", peerURLs=[learner.peer_url], isLearner=True), 60)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(trial.cluster.members.remove, learner)
        cleanup.callback(leader.call, "cluster/member/remove", ID=added["member"]["ID"])
        cleanup.callback(shutil.rmtree, learner.data, ignore_errors=True)
        with trial.timed(store.keys(trial)):
            trial.cluster.launch(learner, "--initial-cluster-state=existing")
            cleanup.callback(learner.kill)
            trial.others.append(learner.process)
            learner.wait("the last write", has_caught_up, pause=5 * POLL_SECONDS)


def compact(store: Store, trial: Trial) -> None:
    fill(trial, range(trial.scaled(store.standard_keys // 2)), store.value_bytes)
    physical = field(2, 1)
    trial.time_calls(COMPACT, [field(1, trial.member.revision()) + physical], 1, work=store.keys(trial))
    expect_stored(trial, store.keys(trial))


def defragment(store: Store, trial: Trial) -> None:
    trial.time_calls(DEFRAGMENT, [b""], 1, work=store.keys(trial))
    expect_stored(trial, store.keys(trial))


def delete_prefix(store: Store, trial: Trial) -> None:
    keys = trial.scaled(store.standard_keys // 5)
    fill(trial, range(keys), store.value_bytes, prefix=b"/gone")
    answers = trial.time_answers(DELETE, [under(b"/gone/")], work=keys)
    expect("deleted keys", answers[0].get(2, 0), keys)


def kinds(store: Store) -> dict[str, Kind]:
    """Those that change the store come last."""
    return {
        "hashkv": partial(hashkv, store),
        "snapshot-save": partial(save, store),
        "snapshot-status": partial(status, store),
        "snapshot-restore": partial(restore, store),
        "start": partial(start, store),
        "start-after-kill": partial(start, store, is_killed=True),
        "join": partial(join, store),
        "compact": partial(compact, store),
        "defrag": partial(defragment, store),
        "delete-prefix": partial(delete_prefix, store),
    }
