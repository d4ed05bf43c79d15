"""With a sick disk, an operator is never worse off than with Go etcd 3.7. CONTRIBUTING.md says how to choose and record seeds."""

import os

import pytest

from sick.draws import ROUND, draw
from sick.flood import FLOODS, flood_complaints
from sick.judging import ask_go, complaints
from sick.recording import go_can_judge, recorded
from sick.trial import run_trial

RECORDED = recorded()
IS_LONG = bool(os.environ.get("ETCD_LONG_TESTS"))
# A slow leader beside a distant member, health checks of an idle member that hangs, and a hang during a rolling restart.
SHORT_SEEDS = [18, 36, 116]
SEEDS = [int(word) for word in os.environ.get("ETCD_SICK_SEEDS", "").split()] or (list(RECORDED) if IS_LONG else SHORT_SEEDS)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_operator_is_no_worse_off_than_with_go(tmp_path, seed):
    drawn = draw(seed)
    is_live = go_can_judge() and (IS_LONG or seed not in RECORDED)
    assert is_live or seed in RECORDED, "a seed that is not recorded needs Go etcd 3.7 in ETCD_GO_PROGRAMS"
    go = ask_go(tmp_path, drawn) if is_live else RECORDED[seed]
    assert go["draw"] == str(drawn), "the draws have changed since the recording"
    found = complaints(run_trial(tmp_path / "ours", "ours", drawn), go)
    assert not found, "\n".join([str(drawn), *found])


# A flood keeps both processors busy, which the tests beside it in CI could not bear.
if IS_LONG:

    @pytest.mark.parametrize("flood", FLOODS, ids=lambda flood: f"{flood.wal_seconds}-{flood.database_seconds}")
    def test_a_flood_on_equally_slow_disks_leaves_all_ready_and_the_leader_in_place(tmp_path, flood):
        found = flood_complaints(tmp_path, flood)
        assert not found, "\n".join(found)


def test_the_recording_has_each_task_with_each_disk():
    assert {seed: go["draw"] for seed, go in RECORDED.items()} == {seed: str(draw(seed)) for seed in RECORDED}
    assert {seed % len(ROUND) for seed in RECORDED} == set(range(len(ROUND)))
