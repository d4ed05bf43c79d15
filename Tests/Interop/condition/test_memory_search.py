"""Searches for data and requests that get a member killed for memory, or keep it from starting or from taking writes again."""

import os

import pytest

from confined.groups import ConfinedCluster, needs_groups
from confined.shapes import Search

pytestmark = [needs_groups, pytest.mark.long]
SEEDS = [int(seed) for seed in os.environ.get("ETCD_MEMORY_SEEDS", "").split()] or range(1, 61)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_full_member_can_be_emptied(tmp_path, seed):
    mebibytes, size = (512, 3) if seed % 20 == 0 else (128, 1)
    with ConfinedCluster(tmp_path, mebibytes, size, extra=["--max-txn-ops=1000"]) as cluster:
        Search(cluster, seed).play()
