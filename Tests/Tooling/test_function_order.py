"""The list of functions for the linker follows from callgrind's counts."""

import sys

from support import ROOT

sys.path.append(str(ROOT / "dev"))

import function_order


def test_calls_of_all_callers_and_members_are_added():
    profile = ["fn=main", "0 7", "cfn=step", "calls=3 0", "0 90", "fn=step", "cfn=step'2", "calls=1 0", "0 30", "totals: 97"]
    assert function_order.read_profile(profile * 2) == ({"step": 8}, 194)


def test_frequent_functions_come_first_and_rare_ones_are_left_out():
    assert function_order.ordered({"rare": 0.01, "b": 1.2, "a": 0.9, "retain": 3000}) == ["retain", "a", "b"]
