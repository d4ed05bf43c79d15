"""Sums up Go's runs of a draw, and finds where a run of ours is worse."""

import collections
import math
from operator import itemgetter

from sick.clients import GROUPS
from sick.scene import FAILS, FAILS_LIKE_GO, SUCCEEDS, SUCCEEDS_LIKE_GO
from sick.trial import run_trial

# Elections are a matter of chance, and one lucky run is not what Go etcd does.
GO_RUNS = 2


def losses(calls):
    """If calls fail until the end, their number depends on the task's length, so it holds only for that many rounds."""
    last = max(call.round for call in calls)
    fails_until_the_end = any(call.error for call in calls if call.round == last)
    return {"count": sum(bool(call.error) for call in calls), "in rounds": last + 1 if fails_until_the_end else None}


def ask_go(folder, draw):
    """A step that has succeeded in only some of the runs is in neither list. Of the failed calls, the highest number counts."""
    outcomes = [run_trial(folder / f"go-{number}", "go", draw) for number in range(GO_RUNS)]
    results = collections.Counter((name, not step.error) for outcome in outcomes for name, step in outcome.steps.items())
    return {
        "draw": str(draw),
        "succeeds": sorted(name for (name, succeeded), runs in results.items() if succeeded and runs == GO_RUNS),
        "fails": sorted(name for (name, succeeded), runs in results.items() if not succeeded and runs == GO_RUNS),
        "failed calls": {group: max((losses(one.calls[group]) for one in outcomes), key=itemgetter("count")) for group in GROUPS},
    }


def wrong_steps(ours, go):
    for name, step in ours.steps.items():
        must_succeed = step.rule == SUCCEEDS or (step.rule == SUCCEEDS_LIKE_GO and name in go["succeeds"])
        must_fail = step.rule == FAILS or (step.rule == FAILS_LIKE_GO and name in go["fails"])
        if step.error and must_succeed:
            yield f"{name} fails (rule: it {step.rule}): {step.error}"
        if not step.error and must_fail:
            yield f"{name} succeeds (rule: it {step.rule})"


def wrong_calls(ours, go):
    for group, limit in go["failed calls"].items():
        errors = [call.error for call in ours.calls[group] if call.error and call.round < (limit["in rounds"] or math.inf)]
        if len(errors) > limit["count"]:
            yield f"{len(errors)} calls fail at {group}, and {limit['count']} with Go: {dict(collections.Counter(errors))}"


def complaints(ours, go):
    return [*wrong_steps(ours, go), *wrong_calls(ours, go)]
