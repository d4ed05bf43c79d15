"""Draws sequences of Helm's operations and of lost volumes, under writes. CHART_SEED is the first of ten seeds."""

import json
import os
import random
import time

import pytest

from chart_release import BUCKET, Writer

FIRST_SEED = int(os.environ.get("CHART_SEED", "1"))
STEPS = 4


class Sequence:
    def __init__(self, release, seed):
        self.release, self.random = release, random.Random(seed)
        release.helm_version = self.random.choice(["helm-3", "helm-4"])
        release.start_bucket()
        release.apply(members=self.random.choice([1, 3, 3]), auth={"enabled": self.random.random() < 0.5}, backup=BUCKET)
        self.writer = Writer(release)
        self.number = 0

    def step(self):
        self.number += 1
        steps = [
            self.upgrade, self.fail_to_upgrade, self.roll_back, self.scale, self.restore, self.reinstall, self.lose_volumes,
            self.roll_back_to_a_refused_restore]
        step = self.random.choice(steps)
        print(f"== step {self.number}: {step.__name__}")
        step()
        self.writer.check()

    def history(self):
        return json.loads(self.release.helm("history", "etcd", "-ojson"))

    def rolling(self, action):
        """With three members, no write may fail."""
        return self.writer.fails_nothing(action) if self.release.values["members"] >= 3 else action()

    def upgrade(self):
        self.rolling(lambda: self.release.apply(podAnnotations={"step": str(self.number)}))

    def fail_to_upgrade(self):
        good = [each["revision"] for each in self.history() if each["status"] == "deployed"][-1]

        def fail_and_return():
            self.release.apply(succeeds=False, timeout="40s", extraArgs=["--no-such-flag"])
            self.release.roll_back(str(good))

        self.rolling(fail_and_return)

    def roll_back(self):
        good = [each["revision"] for each in self.history() if each["description"].startswith(("Install complete", "Upgrade complete"))]
        self.release.roll_back(str(self.random.choice(good)))

    def roll_back_to_a_refused_restore(self):
        assert "quorum answers" in self.release.apply(succeeds=False, restore={"id": f"refused-{self.number}", "revision": 2})
        refused = str(self.history()[-1]["revision"])
        self.release.stop()
        self.release.roll_back(refused)
        self.release.apply(restore={})

    def scale(self):
        self.release.apply(members=self.random.choice([count for count in (1, 3, 4) if count != self.release.values["members"]]))

    def restore(self):
        self.writer.loses_at_most_the_last_seconds(self.release.stop)
        self.release.apply(restore={"id": f"step-{self.number}"})
        # Until then, a further restore would ask whether this one was a test.
        time.sleep(125)

    def reinstall(self):
        self.release.uninstall()
        self.release.apply()

    def lose_volumes(self):
        names = sorted(self.release.pods())
        if len(names) >= 3 and self.random.random() < 0.6:
            self.release.lose_volumes(self.random.choice(names))
        else:
            self.writer.loses_at_most_the_last_seconds(lambda: self.release.lose_volumes(*names))
        self.release.settle()


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + 10))
def test_no_acknowledged_write_is_lost(release, seed):
    sequence = Sequence(release, seed)
    for _ in range(STEPS):
        sequence.step()
